"""The built-in studies."""

from functools import partial
from typing import Any

from semraft.config import RunConfig, changed, with_terms
from semraft.config.recipes import CENSUS_AUGMENT, RECIPES
from semraft.studies.experiments.answer import ANSWER, LATE, REAL, RECOMMENDED, STATIC
from semraft.studies.experiments.divergence import DIVERGENCE, DIVERGENCE_CURED, DIVERGENCE_SEEDS
from semraft.studies.experiments.objects import OBJECTS, objects_and_control
from semraft.studies.experiments.original import ORIGINAL_STUDIES, SEEDS
from semraft.studies.experiments.real_drives import REAL_DRIVES
from semraft.studies.experiments.streets import STREETS
from semraft.studies.study import START, Study

SMOKE = "smoke"
"""The name of the study that checks an installation in a few minutes."""


_study = partial(Study, base="base", seeds=(0, 1, 2))
"""Creates a study, by default with three seeds and with the variant `base` as its reference."""


def _recipe(name: str, **fields: Any) -> RunConfig:
    """Return the configuration of a recipe, with the changes that `changed` accepts."""
    return changed(RECIPES[name].config, **fields)


def _smoke(recipe: str) -> RunConfig:
    """Shrink a recipe to a run of a few seconds, which tests the pipeline and not the accuracy."""
    return _recipe(
        recipe,
        data={"crop": (64, 96), "validation_pairs": 6, "world": {"size": (80, 128), "scenes": 24}},
        optim={"steps": 20, "batch": 2},
        num_updates=3,
        validation_updates=4,
        log_every=5,
        validate_every=10,
        checkpoint_every=5,
        saved_pairs=4,
    )


def _world(*terms: str) -> RunConfig:
    """Configure a short fine-tuning run of the included weights on the world with photographic effects."""
    return changed(
        with_terms(STATIC, *terms),
        data={"validation": ("world",), "validation_pairs": 100, "world": {"seed": 0, "scenes": 320}},
        optim={"steps": 80, "learning_rate": 1e-4, "ema": 0.95},
        num_updates=8,
        validation_updates=12,
        log_every=10,
        validate_every=80,
        saved_pairs=32,
    )


def _demo(*terms: str) -> RunConfig:
    """Configure half a minute of adaptation to scenes that the included weights handle badly.

    The frames are small. Only the slow scenes in clear weather have ground truth, and the darker scenes move
    five times as far between their frames. The settings were chosen on world seed 70 with seed 100.
    """
    return changed(
        _world(*terms),
        data={
            "crop": (64, 160),
            "augment": {"min_log2_scale": -0.1, "max_log2_scale": 0.2, **CENSUS_AUGMENT},
            "truth": "all",
            "no_truth_in": ("overcast", "dusk", "night", "fog"),
            "validation_pairs": 48,
            "world": {
                "seed": 48,
                "scenes": 48,
                "size": (80, 160),
                "interval_s": 0.2,
                "clear_interval_s": 0.04,
            },
        },
        optim={"steps": 55, "learning_rate": 3e-4, "ema": 0.9},
        num_updates=4,
        validation_updates=4,
        validate_every=55,
        saved_pairs=16,
    )


_WITHOUT_TRUTH = "where=unsupervised,mask=none"
"""The demo's terms have no occlusion mask: the exact one is ground truth, and an estimate did not help."""
_FIVE = (0, 1, 2, 3, 4)
_IDEAS = (
    "semantic-v1",
    "v1-instance",
    "smoothness2",
    "label-warp",
    "signed-distance",
    "occlusion",
    "occlusion-consistency",
    "decoder",
    "decoder-temporal",
    "decoder-down",
    "decoder-context",
    "consistency",
)
"""The recipes `world-NAME` that the study `ideas` compares, each with one auxiliary loss or head."""
_NEXT_STEPS = (
    *("semantic-v1", "6-iterations", "decoder", "decoder-down", "decoder-temporal"),
    *("label-warp", "occlusion", "occlusion-label-warp"),
)
"""The recipes `viper-NAME` that the study `origin-next` compares with `viper-baseline`."""
_FILES_OBJECTS = objects_and_control(_recipe("files-base"))
"""The optional variants of the study `files`. Not every dataset has people or vehicles."""

STUDIES = {
    study.name: study
    for study in (
        *ORIGINAL_STUDIES,
        OBJECTS,
        STREETS,
        _study(
            name=SMOKE,
            about="check the installation: base and V1 for 20 steps; under three minutes on two cores",
            question="Do training, validation and the report work on this machine?",
            variants={"base": _smoke("world-base"), "semantic-v1": _smoke("world-semantic-v1")},
            seeds=(0, 1),
        ),
        _study(
            name="demo",
            superseded_by="viper-demo",
            about="adapt the included weights to darker and faster scenes without their ground truth, with "
            "V1, census, and census with labels; this is not the study of `semraft demo`",
            question="Can RAFT adapt to darker, faster scenes without ground truth, and do labels help?",
            variants={
                "base": _demo(),
                "semantic-v1": _demo("semantic-v1:0.5"),
                "census": _demo(f"census:8,{_WITHOUT_TRUTH}"),
                "census-labels": _demo(f"census:8,{_WITHOUT_TRUTH}", f"signed-distance:5,{_WITHOUT_TRUTH}"),
            },
            seeds=(0, 1, 2, 3),
        ),
        _study(
            name="world",
            about="fine-tune the included weights without ground truth on moving objects, with V1 at half "
            "strength and with signed-distance and census losses; too few seeds for a verdict",
            question="Does an auxiliary loss improve the flow of moving objects that have no ground truth?",
            metric="epe_moving",
            variants={
                "base": _world(),
                "semantic-v1": _world("semantic-v1:0.5"),
                "signed-distance": _world(*RECOMMENDED),
            },
            seeds=(0, 1),
        ),
        _study(
            name="movers",
            about="signed-distance and census losses, with ground-truth and with predicted labels, in "
            "place of flow ground truth on moving objects; an hour on two cores",
            question="Can signed-distance and census losses replace the ground truth of moving objects?",
            metric="epe_moving",
            experiment=True,
            variants={
                variant: _recipe(f"world-movers-{variant}", model={"weights": START})
                for variant in ("base", "signed-distance", "decoder")
            },
            seeds=_FIVE,
            start=_study(
                name="movers-start",
                about="the start of the movers study, trained without ground truth on moving objects",
                variants={"base": _recipe("world-movers-start")},
                seeds=_FIVE,
            ),
        ),
        _study(
            name="ideas",
            about="smoothness, label-warp, occlusion, decoder and consistency losses, each against base; "
            "three hours on two cores",
            question="Which auxiliary losses and heads improve flow when training from scratch?",
            experiment=True,
            variants={idea: _recipe(f"world-{idea}") for idea in ("base", *_IDEAS)},
        ),
        _study(
            name="few-truths",
            about="semantic losses with ground truth for a quarter of the pairs; an hour on two cores",
            question="Do signed-distance and census losses help when few training pairs have ground truth?",
            experiment=True,
            variants={"base": _recipe("world-few-truths-base"), "semantic": _recipe("world-few-truths")},
        ),
        _study(
            name="refinements",
            about="train with 6, 8 and 12 iterations and evaluate after 1 to 32; an hour on two cores",
            question="Does training with fewer than 12 iterations reduce accuracy?",
            experiment=True,
            variants={
                f"updates-{n}": _recipe("world-base", num_updates=n, validation_updates=32)
                for n in (6, 8, 12)
            },
            base="updates-12",
            may_differ=("num_updates",),
        ),
        REAL_DRIVES,
        ANSWER,
        REAL,
        LATE,
        DIVERGENCE,
        DIVERGENCE_SEEDS,
        DIVERGENCE_CURED,
        _study(
            name="files",
            about="base against signed-distance and census losses on your own files, and optionally "
            "against more weight on people and vehicles; needs --data.root and --model.weights",
            question="Do losses that use labels improve flow on this dataset?",
            variants={"base": _recipe("files-base"), "semantic": _recipe("files-semantic"), **_FILES_OBJECTS},
            optional=tuple(_FILES_OBJECTS),
        ),
        _study(
            name="overfit",
            superseded_by="viper-overfit",
            about="the original study's first check: base and V1 on up to 100 VIPER pairs, with the error on "
            "those pairs; needs --data.root and --model.weights",
            question="Does the error on the training pairs fall with both losses?",
            variants={
                variant: _recipe(f"viper-overfit-100{suffix}", data={"validate_on_train": True})
                for variant, suffix in (("base", ""), ("semantic-v1", "-semantic-v1"))
            },
            seeds=(0,),
        ),
        _study(
            name="origin",
            superseded_by="viper",
            about="base against V1 at about half its original strength, on VIPER, Virtual KITTI and a "
            "mixture of both; about 24 GPU hours per run; needs --data.root and --model.weights",
            question="Does semantic smoothness V1 improve RAFT when fine-tuning on synthetic driving data?",
            variants={
                f"{data}-{variant}": _recipe(f"{data}-{recipe}")
                for data in ("viper", "virtual-kitti", "viper+virtual-kitti")
                for variant, recipe in (("base", "baseline"), ("semantic-v1", "semantic-v1"))
            },
            base="viper-base",
            seeds=SEEDS,
            may_differ=("loss", "data.train", "data.validation"),
            against={
                f"{data}-semantic-v1": f"{data}-base" for data in ("virtual-kitti", "viper+virtual-kitti")
            },
        ),
        _study(
            name="origin-next",
            superseded_by="viper-next",
            about="like viper-next, but with the plain heads, which learn slowly, and only with masks from "
            "the network; needs --data.root and --model.weights",
            question="Which of the original study's next steps improve RAFT on VIPER?",
            variants={
                "base": _recipe("viper-baseline"),
                **{name: _recipe(f"viper-{name}") for name in _NEXT_STEPS},
            },
            seeds=SEEDS,
            may_differ=("loss", "model.heads", "num_updates"),
        ),
        _study(
            name="origin-iterations",
            superseded_by="viper-iterations",
            about="V1 on VIPER, trained with 6, 12 and 18 iterations; needs --data.root and --model.weights",
            question="Does the number of iterations in training change the accuracy with V1?",
            variants={f"iterations-{n}": _recipe("viper-semantic-v1", num_updates=n) for n in (12, 6, 18)},
            base="iterations-12",
            seeds=SEEDS,
            may_differ=("num_updates",),
        ),
        _study(
            name="origin-sequential",
            superseded_by="viper-then-virtual-kitti",
            about="the original study's two stages: base on VIPER, then base and V1 on Virtual KITTI; about "
            "24 GPU hours per run; needs --data.root and --model.weights",
            question="Does semantic smoothness V1 improve RAFT on Virtual KITTI after training on VIPER?",
            variants={
                variant: _recipe(f"viper-then-virtual-kitti-{recipe}", model={"weights": START})
                for variant, recipe in (("base", "baseline"), ("semantic-v1", "semantic-v1"))
            },
            seeds=SEEDS,
            start=_study(
                name="origin-sequential-start",
                about="the first stage of origin-sequential: base on VIPER",
                variants={"viper-base": _recipe("viper-baseline")},
                base="viper-base",
                seeds=SEEDS,
            ),
        ),
    )
}
