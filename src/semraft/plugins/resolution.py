"""The settings of a run that follow from the user's options, in a command, a program or a study's file."""

from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from semraft.config import ModelConfig, RunConfig, changed
from semraft.config.changes import SEED_PLACEHOLDER, with_seed
from semraft.config.run_span import require_start_step
from semraft.plugins.initial_weights import is_random_start, with_recipe_weights
from semraft.plugins.other_networks import fit_to_network, reset_batch_norm
from semraft.plugins.own_weights import select_own_weights
from semraft.storage.paths import expand_home
from semraft.storage.shipped import hugging_face, public, shipped_names
from semraft.system.notices import option


def resolve_config(
    base: RunConfig,
    config: RunConfig,
    stated_fields: Collection[str],
    is_stored: bool,
    began_at_random: bool = False,
    begun: RunConfig | None = None,
) -> RunConfig:
    """Resolve the architecture, a plugin's or the recipe's weights, batch norm and the loss, in this order.

    Weights with `{seed}` are read for the seed of `config`, and keep their placeholder for the other seeds.

    Args:
        base: The configuration before the options.
        config: The configuration after the options.
        stated_fields: The dotted names of the fields that the user stated. They are kept, even if they equal
            the values of `base`.
        is_stored: Whether `base` was read from a file, such as the config.json of a run.
        began_at_random: Whether the request continues a run or a study that began from random weights.
        begun: The configuration of a run that the request continues, or of one in its study.
    """
    base, config = map(_with_expanded_paths, (base, config))
    pattern = config.model.weights
    base, config = (with_seed(each, config.seed) for each in (base, config))
    is_random = is_random_start(config)
    if is_random:
        config = changed(config, model={"weights": ""})
    has_arch = "model.arch" in stated_fields and config.model.arch != "auto"
    has_other_weights = config.model.weights not in ("", base.model.weights)
    if has_other_weights and not has_arch:
        # The recipe's architecture applies to random weights. Given weights determine the architecture.
        config = changed(config, model={"arch": "auto"})
    config = select_own_weights(base, config, stated_fields, is_stored)
    if is_random and config.model.has_plugin_weights:
        raise ValueError(
            f"the plugin loads trained weights into {config.model.arch!r}: omit {option('model.weights')}, "
            "or let the plugin build a random network"
        )
    if not (is_random or is_stored or began_at_random):
        config = with_recipe_weights(config, stated_fields)
    if has_other_weights and _must_be_read(config.model):
        from semraft.models.weights import resolve_arch  # Printing a configuration may not need torch.

        config = replace(config, model=resolve_arch(config.model))
    if is_stored:
        config = reset_batch_norm(base, config, stated_fields)
    require_start_step(config)
    config = fit_to_network(base, config, stated_fields, begun)
    return changed(config, model={"weights": pattern}) if SEED_PLACEHOLDER in pattern else config


def _with_expanded_paths(config: RunConfig) -> RunConfig:
    """Expand the paths of the network. Those of the data are stored as written, and expanded when read."""
    paths = {"weights": expand_home(config.model.weights), "backbone": expand_home(config.model.backbone)}
    return changed(config, model=paths)


def _must_be_read(model: ModelConfig) -> bool:
    """Return whether only the weights tell their architecture. Public weights are downloaded later."""
    weights = model.weights
    is_unknown = hugging_face.is_repository(weights) and not public.find_downloadable(weights)
    return model.has_plugin_weights or weights in shipped_names() or Path(weights).exists() or is_unknown
