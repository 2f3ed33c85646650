"""The original study on VIPER, its miniature, and its next steps (docs/original-study.md)."""

from semraft.config import RunConfig, changed, with_terms
from semraft.config.recipes import OBJECT_WEIGHT, ORIGINAL_V1, RECIPES, with_original_bugs
from semraft.runs.study_layout import START
from semraft.studies.built_in.objects import objects_and_control
from semraft.studies.study import OptionalReferences, Study
from semraft.training.faults.fault_config import HALF_SOFTMAX, UNSCALED_MASK

SEEDS = (0, 42, 1234)
"""The seeds of the original study."""

_BASE = RECIPES["viper-baseline"].config
_V1 = RECIPES["viper-v1"].config
_BASE_AS_IT_WAS, _V1_AS_IT_WAS = with_original_bugs(_BASE)
_OF_HEADS = ("loss", "model.heads", "optim.head_lr", "optim.head_optimizer")
_NEXT_STEPS = (
    "6-iterations",
    "segmentation",
    "temporal",
    "warp-flow",
    "warp-backward",
    "warp-predicted",
    "heads",
)
"""The recipes `viper-NAME` that the study `viper-next` trains beside `viper-baseline`."""
_FULL_STUDY = (
    "semraft study run viper --data.root viper=data/viper,kitti=data/kitti2015 --weights raft-things"
)


def _miniature(config: RunConfig) -> RunConfig:
    """Shrink a run to less than a minute of a CPU core, with the same loss terms.

    The settings were chosen on files of seed 1, and the demo writes those of seed 0.
    """
    return changed(
        config,
        data={
            "validation": ("viper",),
            "validation_pairs": 40,
            "crop": (96, 192),
            "workers": 0,
            # So few steps cannot teach a decoder to ignore strong changes of color, or to read upside down.
            "augment": {
                "scale_probability": 1.0,
                "stretch_probability": 0.0,
                "min_log2_scale": -0.3,
                "max_log2_scale": 0.0,
                "vertical_flip_probability": 0.0,
                "brightness": 0.1,
                "contrast": 0.1,
                "saturation": 0.1,
                "hue_turns": 0.01,
                "eraser_probability": 0.0,
            },
        },
        model={"arch": "auto", "weights": "small", "recompute": "nothing"},
        optim={"steps": 40, "batch": 1, "learning_rate": 5e-5, "ema": 0.9},
        num_updates=3,
        validation_updates=3,
        log_every=5,
        health_every=10,
        validate_every=20,
        validate_start=False,
    )


def with_v1_and_control(base: RunConfig) -> dict[str, RunConfig]:
    """Return a base, the base with V1 at its original strength, and V1's control without labels."""
    return {
        "base": base,
        "v1": with_terms(base, ORIGINAL_V1),
        "v1-no-labels": with_terms(base, f"{ORIGINAL_V1},labels=none"),
    }


def with_v1_and_half_softmax(base: RunConfig) -> dict[str, RunConfig]:
    """Return a base and the base with V1, each also with the original code's softmax (docs/findings.md)."""
    unaltered = {"base": base, "v1": with_terms(base, ORIGINAL_V1)}
    altered = (*base.altered, HALF_SOFTMAX)
    return unaltered | {
        f"{name}-{HALF_SOFTMAX}": changed(config, altered=altered) for name, config in unaltered.items()
    }


_ON_VIPER = with_v1_and_control(_BASE) | {"v1": _V1}  # These runs record the recipe viper-v1.
_ON_OBJECTS = objects_and_control(_BASE) | {"objects": RECIPES["viper-objects"].config}
_IN_HALF = {name: config for name, config in with_v1_and_half_softmax(_BASE).items() if config.altered}
_AS_COMMITTED = {
    "as-committed-base": changed(_BASE_AS_IT_WAS, altered=(*_BASE_AS_IT_WAS.altered, HALF_SOFTMAX)),
    "as-committed": changed(_V1_AS_IT_WAS, altered=(*_V1_AS_IT_WAS.altered, HALF_SOFTMAX, UNSCALED_MASK)),
}
"""Both sides of the original comparison. The commit that started the runs with V1 also removed the factor."""

VIPER = Study(
    name="viper",
    about="base, V1 and V1 without labels on VIPER; GPU hours per run",
    question="Does the semantic loss V1 improve RAFT's flow on VIPER, and do its labels help?",
    variants={
        **_ON_VIPER,
        "as-it-was-base": _BASE_AS_IT_WAS,
        "as-it-was": _V1_AS_IT_WAS,
        **_ON_OBJECTS,
        **_IN_HALF,
        **_AS_COMMITTED,
    },
    base="base",
    seeds=SEEDS,
    may_differ=("loss", "altered"),
    against={"as-it-was": "as-it-was-base", "v1-half-softmax": "v1", "as-committed": "as-committed-base"},
    optional=("as-it-was-base", "as-it-was", *_ON_OBJECTS, *_IN_HALF, *_AS_COMMITTED),
)

_DEMO_BASE = changed(
    _miniature(_BASE),
    # The gain varies more between scenes than between seeds, so each run has one validation with many pairs.
    data={"validation_pairs": 128},
    optim={"steps": 90, "learning_rate": 1.5e-4, "ema": 0.95},
    log_every=10,
    health_every=15,
    validate_every=90,
)
_DEMO_WEIGHT = "class-weight:0.5"

VIPER_DEMO = Study(
    name="viper-demo",
    about="the study of `semraft demo`: base, V1, more weight on objects and its control; minutes on a CPU",
    question='Does the flow of people and vehicles improve if training gives them more weight ("objects"), '
    'or adds a smoothness loss inside each class ("v1")?',
    metric="epe_objects",
    variants={
        "base": _DEMO_BASE,
        "objects": with_terms(_DEMO_BASE, _DEMO_WEIGHT),
        "objects-no-labels": with_terms(_DEMO_BASE, f"{_DEMO_WEIGHT},labels=none"),
        "v1": with_terms(_DEMO_BASE, ORIGINAL_V1),
    },
    base="base",
    seeds=SEEDS,
    note="These short runs use generated frames, not VIPER itself, and do not predict the full study. To "
    f'show an effect in so few steps, "objects" adds {_DEMO_WEIGHT} to the plain flow loss of "base", '
    f"which is more than the recommended {OBJECT_WEIGHT}.",
    next_command=_FULL_STUDY,
)


VIPER_NEXT = Study(
    name="viper-next",
    about="the next steps: a decoder, temporal consistency, label warping, occlusion, weight on objects",
    question="Which of the original study's next steps improve RAFT on VIPER?",
    variants={
        "base": _BASE,
        **{name: RECIPES[f"viper-{name}"].config for name in _NEXT_STEPS},
        **_ON_OBJECTS,
    },
    base="base",
    seeds=SEEDS,
    may_differ=(*_OF_HEADS, "num_updates"),
    against=OptionalReferences({"temporal": "segmentation", "warp-backward": "warp-flow"}),
)

_OVERFIT = changed(RECIPES["viper-overfit-100"].config, data={"validate_on_train": True})

VIPER_OVERFIT = Study(
    name="viper-overfit",
    about="check that base and V1 can overfit 100 pairs of VIPER",
    question="Does the error on the training pairs fall with both losses?",
    variants={"base": _OVERFIT, "v1": with_terms(_OVERFIT, ORIGINAL_V1)},
    base="base",
    seeds=SEEDS[:1],
)

VIPER_ITERATIONS = Study(
    name="viper-iterations",
    about="V1 on VIPER, trained with 6, 12 and 18 iterations",
    question="Does the number of iterations in training change the accuracy with V1?",
    variants={f"iterations-{count}": changed(_V1, num_updates=count) for count in (12, 6, 18)},
    base="iterations-12",
    seeds=SEEDS,
    may_differ=("num_updates",),
)


def _on_other_data(name: str, data: str, base: RunConfig, start: Study | None = None) -> Study:
    """Return the comparison of the study `viper` for another base. `data` describes its training data."""
    return Study(
        name=name,
        about=f"base, V1 and V1 without labels on {data}",
        question=f"Does the semantic loss V1 improve RAFT's flow on {data}, and do its labels help?",
        variants=with_v1_and_control(changed(base, model={"weights": START}) if start else base),
        base="base",
        seeds=SEEDS,
        start=start,
    )


_VIRTUAL_KITTI = RECIPES["viper-then-virtual-kitti-baseline"].config
"""The original study used these settings on Virtual KITTI, whether or not it had trained on VIPER first."""
_MIXTURE = RECIPES["viper+virtual-kitti-baseline"].config
_FIRST_STAGE = Study(
    name="viper-then-virtual-kitti-start",
    about="the first stage: base on VIPER",
    variants={"viper-base": _BASE},
    base="viper-base",
    seeds=SEEDS,
)

ORIGINAL_STUDIES = (
    VIPER_DEMO,
    VIPER_OVERFIT,
    VIPER,
    _on_other_data(
        "virtual-kitti", "Virtual KITTI", changed(_VIRTUAL_KITTI, recipe="virtual-kitti-baseline")
    ),
    _on_other_data("viper-then-virtual-kitti", "Virtual KITTI after VIPER", _VIRTUAL_KITTI, _FIRST_STAGE),
    _on_other_data("viper+virtual-kitti", "a mixture of VIPER and Virtual KITTI", _MIXTURE),
    VIPER_ITERATIONS,
    VIPER_NEXT,
)
"""The steps of the original study, in the order of the guide."""
