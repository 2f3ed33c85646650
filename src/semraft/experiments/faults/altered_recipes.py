"""Recipes for altered training runs, which inject a fault or reproduce the bugs of the original study."""

from dataclasses import replace

from semraft.config import LossConfig, WorldConfig, parse_term
from semraft.config.recipes import MATCHING, RECIPES, V1, WORLD, Recipe, assign_recipe_names
from semraft.experiments.faults.fault_config import FAULTS, FaultConfig


def _fault_recipes() -> dict[str, Recipe]:
    """Build one recipe per fault: a one-minute run on small frames, with the fault injected halfway
    through."""
    sound = replace(
        WORLD,
        data=replace(
            WORLD.data,
            crop=(64, 104),
            truth="static",
            validation_pairs=16,
            world=WorldConfig(size=(96, 160), scenes=80, seed=6),
        ),
        optim=replace(WORLD.optim, steps=200),
        num_updates=3,
        validation_updates=3,
        log_every=20,
        validate_every=40,
        checkpoint_every=20,
    )
    recipes = {}
    for fault, about in FAULTS.items():
        config = sound
        if fault.startswith("v1-"):
            config = replace(sound, loss=replace(sound.loss, terms=(MATCHING, replace(V1, weight=0.1))))
        if fault == "batch-norm":  # Only the large network has batch norm, and its steps are slower.
            model = replace(sound.model, arch="large", batch_norm="freeze")
            optim = replace(sound.optim, steps=60, batch=2, learning_rate=2e-4)
            config = replace(sound, model=model, optim=optim)
        planted = FaultConfig(kind=fault, step=config.optim.steps // 2 + 1).text
        about = f"from the middle of the run, {about}"
        recipes[f"fault-{fault}"] = Recipe(about, replace(config, altered=(planted,)))
    return recipes


def _as_it_was_recipes() -> dict[str, Recipe]:
    """Build the divergence recipes with the bugs that the original code had when its runs got worse."""
    base = RECIPES["world-divergence-base"].config
    base = replace(base, altered=("fixed-draws", "as-zero"), loss=LossConfig(gamma=0.85, normalize="all"))
    v1 = replace(base.loss, terms=(parse_term("semantic-v1:1"),))
    v1_too = replace(base, loss=v1, altered=(*base.altered, "v1-mean-all", "v1-broadcast-mask"))
    what = "with the bugs of the original study's code; --seed has no effect"
    return {
        "world-as-it-was-base": Recipe(f"world-divergence-base {what}", base),
        "world-as-it-was": Recipe(f"world-divergence-v1 {what}", v1_too),
    }


ALTERED_RECIPES = assign_recipe_names({**_as_it_was_recipes(), **_fault_recipes()})
"""All altered recipes by name."""
