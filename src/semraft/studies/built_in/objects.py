"""The study `objects`, which tests whether more weight on people and vehicles improves their flow.

benchmarks/results/side-studies.md has its results.
"""

from semraft.config import LossConfig, ModelConfig, OptimConfig, RunConfig, changed, with_terms
from semraft.config.recipes import OBJECT_WEIGHT, RECIPES
from semraft.studies.study import Study

_BASE = changed(
    RECIPES["world-base"].config,
    # The term's settings were chosen on the world of seed 21, with the seeds 0 and 1.
    data={"validation_pairs": 150, "world": {"photographs": True, "seed": 22, "scenes": 600}},
    model=ModelConfig(arch="small", weights="small", recompute="nothing"),
    loss=LossConfig(),
    optim=OptimConfig(steps=300, batch=2, learning_rate=4e-4, weight_decay=1e-5, ema=0.98),
    num_updates=6,
    validation_updates=12,
    validate_every=300,
    validate_start=False,  # The study scores the initial weights once for all runs.
    saved_pairs=8,
)
_OTHER_WEIGHTS = {f"objects-{weight}": with_terms(_BASE, f"class-weight:{weight}") for weight in (0.1, 0.5)}
"""The optional variants, which show how the gain and its price depend on the weight."""


def objects_and_control(base: RunConfig) -> dict[str, RunConfig]:
    """Return a base with more weight on the objects, and with that weight on the largest errors instead."""
    return {
        "objects": with_terms(base, OBJECT_WEIGHT),
        "objects-no-labels": with_terms(base, f"{OBJECT_WEIGHT},labels=none"),
    }


OBJECTS = Study(
    name="objects",
    about="fine-tune with more weight on people and vehicles, and with a control without labels; three "
    "minutes per run on one core",
    question="Does more weight on people and vehicles improve the flow of moving objects?",
    metric="epe_moving",
    variants={"base": _BASE, **objects_and_control(_BASE), **_OTHER_WEIGHTS},
    base="base",
    seeds=(10, 11, 12, 13, 14),
    optional=tuple(_OTHER_WEIGHTS),
)
