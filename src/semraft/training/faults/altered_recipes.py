"""Recipes for altered training runs, which inject a fault."""

from semraft.config import changed, with_terms
from semraft.config.recipes import WORLD, Recipe, assign_recipe_names
from semraft.training.faults.fault_config import FAULTS, FaultConfig


def _fault_recipes() -> dict[str, Recipe]:
    """Build one recipe per fault: a one-minute run on small frames, with the fault injected halfway."""
    world = {"size": (96, 160), "scenes": 80, "seed": 6}
    healthy = changed(
        WORLD,
        data={"crop": (64, 104), "truth": "static", "validation_pairs": 16, "world": world},
        optim={"steps": 200},
        num_updates=3,
        validation_updates=3,
        log_every=20,
        validate_every=40,
        checkpoint_every=20,
    )
    recipes = {}
    for fault, about in FAULTS.items():
        config = with_terms(healthy, "semantic-v1:0.1") if fault.startswith("v1-") else healthy
        if fault == "batch-norm":  # Only the large network has batch norm, and its steps are slower.
            optim = {"steps": 60, "batch": 2, "learning_rate": 2e-4}
            config = changed(healthy, model={"arch": "large", "batch_norm": "freeze"}, optim=optim)
        injected = FaultConfig(kind=fault, step=config.optim.steps // 2 + 1).text
        about = f"from the middle of the run, {about}"
        recipes[f"fault-{fault}"] = Recipe(about, changed(config, altered=(injected,)))
    return recipes


ALTERED_RECIPES = assign_recipe_names(_fault_recipes())
