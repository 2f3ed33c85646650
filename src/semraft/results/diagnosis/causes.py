"""The causes of a failed training run that a violated invariant identifies."""

from typing import NamedTuple

from semraft.results.diagnosis import invariants, upsampling_checks
from semraft.results.diagnosis.invariants import Invariant
from semraft.results.diagnosis.upsampling import COLLAPSE, INITIAL_WEIGHTS, TOP_LOGIT, TOP_WEIGHT


class Cause(NamedTuple):
    """A fault, and the invariant that it violates."""

    means: str
    """One sentence that explains the cause."""
    quantity: str
    """The statistic in pulse.jsonl that shows the violation. `{term}` stands for the name of a loss term."""
    check: Invariant


CHECK_DATA = "`semraft data check` shows whether the stored files have this fault."
CAUSES: dict[str, Cause] = {
    "no-flow-truth": Cause(
        f"The training batches contain no valid ground-truth flow, so the flow loss is 0. {CHECK_DATA}",
        "trusted_frac",
        invariants.flow_truth,
    ),
    "half-overflow": Cause(
        "Correlation values overflow the range of float16, so the correlation lookups are wrong.",
        "correlation_abs_max",
        invariants.half_overflow,
    ),
    "learning-rate": Cause(
        "The optimizer uses a different learning rate than the configured schedule.",
        "rate_ratio",
        invariants.learning_rate,
    ),
    "term-too-heavy": Cause(
        "A loss term is added with a larger weight than the configured one.",
        "weight_{term}",
        invariants.term_weight,
    ),
    "optimizer-restart": Cause(
        "The optimizer lost its moment estimates, so its next steps were not damped.",
        "optimizer_steps_missing",
        invariants.optimizer_restart,
    ),
    "skipped-steps": Cause(
        "The gradients overflow float16 at every loss scale, so most optimizer steps are skipped.",
        "optimizer_steps_missing",
        invariants.skipped_steps,
    ),
    "no-clipping": Cause(
        "Gradient clipping is configured, but large gradients reach the optimizer unclipped.",
        "clipped_ratio_max",
        invariants.no_clipping,
    ),
    "batch-norm": Cause(
        "Batch norm updates its running statistics from small batches, although it should be frozen.",
        "batch_norm_sum",
        invariants.batch_norm,
    ),
    "invalid-zeros": Cause(
        f"Pixels without ground truth are trained as valid pixels with zero flow. {CHECK_DATA}",
        "false_still_samples",
        invariants.invalid_zeros,
    ),
    "swapped-flow": Cause(
        f"The u and v components of the ground truth are swapped in some of the samples. {CHECK_DATA}",
        "swapped_samples",
        invariants.swapped_flow,
    ),
    "flow-scale": Cause(
        f"The images were resized, but the flow vectors were not rescaled with them. {CHECK_DATA}",
        "scaled_samples",
        invariants.flow_scale,
    ),
    "label-resize": Cause(
        f"The labels were interpolated like images, which creates wrong classes at boundaries. {CHECK_DATA}",
        "between_classes_frac",
        invariants.label_resize,
    ),
    "normalization": Cause(
        "The flow loss is averaged over the wrong pixels, which changes its weight relative to the terms.",
        "l1_px",
        invariants.normalization,
    ),
    COLLAPSE: Cause(
        "A softmax in half precision has a biased gradient, which can drive the logits of the convex "
        "upsampling up. If one neighbor then gets all the weight, the flow consists of blocks.",
        TOP_LOGIT,
        upsampling_checks.upsampling_collapse,
    ),
    INITIAL_WEIGHTS: Cause(
        "The convex upsampling was saturated before the first step. A saturated softmax passes almost no "
        "gradient, so training hardly repairs it.",
        TOP_WEIGHT,
        upsampling_checks.initial_weights,
    ),
}
