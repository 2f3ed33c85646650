"""Deliberate alterations of training: injected faults, and the bugs of the original study's code.

A fault is a realistic bug that is injected to measure whether the diagnosis detects and identifies it. The
diagnosis never reads which fault a run has.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from semraft.system.notices import option

Fault = str
"""A key of `FAULTS`, or `none`."""

FAULTS: dict[Fault, str] = {
    "learning-rate": "the learning rate is 30 times too high",
    "v1-weight": "the weight of semantic smoothness V1 is 20",
    "v1-constant": "the weight of semantic smoothness V1 stays at 5 while the learning rate falls",
    "label-resize": "labels are resized bilinearly, like images",
    "flow-scale": "flow vectors are not rescaled when a pair is resized",
    "swapped-flow": "u and v are swapped in 1 of 100 samples",
    "invalid-zeros": "pixels without ground truth count as valid, with zero flow",
    "batch-norm": "batch norm statistics that should stay frozen are updated",
    "normalization": "the flow loss is averaged over all pixels, but the auxiliary terms over valid pixels",
    "half-overflow": "correlations overflow in float16",
    "no-clipping": "gradients are not clipped",
    "optimizer-restart": "AdamW's moments are reset, as in a restart without the optimizer state",
}
"""The effect of each fault on training."""

HALF_SOFTMAX = "half-softmax"
UNSCALED_MASK = "unscaled-mask"
OF_UPSAMPLING = (HALF_SOFTMAX, UNSCALED_MASK)
AS_IT_WAS = {
    "fixed-draws": "sample order and augmentation use seed 0, regardless of the run's seed",
    "as-zero": "resizing interpolates unknown flow as 0 px, and partly known pixels count as valid",
    "as-65504": "like as-zero, with unknown flow as 65504 px",
    "grey-labels": "labels are resized as gray levels of their colors, which creates invalid classes",
    "broadcast-flow-mask": "the flow loss masks each sample with the mask of every sample of the batch",
    "v1-broadcast-mask": "V1 masks each sample with the same-label mask of every sample of the batch",
    "v1-mean-all": "V1 is averaged over all pixels",
    HALF_SOFTMAX: "the softmax of the convex upsampling is computed in float16",
    UNSCALED_MASK: "the logits of the convex upsampling lack RAFT's factor 0.25",
}
"""The behavior of the original study's code that each alteration reproduces (docs/findings.md)."""


@dataclass(frozen=True, kw_only=True, slots=True)
class FaultConfig:
    """A fault and the first step at which it is active."""

    kind: Fault = "none"
    step: int = 1

    def __post_init__(self) -> None:
        if self.step < 1:
            raise ValueError(f"the fault's first step is {self.step}: expected 1 or more")

    @property
    def text(self) -> str:
        """The fault's entry in `RunConfig.altered`, in the form KIND@STEP."""
        return f"{self.kind}@{self.step}"


NO_FAULT = FaultConfig()


def fault_of(altered: Sequence[str]) -> FaultConfig:
    """Return the fault among a run's alterations, or `NO_FAULT` if there is none.

    Raises:
        ValueError: An alteration is unknown, or there is more than one fault.
    """
    fault = NO_FAULT
    for text in altered:
        kind, separator, step = text.partition("@")
        if text in AS_IT_WAS:
            continue
        if kind not in FAULTS or not (separator and step.isdigit()) or fault is not NO_FAULT:
            raise ValueError(
                f"{option('altered', text)}: expected at most one FAULT@STEP, with FAULT one of "
                f"{', '.join(FAULTS)}, and any of {', '.join(AS_IT_WAS)}"
            )
        fault = FaultConfig(kind=kind, step=int(step))
    return fault
