"""The original study on VIPER, its miniature, and its next steps (docs/how-to/run-the-original-study.md)."""

from semraft.config import RunConfig, changed
from semraft.config.recipes import RECIPES
from semraft.experiments.faults.altered_recipes import with_original_bugs
from semraft.studies.study import Study

SEEDS = (0, 42, 1234)
"""The seeds of the original study."""

_BASE = RECIPES["viper-baseline"].config
_V1 = RECIPES["viper-v1"].config
_BASE_AS_IT_WAS, _V1_AS_IT_WAS = with_original_bugs(_BASE)
_OF_HEADS = ("loss", "model.heads", "optim.head_lr", "optim.head_optimizer")
_NEEDS = "needs --data.root and --weights"
_NEXT_STEPS = (
    "6-iterations",
    "segmentation",
    "temporal",
    "warp-flow",
    "warp-backward",
    "warp-predicted",
    "heads",
)
"""The recipes `viper-NAME` that the study `viper-next` compares with `viper-baseline`."""


def _miniature(config: RunConfig) -> RunConfig:
    """Shrink a run to about a minute of a CPU core, with the same loss terms.

    The settings were chosen on files of seed 1, and `make demo` writes those of seed 0.
    """
    return changed(
        config,
        data={
            "validation": ("viper",),
            "crop": (128, 240),
            "workers": 0,
            # So few steps cannot teach a decoder to ignore strong changes of color, or to read upside down.
            "augment": {
                "scale_probability": 1.0,
                "stretch_probability": 0.0,
                "min_log2_scale": -0.3,
                "max_log2_scale": -0.1,
                "vertical_flip_probability": 0.0,
                "brightness": 0.1,
                "contrast": 0.1,
                "saturation": 0.1,
                "hue_turns": 0.01,
                "eraser_probability": 0.0,
            },
        },
        model={"arch": "auto", "weights": "small", "recompute": "nothing"},
        optim={"steps": 90, "batch": 1, "learning_rate": 5e-5, "ema": 0.9},
        num_updates=3,
        validation_updates=3,
        log_every=10,
        health_every=18,
        validate_every=30,
        validate_start=False,
    )


VIPER = Study(
    name="viper",
    about="base against V1 at its original strength, and optionally with the original code's bugs; about 24 "
    f"GPU hours per run; {_NEEDS}",
    question="Does the semantic loss V1 improve RAFT's flow after fine-tuning on VIPER?",
    variants={"base": _BASE, "v1": _V1, "as-it-was-base": _BASE_AS_IT_WAS, "as-it-was": _V1_AS_IT_WAS},
    base="base",
    seeds=SEEDS,
    may_differ=("loss", "altered"),
    against={"as-it-was": "as-it-was-base"},
    optional=("as-it-was-base", "as-it-was"),
)

VIPER_MINI = Study(
    name="viper-mini",
    about="the study of `make demo`: base, V1 and both heads on small synthetic files in VIPER's layout; "
    "minutes on a CPU; needs --data.root",
    question="Do the semantic loss V1 or heads for classes and occlusion improve RAFT's flow?",
    variants={
        "base": _miniature(_BASE),
        "v1": _miniature(_V1),
        "heads": _miniature(RECIPES["viper-heads"].config),
    },
    base="base",
    seeds=SEEDS,
    may_differ=_OF_HEADS,
    note="This is the original study in miniature, with few steps on generated frames in VIPER's layout. "
    "Its result does not predict the full study, which needs the real VIPER, KITTI and a GPU.",
    next_command="semraft study run viper --data.root viper=data/viper,kitti=data/kitti2015 "
    "--weights raft-things",
)

VIPER_NEXT = Study(
    name="viper-next",
    about="the next steps: fewer iterations, a segmentation decoder, temporal consistency, and label warping "
    f"with three kinds of occlusion masks; {_NEEDS}",
    question="Which of the original study's next steps improve RAFT on VIPER?",
    variants={"base": _BASE, **{name: RECIPES[f"viper-{name}"].config for name in _NEXT_STEPS}},
    base="base",
    seeds=SEEDS,
    may_differ=(*_OF_HEADS, "num_updates"),
)

ORIGINAL_STUDIES = (VIPER, VIPER_MINI, VIPER_NEXT)
