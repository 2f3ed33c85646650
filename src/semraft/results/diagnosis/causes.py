"""The known causes of a failed training run, and for each cause an experiment that tests it."""

from dataclasses import dataclass
from pathlib import Path

from semraft.config import term_text
from semraft.plugins.records import plugin_options_of
from semraft.results.diagnosis import invariants, upsampling_checks
from semraft.results.diagnosis.commands import check_command, evaluate_command
from semraft.results.diagnosis.evidence import LARGE_UPDATE_FRAC
from semraft.results.diagnosis.invariants import Invariant
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.upsampling import COLLAPSE, INITIAL_WEIGHTS, TOP_LOGIT, TOP_WEIGHT
from semraft.results.diagnosis.upsampling_checks import HALF_SOFTMAX, UNSCALED_MASK, own_code_may_round
from semraft.results.diagnosis.zero_flow import largest_update, update_limit
from semraft.storage.pickles import accepts_old_pickles
from semraft.system.quoting import shell_command


@accepts_old_pickles
@dataclass(frozen=True, slots=True)
class Cause:
    """A possible cause of a failed training run."""

    means: str
    """One sentence that explains the cause."""
    quantities: tuple[str, ...]
    """Prefixes of the related statistics in pulse.jsonl and health.jsonl, followed by prefixes of the related
    configuration fields. The first statistic is plotted."""
    check: Invariant | None = None
    """The invariant that this cause violates, if there is one."""


DATA = ("data.train", "data.root", "data.truth", "data.crop", "data.augment", "data.world", "data.shapes")
RATE = ("optim.learning_rate", "optim.warm_up_frac", "optim.batch")
TERM = ("share_pct_", "cosine_", "weight_", "value_", "loss.terms")

CAUSES: dict[str, Cause] = {
    "no-flow-truth": Cause(
        "The training batches contain no valid ground-truth flow, so the flow loss is 0.",
        ("trusted_frac", *DATA, "loss.max_flow_px"),
        invariants.flow_truth,
    ),
    "half-overflow": Cause(
        "Correlation values overflow the range of float16, so the correlation lookups are wrong.",
        ("correlation_abs_max", "precision"),
        invariants.half_overflow,
    ),
    "learning-rate": Cause(
        "The optimizer uses a different learning rate than the configured schedule.",
        ("rate_ratio", "moved_", "optim."),
        invariants.learning_rate,
    ),
    "optimizer-restart": Cause(
        "The optimizer lost its moment estimates, so its next steps were not damped.",
        ("optimizer_steps_missing", "moved_", "optim."),
        invariants.optimizer_restart,
    ),
    "skipped-steps": Cause(
        "The gradients overflow float16 at every loss scale, so most optimizer steps are skipped.",
        ("optimizer_steps_missing", "loss_scale", "precision"),
        invariants.skipped_steps,
    ),
    "no-clipping": Cause(
        "Gradient clipping is configured, but large gradients reach the optimizer unclipped.",
        ("clipped_ratio_max", "gradient_norm", "optim.clip_norm"),
        invariants.no_clipping,
    ),
    "batch-norm": Cause(
        "Batch norm updates its running statistics from small batches, although it should be frozen.",
        ("batch_norm_sum", "model.batch_norm"),
        invariants.batch_norm,
    ),
    "invalid-zeros": Cause(
        "Pixels without ground truth are treated as valid static pixels, so the network predicts zero there.",
        ("false_still_samples", "trusted_frac", *DATA),
        invariants.invalid_zeros,
    ),
    "swapped-flow": Cause(
        "The u and v components of the ground truth are swapped in some of the samples.",
        ("swapped_samples", *DATA),
        invariants.swapped_flow,
    ),
    "flow-scale": Cause(
        "The images were resized, but the flow vectors were not rescaled with them.",
        ("scaled_samples", "true_length_px", *DATA),
        invariants.flow_scale,
    ),
    "label-resize": Cause(
        "The labels were interpolated like images, which creates wrong classes at the boundaries.",
        ("between_classes_frac", *DATA),
        invariants.label_resize,
    ),
    "normalization": Cause(
        "The flow loss is averaged over the wrong pixels, which changes its weight relative to the terms.",
        ("l1_px", "flow_loss", "total_loss", "loss.normalize"),
        invariants.normalization,
    ),
    COLLAPSE: Cause(
        "A softmax in half precision has a biased gradient, which can drive the logits of the convex "
        "upsampling up. If one neighbor then gets all the weight, the flow consists of blocks.",
        (TOP_LOGIT, "upsampling_", "precision"),
        upsampling_checks.upsampling_collapse,
    ),
    INITIAL_WEIGHTS: Cause(
        "The convex upsampling was saturated before the first step. A saturated softmax passes almost no "
        "gradient, so training hardly repairs it.",
        (TOP_WEIGHT, "upsampling_", "model.weights"),
        upsampling_checks.initial_weights,
    ),
    "term-too-heavy": Cause(
        "A loss term dominates the gradient, so the flow follows the term instead of the ground truth.",
        TERM,
    ),
    "term-biased": Cause(
        "A loss term has its minimum away from the ground truth, and is strong enough to bias the flow.",
        TERM,
    ),
    "dead-term": Cause(
        "A loss term is computed, but its gradient is 0, so it has no effect.",
        ("gradient_norm_", "loss.terms"),
    ),
    "rate-too-high": Cause(
        "The configured learning rate is too high for this network and dataset.",
        ("moved_", "gradient_norm", "rate_ratio", *RATE),
    ),
    "too-little-training": Cause(
        "The network has not learned to match the images yet. It needs more steps, larger batches, a higher "
        "learning rate or pretrained weights.",
        ("optim.steps", "model.weights", *RATE),
    ),
    "hasty-start": Cause(
        "The warm-up was too short. While the features were still noise, zero flow was the best prediction, "
        "and the ReLUs of the context encoder became permanently inactive.",
        ("inactive_context_pct", "moved_context", *RATE, "seed"),
    ),
    "hard-batches": Cause(
        "The run is healthy, but several batches in a row were harder than usual.",
        ("true_length_px", "seed"),
    ),
    "half-precision": Cause(
        "The network runs in half precision, and its activations need more precision or range.",
        ("correlation_abs_max", "hidden_abs_max", "loss_scale", "precision"),
    ),
    "overfitting": Cause(
        "The network memorizes the training pairs, and its error on other pairs increases.",
        ("data.train_pairs", "data.world.scenes", "data.augment", "optim.weight_decay"),
    ),
    "validation-differs": Cause(
        "The validation data differs from the training data, and the network does not generalize to it.",
        ("data.train", "data.validation"),
    ),
    "too-few-refinements": Cause(
        "Validation uses more iterations than training, and the flow drifts in the extra iterations.",
        ("num_updates", "validation_updates"),
    ),
}
"""All causes by name, in the order of the verdict. The causes that an invariant detects come first."""

LOWER = 3.0
"""Divisor of the learning rate in the experiment that tests whether the rate was too high."""
USUAL_UPDATE_FRAC = 0.05
"""If the updates were large, the experiment lowers them to this fraction of the update limit."""
LONGER = 4
"""Multiplier of the number of steps in the experiment that tests whether the run was too short."""


def experiment(cause: str, record: Record, run: Path, term: str = "") -> tuple[str, str]:
    """Return a command that tests a cause, and a sentence that explains how to interpret its result.

    Most commands repeat the run in a neighboring folder with one setting changed.
    """
    config, data, rate = record.config, record.config.data, record.config.optim.learning_rate
    acting = record.pulse.finite("rate_ratio")[1]
    of_limit = (largest_update(record) or 0) / update_limit(record)
    on_purpose = "This reproduces the fault on purpose. If the run fails in the same way, this was the cause."
    settles = "If the error stays low in the new run, this was the cause."
    match cause:
        case "flow-scale" | "label-resize" if data.augment.enabled:
            suffix, options = "unaugmented", ["--data.augment.no-enabled"]
            settles = "If the new run is healthy, augmentation was the cause. If not, check the stored data."
        case "no-flow-truth" | "invalid-zeros" | "swapped-flow" | "flow-scale" | "label-resize":
            settles = "If it finds a problem, the stored data is the cause. If not, the data loading is."
            return check_command(data, plugin_options_of(run)), settles
        case "half-overflow" | "skipped-steps" | "half-precision" if config.precision != "float32":
            suffix, options = "float32", ["--precision", "float32"]
            if cause == "skipped-steps":
                settles = "If no steps are skipped in float32, the range of float16 was the cause."
        case "upsampling-collapse" if upsampling_checks.may_round(record):
            suffix = "float32"
            options = ["--precision", "float32"] if own_code_may_round(record) else []
            options += _without_alteration(record, HALF_SOFTMAX)
            settles = "If the logits stay small with a softmax in float32, its rounding was the cause."
        case "initial-weights" if UNSCALED_MASK in config.altered:
            suffix, options = "scaled-mask", _without_alteration(record, UNSCALED_MASK)
            settles = "If the new run does not begin saturated, the missing factor was the cause."
        case "initial-weights" if config.model.weights and not config.model.has_plugin_weights:
            settles = "If their upsampling is saturated, the fault is older than this run."
            return shell_command(
                "semraft", "diagnose", config.model.weights, *plugin_options_of(run)
            ), settles
        case "upsampling-collapse" | "initial-weights":
            settles = "This shows the state of the upsampling at each checkpoint."
            return shell_command("semraft", "diagnose", run / "checkpoints", *plugin_options_of(run)), settles
        case "learning-rate" if len(acting) and acting[-1] > 0 and acting[-1] != 1:
            suffix, options = _at_rate(rate / float(acting[-1]))
            settles = "This compensates for the wrong rate. If the error stays low, the rate was the cause."
        case "rate-too-high" if config.model.has_frozen_flow and config.optim.head_lr:
            lower = f"{config.optim.head_lr / LOWER:g}"
            suffix, options = f"head-lr-{lower}", ["--optim.head-lr", lower]
            settles = "If the heads learn in the new run, this was the cause."
        case "rate-too-high" if of_limit > LARGE_UPDATE_FRAC:
            suffix, options = _at_rate(float(f"{rate * USUAL_UPDATE_FRAC / of_limit:.1g}"))
        case "half-overflow" | "skipped-steps" | "half-precision" | "learning-rate" | "rate-too-high":
            suffix, options = _at_rate(rate / LOWER)
        case "too-little-training":
            steps = LONGER * config.optim.steps
            suffix, options = f"steps-{steps}", ["--optim.steps", str(steps)]
            settles = "If the longer run beats zero flow, this was the cause."
        case "hasty-start":
            suffix, options = "warm-up", ["--optim.warm-up-frac", "0.5", *_at_rate(rate / 2)[1]]
            settles = "If the context channels stay active in the new run, this was the cause."
        case "optimizer-restart":
            suffix, options = "unbroken", []
            settles = "If the error stays low in an uninterrupted run, the restart was the cause."
        case "no-clipping":
            suffix, options, settles = "unclipped", ["--optim.clip-norm", "0"], on_purpose
        case "batch-norm":
            other = "train" if config.model.batch_norm == "freeze" else "freeze"
            suffix, options, settles = f"batch-norm-{other}", ["--model.batch-norm", other], on_purpose
        case "normalization":
            other = "all" if config.loss.normalize == "valid" else "valid"
            suffix, options, settles = f"normalize-{other}", ["--loss.normalize", other], on_purpose
        case "term-too-heavy" | "term-biased" | "dead-term":
            kept = [term_text(chosen) for chosen in config.loss.terms if chosen.name != term]
            suffix, options = f"without-{term}", ["--loss.terms", *kept]
            if cause == "dead-term":
                settles = "If the results are the same without the term, it had no effect."
        case "hard-batches":
            suffix, options = f"seed{config.seed + 1}", ["--seed", str(config.seed + 1)]
            settles = "If the high error moves to another step with the new sample order, this was the cause."
        case "too-few-refinements":
            validates_more = config.validation_updates > config.num_updates
            updates = str(config.validation_updates if validates_more else 2 * config.num_updates)
            suffix, options = f"refinements-{updates}", ["--num-updates", updates]
            settles = "If the last iteration has the lowest error in the new run, this was the cause."
        case "overfitting" if data.train_pairs is not None or data.train == "world":
            scenes = str(4 * data.world.scenes)
            suffix, options = f"scenes-{scenes}", ["--data.world.scenes", scenes]
            if data.train_pairs is not None:
                suffix, options = "all-pairs", ["--data.train-pairs", "None"]
            settles = "If the validation error does not increase in the new run, this was the cause."
        case _:  # The remaining causes compare the best and the last checkpoint on the first training set.
            name = data.training_sets[0]
            files = [run / "checkpoints" / file for file in ("best.pt", "last.pt")]
            if cause == "overfitting":
                settles = "If the last checkpoint is better on the training pairs, the run was overfitting."
                return evaluate_command(data, name, "train", *files), settles
            settles = (
                "If the last checkpoint is good on held-out pairs of the training data, the sets differ."
            )
            return evaluate_command(data, name, "val", *files), settles
    folder = run if run.name else run.resolve()
    options += ["--output", f"{folder}-{suffix}", *plugin_options_of(run)]
    return shell_command("semraft", "train", "--from", folder, *options), settles


def _without_alteration(record: Record, name: str) -> list[str]:
    altered = record.config.altered
    return ["--altered", *(other for other in altered if other != name)] if name in altered else []


def _at_rate(rate: float) -> tuple[str, list[str]]:
    return f"rate-{rate:.3g}", ["--optim.learning-rate", f"{rate:.6g}"]
