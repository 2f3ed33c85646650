"""Adaptation of a recipe, or of an earlier run, to another network that the options select."""

from collections.abc import Collection
from dataclasses import replace

from semraft.config import LossConfig, ModelConfig, RunConfig, TermConfig, changed, term_text
from semraft.config.architectures import Architecture, FlowLoss, architecture_of
from semraft.config.recipes import RECIPES
from semraft.plugins.loading import registries
from semraft.plugins.registry import defines_network
from semraft.storage.shipped.public import find_downloadable
from semraft.system.notices import inform

GRADIENT_SCALES: dict[FlowLoss, float] = {"l1": 1.0, "laplace-mixture": 0.5}
"""The size of each flow loss's gradient where the flow is certain. The mixture averages the two components of
the flow, and `l1` sums them."""


def fit_to_network(recipe: RunConfig, config: RunConfig, stated_fields: Collection[str]) -> RunConfig:
    """Replace the settings of a recipe that do not suit another network, with a notice.

    Args:
        recipe: The configuration before the options.
        config: The configuration after the options.
        stated_fields: The dotted names of the fields that the user chose. They are kept.
    """
    arch = _arch_of(config.model)
    if arch in ("auto", _arch_of(recipe.model)):
        return config
    if "loss.terms" not in stated_fields and not _returns_features(arch):
        config = _skip_feature_terms(config)
    network = _describe(arch)
    before = _describe(_arch_of(recipe.model))
    had_mixtures = "laplace-mixture" in (recipe.loss.flow, before.flow_loss)
    has_mixtures = network.flow_loss == "laplace-mixture"
    if has_mixtures == had_mixtures:
        return config
    if has_mixtures:
        config = _limit_iterations(config, network, stated_fields)
    else:
        config = _restore_iterations(config, before, stated_fields)
    if config.model.has_frozen_flow:
        return config
    config = replace(config, loss=_fit_loss(recipe, config, before, network, stated_fields))
    losses = " + ".join([config.loss.flow, *map(term_text, config.loss.terms)])
    inform(f"{network.title} trains with {config.num_updates} iterations and the loss {losses}")
    return config


def reset_batch_norm(stored: RunConfig, config: RunConfig, stated_fields: Collection[str]) -> RunConfig:
    """Let other weights decide about batch norm again, because a run stores the result of `auto`."""
    was_automatic = stored.model.batch_norm == stored.model.automatic_batch_norm
    if (
        was_automatic
        and config.model.weights != stored.model.weights
        and "model.batch_norm" not in stated_fields
    ):
        return changed(config, model={"batch_norm": "auto"})
    return config


def without_feature_terms(terms: tuple[TermConfig, ...]) -> tuple[TermConfig, ...]:
    """Return the loss terms that do not act on the features."""
    known = registries()["TERMS"]
    return tuple(term for term in terms if term.name not in known or known[term.name].acts_on != "features")


def _arch_of(model: ModelConfig) -> str:
    """Return the architecture of a configuration, also for public weights that are not downloaded yet."""
    public = find_downloadable(model.weights) if model.arch == "auto" else None
    return public.arch if public else model.arch


def _describe(arch: str) -> Architecture:
    """Return the record of a built-in network or of an active plugin's."""
    if not defines_network(arch):
        return architecture_of(arch)
    from semraft.models.plugin_facts import inspect_network  # Commands without a plugin may not need torch.

    return inspect_network(arch).architecture


def _returns_features(arch: str) -> bool:
    """Return whether a network's features are known to be in its predictions. A plain module's are not."""
    if not defines_network(arch):
        return True
    from semraft.models.plugin_facts import inspect_network

    return inspect_network(arch).is_iterative


def _skip_feature_terms(config: RunConfig) -> RunConfig:
    kept = without_feature_terms(config.loss.terms)
    for term in config.loss.terms:
        if term not in kept:
            inform(
                f"the recipe's loss term {term.name!r} needs the features of a semraft.IterativeNetwork: "
                f"skipped for {config.model.arch!r}"
            )
    return changed(config, loss={"terms": kept})


def _limit_iterations(config: RunConfig, network: Architecture, stated_fields: Collection[str]) -> RunConfig:
    """Train and validate with at most the iterations of a network's authors."""
    if "num_updates" not in stated_fields:
        config = replace(config, num_updates=min(config.num_updates, network.num_updates))
    if "validation_updates" not in stated_fields:
        config = replace(config, validation_updates=config.num_updates)
    return config


def _restore_iterations(config: RunConfig, before: Architecture, stated_fields: Collection[str]) -> RunConfig:
    """Undo `_limit_iterations` for the network `before`. Numbers that the user chose for it are kept."""
    original = _named_recipe(config)
    limited = min(original.num_updates, before.num_updates)
    for name in ("num_updates", "validation_updates"):
        if name not in stated_fields and getattr(config, name) == limited:
            config = changed(config, **{name: getattr(original, name)})
    return config


def _named_recipe(config: RunConfig) -> RunConfig:
    """Return the built-in recipe that a configuration began as, or else the defaults."""
    return RECIPES[config.recipe].config if config.recipe in RECIPES else RunConfig()


def _fit_loss(
    recipe: RunConfig,
    config: RunConfig,
    before: Architecture,
    network: Architecture,
    stated_fields: Collection[str],
) -> LossConfig:
    """Use a network's flow loss and gamma, and keep the strength of the terms beside that loss."""
    loss = config.loss
    old_flow = before.flow_loss if recipe.loss.flow == "auto" else recipe.loss.flow
    new_flow = loss.flow
    if new_flow == "auto" or (new_flow == "laplace-mixture" and "loss.flow" not in stated_fields):
        # Without ground truth nothing trains the mixture, and `l1` marks the uncertainty as out of date.
        new_flow = network.flow_loss if config.data.truth_frac else "l1"
    loss = replace(loss, flow=new_flow)
    if "loss.gamma" not in stated_fields and loss.gamma == before.gamma:
        gamma = _named_recipe(config).loss.gamma if network.flow_loss == "l1" else network.gamma
        loss = replace(loss, gamma=gamma)
    if "loss.terms" not in stated_fields:
        factor = GRADIENT_SCALES[new_flow] / GRADIENT_SCALES[old_flow]
        loss = replace(loss, terms=tuple(_scale_term(term, factor) for term in loss.terms))
    return loss


def _scale_term(term: TermConfig, factor: float) -> TermConfig:
    """Scale a term's weight, unless its strength is already relative to the flow loss."""
    known = registries()["TERMS"]
    is_relative = term.share is not None or (term.name in known and known[term.name].weights_flow_loss)
    return term if is_relative else replace(term, weight=factor * term.weight)
