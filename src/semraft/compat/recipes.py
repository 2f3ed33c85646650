"""The module `semraft.recipes` of the first release, whose `RECIPES` includes the fault injection recipes."""

from semraft.config import recipes
from semraft.config.recipes import Recipe
from semraft.studies.experiments.faults.altered_recipes import ALTERED_RECIPES

__all__ = ["RECIPES", "Recipe"]

RECIPES = recipes.RECIPES | ALTERED_RECIPES
