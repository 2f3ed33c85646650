"""Recipes: named run configurations for the original study, RAFT's stages, synthetic data and user data.

A recipe is a complete `RunConfig`. A run's config.json records it together with any command-line overrides.
"""

from dataclasses import dataclass, replace

from semraft.config import (
    AugmentConfig,
    DataConfig,
    LossConfig,
    ModelConfig,
    OptimConfig,
    RunConfig,
    TermConfig,
    WorldConfig,
    changed,
    head_recipes,
    pretraining,
    with_terms,
)
from semraft.config.raft_stages import CHAIRS, KITTI, SINTEL, THINGS
from semraft.storage.pickles import accepts_old_pickles


@accepts_old_pickles
@dataclass(frozen=True, slots=True)
class Recipe:
    """A complete configuration with a one-line description."""

    about: str
    config: RunConfig
    experiment: bool = False
    """Whether `semraft recipes` lists it under "Experiments". Other recipes are grouped by their data."""
    fine_tunes: bool = False
    """Whether the recipe expects trained weights. A random start must then be asked for."""


ORIGINAL_V1 = "semantic-v1:1,normalize=valid"
"""The semantic smoothness loss with the original study's ratio to the flow loss."""
OBJECT_WEIGHT = "class-weight:0.2"
"""The recommended extra weight on people and vehicles (docs/findings.md)."""
V1 = TermConfig(name="semantic-v1", weight=0.5)
"""The semantic smoothness loss of the original study, at about half of its original strength. That study used
the same weight, but averaged its flow loss over the two components."""
MATCHING = TermConfig(name="matching", weight=0.5)
"""A loss that speeds up short runs from scratch: the EPE after 250 steps is 2.41 px with it and 2.82 px
without it (one seed)."""
CENSUS_AUGMENT = {"eraser_probability": 0.0, "asymmetric_probability": 0.0, "vertical_flip_probability": 0.0}
"""Erased boxes would be wrong targets for the census loss, and real drives are never upside down."""

STUDY = RunConfig(
    # 100 VIPER pairs, the original study's minimum, and all of KITTI take 1.7 % of the time. 200 take 2.8 %.
    data=DataConfig(crop=(288, 960), validation=("viper", "kitti"), validation_pairs=100),
    loss=LossConfig(gamma=0.85),
    optim=OptimConfig(steps=100_000, batch=6, learning_rate=1e-4, weight_decay=1e-5),
)
"""The training protocol of the original study, as it was used in the runs that diverged."""

WORLD = RunConfig(
    data=DataConfig(
        train="world",
        validation=("world",),
        crop=(96, 192),
        augment=AugmentConfig(min_log2_scale=-0.2, max_log2_scale=0.4, eraser_size_px=(10, 30)),
        world=WorldConfig(size=(128, 256), scenes=320),
    ),
    model=ModelConfig(arch="tiny", recompute="nothing"),
    loss=LossConfig(terms=(MATCHING,)),
    optim=OptimConfig(steps=500, batch=4, learning_rate=2.5e-3),
    num_updates=4,
    validation_updates=6,
    log_every=25,
    validate_every=500,
    checkpoint_every=50,
    saved_pairs=32,  # The pairs are small, and the report shows the largest gains and losses.
)
"""The tiny network on the procedural driving world, which trains in minutes on a laptop."""


def along_the_flow(signed_distance: float, census: float, options: str) -> tuple[str, str]:
    """Return the signed-distance and census terms with these gradient-norm ratios and shared options.

    Together they require that a pixel and its match are equally deep inside their class and look alike.
    """
    return f"signed-distance:share={signed_distance},{options}", f"census:share={census},{options}"


def with_original_bugs(config: RunConfig) -> tuple[RunConfig, RunConfig]:
    """Return a run without and with V1, with the resizing, masks and means of the original study's code."""
    base = changed(config, altered=(*config.altered, "as-zero"), loss={"gamma": 0.85, "normalize": "all"})
    v1 = with_terms(base, "semantic-v1:1")
    return base, changed(v1, altered=(*base.altered, "v1-mean-all", "v1-broadcast-mask"))


def _study_recipes() -> dict[str, Recipe]:
    recipes: dict[str, Recipe] = {}
    for name, train, description in (
        ("viper", "viper", "VIPER, as the original study did"),
        ("virtual-kitti", "virtual-kitti", "Virtual KITTI without Scene02"),
        ("viper+virtual-kitti", "viper:0.5,virtual-kitti:0.5", "VIPER and Virtual KITTI mixed 50:50"),
    ):
        base = changed(STUDY, data={"train": train, "validation": (*name.split("+"), "kitti")})
        overfit = changed(base, data={"train_pairs": 100}, optim={"steps": 5000}, validate_every=1000)
        baseline_text = f"fine-tune raft-things on {description}"
        overfit_text = f"overfit 100 pairs of {name.replace('+', ' and ')} as a check of the setup"
        recipes[f"{name}-baseline"] = Recipe(baseline_text, base, experiment="+" in name)
        recipes[f"{name}-overfit-100"] = Recipe(overfit_text, overfit, experiment=True)
    second_stage = changed(
        STUDY,
        data={"train": "virtual-kitti", "train_split": "all", "validation": ("kitti",)},
        loss={"gamma": 0.8},
        optim={"weight_decay": 1e-4},
    )
    recipes["viper-then-virtual-kitti-baseline"] = Recipe(
        "the original study's second stage: 100,000 steps on all five scenes of Virtual KITTI; needs a "
        "checkpoint of viper-baseline as --weights",
        second_stage,
        experiment=True,
    )
    return recipes


def _head_recipes() -> dict[str, Recipe]:
    """Build the recipes with V1 at its original strength, the U-Net decoder and masks from the true flow."""
    viper = changed(STUDY, data={"train": "viper"})
    about = "viper-baseline with the semantic loss V1 at its original strength"
    recipes = {"viper-v1": Recipe(about, with_terms(viper, ORIGINAL_V1))}
    about = "viper-baseline with more weight on people and vehicles"
    recipes["viper-objects"] = Recipe(about, with_terms(viper, OBJECT_WEIGHT))
    about = "viper-baseline with 6 instead of 12 iterations in training"
    recipes["viper-6-iterations"] = Recipe(about, changed(viper, num_updates=6))
    described = head_recipes.on_viper(viper) | head_recipes.ON_LABELS
    return recipes | {name: Recipe(*entry) for name, entry in described.items()}


def _files_recipes() -> dict[str, Recipe]:
    """Build the recipes for short fine-tuning runs on the user's files, with the most effective loss terms.

    Few datasets have occlusion maps, so the terms use the forward-backward check on the predicted flow.
    """
    base = changed(
        STUDY,
        data={"train": "files", "validation": ("files",), "validation_pairs": 200},
        loss=LossConfig(),
        optim={"steps": 2000, "batch": 4},
        log_every=50,
        validate_every=500,
        checkpoint_every=250,
    )
    terms = along_the_flow(0.4, 0.2, "where=things,mask=forward-backward,ramp=200")
    description = "fine-tune the included weights on your own files; needs --data.root"
    return {
        "files-base": Recipe(description, base),
        "files-semantic": Recipe(
            "files-base with signed-distance and census losses on objects",
            with_terms(base, *terms),
        ),
        **_unsupervised_recipes(base),
        "files-adapt": Recipe(
            "the training of `semraft adapt`, on the targets that it makes", _adapting(base)
        ),
    }


ADAPT_LABELS = "signed-distance:2,where=things,mask=none"
"""The term that `semraft adapt` adds if it is given objects."""


def retaining_start(config: RunConfig, steps: int) -> RunConfig:
    """Set the number of steps, with a moving average that still holds 30 % of the initial weights at the end.

    A few drives teach motions that other scenes lack, and the initial weights undo most of that bias.
    """
    return changed(config, optim={"steps": steps, "ema": round(0.3 ** (1 / steps), 6)}, validate_every=steps)


def _adapting(base: RunConfig) -> RunConfig:
    """Configure the training of `semraft adapt` for a CPU. The synthetic scenes reveal a loss of accuracy."""
    config = changed(
        base,
        data={
            "crop": (192, 576),
            "validation": ("files", "world"),
            "validation_pairs": 12,
            "small_frames": "enlarge",
            "augment": {"vertical_flip_probability": 0.0},
            "world": {"size": (160, 320), "photographs": True},
        },
        model={"arch": "small", "weights": "raft-small", "recompute": "nothing"},
        optim={"batch": 1, "learning_rate": 1.5e-4},
        num_updates=8,
        validation_updates=12,
        checkpoint_every=50,
    )
    return retaining_start(config, 400)


def _unsupervised_recipes(base: RunConfig) -> dict[str, Recipe]:
    """Return the recipes that fine-tune the included weights on frames without ground-truth flow.

    The terms have fixed weights, because a gradient-norm ratio needs a supervised loss to compare with. The
    learning rate is low and the weights are averaged, so that the network keeps what it has already learned.
    """
    unsupervised = changed(
        base,
        data={"truth_frac": 0.0, "augment": CENSUS_AUGMENT},
        model={"arch": "small", "weights": "small"},
        optim={"steps": 1000, "batch": 2, "learning_rate": 2e-5, "ema": 0.99},
        num_updates=8,
        validation_updates=12,
        validate_every=250,
    )
    visible = "where=unsupervised,mask=forward-backward"
    # With these weights, the gradient of the signed distance is about half as large as the census gradient.
    census, signed_distance = f"census:1,{visible}", f"signed-distance:2,{visible}"
    return {
        "files-frames": Recipe(
            "fine-tune the included weights on your frames, without ground-truth flow",
            with_terms(unsupervised, census),
        ),
        "files-unsupervised": Recipe(
            "files-frames with a signed-distance loss on your labels",
            with_terms(unsupervised, census, signed_distance),
        ),
    }


def assign_recipe_names(recipes: dict[str, Recipe]) -> dict[str, Recipe]:
    """Return the recipes with each one's name stored in the `recipe` field of its configuration."""
    return {
        name: replace(recipe, config=replace(recipe.config, recipe=name)) for name, recipe in recipes.items()
    }


RECIPES = assign_recipe_names(
    {
        "world-base": Recipe("train a tiny RAFT from scratch; takes a few minutes on two cores", WORLD),
        "world-semantic-v1": Recipe(
            "world-base with V1 at half its original strength", changed(WORLD, loss={"terms": (MATCHING, V1)})
        ),
        "world-long": Recipe(
            "world-base for 4000 steps, which beats OpenCV's DIS in EPE",
            changed(
                WORLD,
                data={"world": {"scenes": 2000}},
                optim={"steps": 4000, "learning_rate": 2e-3},
                log_every=100,
                validate_every=1000,
                checkpoint_every=250,
            ),
        ),
        "chairs": Recipe("RAFT's first stage: FlyingChairs from scratch", CHAIRS),
        "things": Recipe(
            "RAFT's second stage: FlyingThings3D; needs --weights of chairs",
            THINGS,
            fine_tunes=True,
        ),
        "sintel": Recipe(
            "RAFT's third stage: fine-tune raft-things on a mixture with Sintel",
            SINTEL,
            fine_tunes=True,
        ),
        "kitti": Recipe("RAFT's last stage: fine-tune raft-large on KITTI 2015", KITTI, fine_tunes=True),
        **{
            name: replace(recipe, fine_tunes=True)
            for name, recipe in (_study_recipes() | _head_recipes() | _files_recipes()).items()
        },
        **{
            name: Recipe(pretraining.about(config), config, fine_tunes=stage > 0)
            for chain in pretraining.CHAINS.values()
            for stage, (name, config) in enumerate(chain.items())
        },
    }
)

RECIPE_WEIGHTS = {
    name: recipe.config.model.weights or "raft-things"
    for name, recipe in (_study_recipes() | _head_recipes()).items()
    if name != "viper-then-virtual-kitti-baseline"
} | {"sintel": "raft-things", "kitti": "raft-large", "files-base": "small", "files-semantic": "small"}
"""The weights that a fine-tuning recipe starts from if the user names none. They are not part of its
configuration, which can therefore be combined with any architecture."""
