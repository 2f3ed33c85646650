"""The choice of a plugin's pretrained network as the initial weights of a run."""

from collections.abc import Collection
from dataclasses import replace

from semraft.config import ModelConfig, RunConfig
from semraft.config.run import PLUGIN_WEIGHTS
from semraft.plugins.registry import defines_network
from semraft.storage.shipped import shipped_names
from semraft.storage.shipped.public import find_downloadable
from semraft.system.notices import inform, option


def select_own_weights(
    recipe: RunConfig, config: RunConfig, stated_fields: Collection[str] = (), is_stored: bool = False
) -> RunConfig:
    """Ask a plugin's network whether it is pretrained, and record the answer in `model.weights`.

    Everything that differs between fine-tuning and training from scratch reads that field. It is stored with
    the run, so a resumed run and a report get the same answer without building the network.

    Args:
        recipe: The configuration before the options.
        config: The configuration after the options.
        stated_fields: The dotted names of the fields that the user stated.
        is_stored: Whether `recipe` was read from a file. It is repeated as it is unless the options select
            another network.

    Raises:
        ValueError: The weights name a plugin's network that is not pretrained, or not the requested one.
    """
    before = recipe.model
    model = config.model
    if is_stored and (model.arch, model.weights) == (before.arch, before.weights):
        return config
    inherits_weights = model.weights == before.weights and "model.weights" not in stated_fields
    if model.arch != before.arch and inherits_weights and _ignores_recipe_weights(model):
        model = replace(model, weights="")
        inform(f"the weights {before.weights} belong to another network: {model.arch} starts from its own")
    if defines_network(model.weights):
        model = _with_named_network(model)
    elif defines_network(model.arch) and not model.weights and _is_pretrained(model.arch):
        model = replace(model, weights=PLUGIN_WEIGHTS + model.arch)
    return replace(config, model=model)


def _ignores_recipe_weights(model: ModelConfig) -> bool:
    """Return whether a newly selected architecture should ignore the weights that the recipe names."""
    if model.has_plugin_weights:
        return model.arch != "auto"
    is_built_in = model.weights in shipped_names() or find_downloadable(model.weights) is not None
    return is_built_in and defines_network(model.arch) and _is_pretrained(model.arch)


def _with_named_network(model: ModelConfig) -> ModelConfig:
    """Read the weights as the name of a plugin's network, unless a file or public weights have that name."""
    from semraft.models.custom_weights import names_plugin_network

    name = model.weights
    if not names_plugin_network(name):
        return model
    if model.arch not in ("auto", name):
        raise ValueError(
            f"{option('model.weights', name)} names a plugin's network, but "
            f"{option('model.arch', model.arch)} names another one: omit one of them"
        )
    if not _is_pretrained(name):
        raise ValueError(
            f"the network {name!r} has random weights: train it with {option('model.arch', name)} "
            f"instead of {option('model.weights', name)}"
        )
    return replace(model, arch=name, weights=PLUGIN_WEIGHTS + name)


def _is_pretrained(arch: str) -> bool:
    from semraft.models.plugin_facts import starts_pretrained  # Commands without a plugin may not need torch.

    return starts_pretrained(arch)
