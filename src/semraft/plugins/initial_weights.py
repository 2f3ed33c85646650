"""The weights that a recipe starts from if the user names none."""

from collections.abc import Collection

from semraft.config import RunConfig, changed
from semraft.config.architectures import architecture_of
from semraft.config.recipes import RECIPE_WEIGHTS, RECIPES
from semraft.config.run import RANDOM_WEIGHTS
from semraft.plugins.registry import defines_network
from semraft.runs.find import own_weights_file
from semraft.storage.shipped.catalog import NAMED
from semraft.system.notices import option

INCLUDED_ARCH = "small"


def is_random_start(config: RunConfig) -> bool:
    """Return whether a configuration asks for random weights. A file or a network may have the same name."""
    weights = config.model.weights
    return weights == RANDOM_WEIGHTS and not (own_weights_file(weights) or defines_network(weights))


def with_recipe_weights(config: RunConfig, stated_fields: Collection[str]) -> RunConfig:
    """Give a fine-tuning recipe without weights the ones that it is meant for.

    Choosing an architecture that has no published weights, such as a plugin's, asks for a random start.

    Raises:
        ValueError: The recipe has no weights for the architecture.
    """
    recipe = RECIPES.get(config.recipe)
    if config.model.weights or recipe is None or not recipe.fine_tunes:
        return config
    arch = config.model.arch
    is_arch_chosen = "model.arch" in stated_fields or arch != recipe.config.model.arch
    if is_arch_chosen and (defines_network(arch) or not architecture_of(arch).layouts):
        return config
    weights = RECIPE_WEIGHTS.get(config.recipe, "")
    recipe_arch = NAMED[weights].arch if weights in NAMED else INCLUDED_ARCH
    if weights and (arch == recipe_arch or not is_arch_chosen):
        return changed(config, model={"arch": recipe_arch, "weights": weights})
    raise ValueError(
        f"{config.recipe} fine-tunes a trained network, but has no weights for the architecture {arch}: give "
        f"{option('model.weights')} with a run, a file or a name that `semraft weights` lists, or "
        f"{option('model.weights', RANDOM_WEIGHTS)} to train from scratch"
    )
