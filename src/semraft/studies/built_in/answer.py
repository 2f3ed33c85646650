"""The studies `answer` and `real`, which test whether labels help a trained network.

`answer` has five regimes, each with a separate base variant. The results are in
benchmarks/results/side-studies.md.
"""

from semraft.config import LossConfig, ModelConfig, OptimConfig, changed, with_terms
from semraft.config.recipes import RECIPES, along_the_flow
from semraft.runs.study_layout import START
from semraft.studies.study import Study

_BASE = changed(
    RECIPES["world-base"].config,
    data={
        "crop": (128, 256),
        "validation": ("world", "kitti"),
        "validation_pairs": 200,
        "world": {"size": (160, 320), "photographs": True, "seed": 21, "scenes": 1000},
    },
    model=ModelConfig(arch="small", weights="small", recompute="nothing"),
    loss=LossConfig(),
    optim=OptimConfig(steps=250, batch=2, learning_rate=4e-4, weight_decay=1e-5, ema=0.98),
    num_updates=12,
    validation_updates=24,
    validate_every=250,
    validate_start=False,  # The study scores the initial weights once for all runs.
    saved_pairs=4,
)
STATIC = changed(_BASE, data={"truth": "static"})
"""Fine-tuning without ground truth on moving objects, which is the setting in which labels help."""
_REGIMES = {
    "dense": _BASE,
    "static": STATIC,
    "longer": changed(STATIC, optim={"steps": 600}, validate_every=600),
    "few": changed(_BASE, data={"train_pairs": 40}),
    "dark": changed(_BASE, data={"no_truth_in": ("dusk", "night", "fog")}),
}
"""The regimes differ in their ground-truth flow: all pixels (`dense`), only static pixels as in KITTI 2012
(`static` for 250 steps, `longer` for 600), only 40 scenes (`few`), or only clear and overcast scenes
(`dark`)."""

_COURSE = "ramp=20,schedule=flow-loss"

RECOMMENDED = along_the_flow(0.4, 0.4, f"where=things,{_COURSE}")
"""The recommended loss terms for data with labels but without ground-truth flow on moving objects."""
_THINGS = along_the_flow(0.2, 0.2, f"where=things,{_COURSE}")
_PICTURES = (f"census:share=0.4,where=unsupervised,{_COURSE}",)
_V1 = {"v1": ("semantic-v1:0.5",), "v1-share": (f"semantic-v1:share=0.05,{_COURSE}",)}
_PLANES = ("motion-model:0.25,where=static", "boundary-weight:0.02,where=things")
_VARIANTS = {
    "dense": {**_V1, "planes": _PLANES},
    "static": {
        "things": _THINGS,
        "things-twice": RECOMMENDED,
        "pictures": _PICTURES,
        "pictures-twice": (f"census:share=0.8,where=unsupervised,{_COURSE}",),
        **_V1,
    },
    "longer": {"things": RECOMMENDED, "pictures": _PICTURES},
    "few": {**_V1, "planes": _PLANES},
    "dark": {
        "labels": along_the_flow(0.2, 0.2, f"where=unsupervised,{_COURSE}"),
        "pictures": _PICTURES,
        **_V1,
    },
}
"""The loss terms of each variant, by regime. `pictures` uses no labels."""

ANSWER = Study(
    name="answer",
    about="fine-tune with semantic losses under four kinds of ground truth; "
    "seven minutes or more per run on one core; the main answer (docs/findings.md) is from the study streets",
    question="Do semantic labels improve a network that has already learned flow?",
    experiment=True,
    variants={
        f"{regime}-{name}": with_terms(base, *terms)
        for regime, base in _REGIMES.items()
        for name, terms in {"base": (), **_VARIANTS[regime]}.items()
    },
    base="static-base",
    seeds=(0, 1, 2, 3, 4),
    may_differ=(
        "loss",
        "data.truth",
        "data.train_pairs",
        "data.no_truth_in",
        "optim.steps",
        "validate_every",
    ),
    against={
        f"{regime}-{name}": f"{regime}-base" for regime, variants in _VARIANTS.items() for name in variants
    },
)

_DECODING = with_terms(changed(_BASE, model={"heads": ("decoder",)}), "segmentation:0.5")
_REAL = changed(
    _DECODING,
    model={"weights": START},
    optim={"steps": 100, "learning_rate": 1e-4, "ema": 0.95},
    validate_every=100,
)
_WITH_KITTI = changed(_REAL, data={"train": "world,kitti", "pictures_only": ("kitti",)})
_ON_KITTI = "share=0.4,where=unsupervised,mask=forward-backward,ramp=10"

REAL = Study(
    name="real",
    about="add unlabeled KITTI frames with a census loss, and with predicted labels; needs --data.root "
    "kitti=FOLDER",
    question="Do real frames without any ground truth improve flow?",
    experiment=True,
    variants={
        "real-base": _REAL,
        "real-pictures": with_terms(_WITH_KITTI, f"census:{_ON_KITTI}"),
        "real-labels": with_terms(
            _WITH_KITTI, f"census:{_ON_KITTI}", f"signed-distance:{_ON_KITTI},labels=decoder"
        ),
    },
    base="real-base",
    seeds=ANSWER.seeds,
    may_differ=("loss", "data.train", "data.pictures_only"),
    start=Study(
        name="real-start",
        about="the included weights with a segmentation decoder trained on synthetic driving scenes",
        variants={"base": changed(_DECODING, optim={"steps": 400}, validate_every=400)},
        base="base",
        seeds=(100,),  # A seed that the study does not use, so that its runs see new batches.
    ),
)
