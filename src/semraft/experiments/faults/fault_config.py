"""Alterations of a training on purpose: faults, and the behaviour of the original study's code.

A fault is a bug that has cost somebody days, planted to measure whether a training notices and names it.
Nothing that judges a run reads its alterations.
"""

from collections.abc import Sequence
from dataclasses import dataclass

Fault = str
"""One of FAULTS, or `none`."""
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
"""Fault -> the change of a training that it makes."""

AS_IT_WAS = {
    "fixed-draws": "sample order and augmentation are drawn by seed 0 whatever the run's seed is",
    "as-zero": "resizing blends all flow, unknown flow as 0 px, and trusts a pixel with any known part",
    "as-65504": "as-zero, with unknown flow as 65504 px",
    "grey-labels": "labels are resized as grey levels of their classes' colours, which gives new classes",
    "broadcast-flow-mask": "the flow loss masks each sample by the mask of every sample of the batch",
    "v1-broadcast-mask": "V1 masks each sample by the same-label mask of every sample of the batch",
    "v1-mean-all": "V1 is divided by the number of all pixels",
}
"""Alteration -> the behaviour of the original study's code that it brings back (docs/divergence.md)."""


@dataclass(frozen=True, kw_only=True, slots=True)
class FaultConfig:
    """A fault, and the first step at which it acts."""

    kind: Fault = "none"
    step: int = 1

    def __post_init__(self) -> None:
        if self.step < 1:
            raise ValueError(f"a fault begins at step {self.step}: expected 1 or more")

    @property
    def text(self) -> str:
        """The entry of `RunConfig.altered`: KIND@STEP."""
        return f"{self.kind}@{self.step}"


SOUND = FaultConfig()
"""No fault."""


def fault_of(altered: Sequence[str]) -> FaultConfig:
    """The fault among the alterations of a run; SOUND if there is none.

    Raises:
        ValueError: An alteration that does not exist, or a second fault.
    """
    found = SOUND
    for text in altered:
        kind, at, step = text.partition("@")
        if text in AS_IT_WAS:
            continue
        if kind not in FAULTS or not (at and step.isdigit()) or found is not SOUND:
            raise ValueError(
                f"--altered {text}: expected one FAULT@STEP and names, of faults {', '.join(FAULTS)}; of "
                f"names {', '.join(AS_IT_WAS)}"
            )
        found = FaultConfig(kind=kind, step=int(step))
    return found
