"""The built-in studies."""

from semraft.config import LossConfig, ModelConfig, OptimConfig, RunConfig, changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.experiments.answer import ANSWER, LATE, REAL, RECOMMENDED
from semraft.experiments.divergence import DIVERGENCE, DIVERGENCE_CURED, DIVERGENCE_SEEDS
from semraft.experiments.real_drives import REAL_DRIVES
from semraft.studies.study import START, Study

SMOKE = "smoke"
"""The name of the study that checks an installation in a few minutes."""


def _smoke(recipe: str) -> RunConfig:
    """Shrink a recipe to a run of a few seconds, which tests the pipeline and not the accuracy."""
    return changed(
        RECIPES[recipe].config,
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
    base = changed(
        RECIPES["world-base"].config,
        data={
            "crop": (128, 256),
            "truth": "static",  # The setting in which labels help (docs/answer.md).
            "validation_pairs": 100,
            "world": {"size": (160, 320), "photographs": True},
        },
        model=ModelConfig(arch="small", weights="small", recompute="nothing"),
        loss=LossConfig(),
        optim=OptimConfig(steps=80, batch=2, learning_rate=1e-4, weight_decay=1e-5, ema=0.95),
        num_updates=8,
        validation_updates=12,
        log_every=10,
        validate_every=80,
        validate_start=False,  # The study scores the initial weights once for all runs.
    )
    return with_terms(base, *terms)


def _demo(*terms: str) -> RunConfig:
    """Configure half a minute of adaptation to scenes that the included weights handle badly.

    The frames are small. Only the slow scenes in clear weather have ground truth, and the darker scenes move
    five times as far between their frames. The settings were chosen on world seed 70 with seed 100.
    """
    # Erased boxes would be wrong targets for the census loss, and real drives are never upside down.
    augment = {"eraser_probability": 0.0, "asymmetric_probability": 0.0, "vertical_flip_probability": 0.0}
    return changed(
        _world(*terms),
        data={
            "crop": (64, 160),
            "augment": {"min_log2_scale": -0.1, "max_log2_scale": 0.2, **augment},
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
_ORIGINAL_SEEDS = (0, 42, 1234)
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

STUDIES = {
    study.name: study
    for study in (
        Study(
            name=SMOKE,
            about="check the installation: base and V1 for 20 steps; under three minutes on two cores",
            question="Do training, validation and the report work on this machine?",
            variants={"base": _smoke("world-base"), "semantic-v1": _smoke("world-semantic-v1")},
            base="base",
            seeds=(0, 1),
        ),
        Study(
            name="demo",
            about="the study of `make demo`: adapt the included weights to darker and faster scenes without "
            "their ground truth, with V1, census, and census with labels",
            question="Can RAFT adapt to darker, faster scenes without ground truth, and do labels help?",
            variants={
                "base": _demo(),
                "semantic-v1": _demo("semantic-v1:0.5"),
                "census": _demo(f"census:8,{_WITHOUT_TRUTH}"),
                "census-labels": _demo(f"census:8,{_WITHOUT_TRUTH}", f"signed-distance:5,{_WITHOUT_TRUTH}"),
            },
            base="base",
            seeds=(0, 1, 2, 3),
        ),
        Study(
            name="world",
            about="fine-tune the included weights without ground truth on moving objects, with V1 and with "
            "signed-distance and census losses; too few seeds for a verdict",
            question="Does an auxiliary loss improve the flow of moving objects that have no ground truth?",
            metric="epe_moving",
            variants={
                "base": _world(),
                "semantic-v1": _world("semantic-v1:0.5"),
                "signed-distance": _world(*RECOMMENDED),
            },
            base="base",
            seeds=(0, 1),
        ),
        Study(
            name="movers",
            about="signed-distance and census losses, with ground-truth and with predicted labels, in "
            "place of flow ground truth on moving objects; an hour on two cores",
            question="Can signed-distance and census losses replace the ground truth of moving objects?",
            metric="epe_moving",
            experiment=True,
            variants={
                variant: changed(RECIPES[f"world-movers-{variant}"].config, model={"weights": START})
                for variant in ("base", "signed-distance", "decoder")
            },
            base="base",
            seeds=_FIVE,
            start=Study(
                name="movers-start",
                about="the start of the movers study, trained without ground truth on moving objects",
                variants={"base": RECIPES["world-movers-start"].config},
                base="base",
                seeds=_FIVE,
            ),
        ),
        Study(
            name="ideas",
            about="smoothness, label-warp, occlusion, decoder and consistency losses, each against base; "
            "three hours on two cores",
            question="Which auxiliary losses and heads improve flow when training from scratch?",
            experiment=True,
            variants={idea: RECIPES[f"world-{idea}"].config for idea in ("base", *_IDEAS)},
            base="base",
            seeds=(0, 1, 2),
        ),
        Study(
            name="few-truths",
            about="semantic losses with ground truth for a quarter of the pairs; an hour on two cores",
            question="Do signed-distance and census losses help when few training pairs have ground truth?",
            experiment=True,
            variants={
                "base": RECIPES["world-few-truths-base"].config,
                "semantic": RECIPES["world-few-truths"].config,
            },
            base="base",
            seeds=(0, 1, 2),
        ),
        Study(
            name="refinements",
            about="train with 6, 8 and 12 iterations and evaluate after 1 to 32; an hour on two cores",
            question="Does training with fewer than 12 iterations reduce accuracy?",
            experiment=True,
            variants={
                f"updates-{n}": changed(RECIPES["world-base"].config, num_updates=n, validation_updates=32)
                for n in (6, 8, 12)
            },
            base="updates-12",
            seeds=(0, 1, 2),
            may_differ=("num_updates",),
        ),
        REAL_DRIVES,
        ANSWER,
        REAL,
        LATE,
        DIVERGENCE,
        DIVERGENCE_SEEDS,
        DIVERGENCE_CURED,
        Study(
            name="files",
            about="base against signed-distance and census losses on your own files; needs --data.root and "
            "--model.weights",
            question="Do the signed-distance and census losses improve flow on this dataset?",
            variants={name: RECIPES[f"files-{name}"].config for name in ("base", "semantic")},
            base="base",
            seeds=(0, 1, 2),
        ),
        Study(
            name="overfit",
            about="the original study's first check: base and V1 on up to 100 VIPER pairs, with the error on "
            "those pairs; needs --data.root and --model.weights",
            question="Does the error on the training pairs fall with both losses?",
            variants={
                variant: changed(
                    RECIPES[f"viper-overfit-100{suffix}"].config, data={"validate_on_train": True}
                )
                for variant, suffix in (("base", ""), ("semantic-v1", "-semantic-v1"))
            },
            base="base",
            seeds=(0,),
        ),
        Study(
            name="origin",
            about="the original study's base and V1 on VIPER, and the same settings on Virtual KITTI and on "
            "a mixture of both; about 24 GPU hours per run; needs --data.root and --model.weights",
            question="Does semantic smoothness V1 improve RAFT when fine-tuning on synthetic driving data?",
            variants={
                f"{data}-{variant}": RECIPES[f"{data}-{recipe}"].config
                for data in ("viper", "virtual-kitti", "viper+virtual-kitti")
                for variant, recipe in (("base", "baseline"), ("semantic-v1", "semantic-v1"))
            },
            base="viper-base",
            seeds=_ORIGINAL_SEEDS,
            may_differ=("loss", "data.train", "data.validation"),
            against={
                f"{data}-semantic-v1": f"{data}-base" for data in ("virtual-kitti", "viper+virtual-kitti")
            },
        ),
        Study(
            name="origin-next",
            about="the original study's next steps on VIPER: iterations, decoders, label warping and "
            "occlusion; needs --data.root and --model.weights",
            question="Which of the original study's next steps improve RAFT on VIPER?",
            variants={
                "base": RECIPES["viper-baseline"].config,
                **{name: RECIPES[f"viper-{name}"].config for name in _NEXT_STEPS},
            },
            base="base",
            seeds=_ORIGINAL_SEEDS,
            may_differ=("loss", "model.heads", "num_updates"),
        ),
        Study(
            name="origin-iterations",
            about="V1 on VIPER, trained with 6, 12 and 18 iterations; needs --data.root and --model.weights",
            question="Does the number of iterations in training change the accuracy with V1?",
            variants={
                f"iterations-{n}": changed(RECIPES["viper-semantic-v1"].config, num_updates=n)
                for n in (12, 6, 18)
            },
            base="iterations-12",
            seeds=_ORIGINAL_SEEDS,
            may_differ=("num_updates",),
        ),
        Study(
            name="origin-sequential",
            about="the original study's two stages: base on VIPER, then base and V1 on Virtual KITTI; about "
            "24 GPU hours per run; needs --data.root and --model.weights",
            question="Does semantic smoothness V1 improve RAFT on Virtual KITTI after training on VIPER?",
            variants={
                variant: changed(
                    RECIPES[f"viper-then-virtual-kitti-{recipe}"].config, model={"weights": START}
                )
                for variant, recipe in (("base", "baseline"), ("semantic-v1", "semantic-v1"))
            },
            base="base",
            seeds=_ORIGINAL_SEEDS,
            start=Study(
                name="origin-sequential-start",
                about="the first stage of origin-sequential: base on VIPER",
                variants={"viper-base": RECIPES["viper-baseline"].config},
                base="viper-base",
                seeds=_ORIGINAL_SEEDS,
            ),
        ),
    )
}
"""All built-in studies by name."""
