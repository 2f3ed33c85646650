"""Adaptation of a recipe, or of an earlier run, to another network that the options select."""

from collections.abc import Collection
from dataclasses import replace
from operator import attrgetter
from typing import TYPE_CHECKING

from semraft.config import LossConfig, ModelConfig, RunConfig, TermConfig, changed, term_text
from semraft.config.architectures import Architecture, FlowLoss, architecture_of
from semraft.config.recipes import RECIPES
from semraft.plugins.loading import registries
from semraft.plugins.registry import defines_network
from semraft.storage.shipped.public import find_downloadable
from semraft.system.notices import inform, option, warn

if TYPE_CHECKING:
    from semraft.models.plugin_facts import NetworkFacts

ITERATIONS = ("num_updates", "validation_updates")
GRADIENT_SCALES: dict[FlowLoss, float] = {"l1": 1.0, "laplace-mixture": 0.5}
"""The size of each flow loss's gradient where the flow is certain. The mixture averages the two components of
the flow, and `l1` sums them."""


def fit_to_network(
    recipe: RunConfig, config: RunConfig, stated_fields: Collection[str], begun: RunConfig | None = None
) -> RunConfig:
    """Replace the settings of a recipe that do not suit another network, with a notice.

    Args:
        recipe: The configuration before the options.
        config: The configuration after the options.
        stated_fields: The dotted names of the fields that the user chose. They are kept, and so is each loss
            term that the recipe lacks.
        begun: A run that must be continued. Up to release 0.21.0, it may have kept the recipe's settings.
    """
    arch = _arch_of(config.model)
    if arch in ("auto", _arch_of(recipe.model)):
        return config
    of_recipe = () if "loss.terms" in stated_fields else recipe.loss.terms
    facts = _inspect(arch)
    if facts and not facts.is_iterative:
        config = _skip_feature_terms(config, of_recipe)
    if begun and _arch_of(begun.model) == arch and _protocol(begun) == _protocol(config):
        return config
    network = _describe(arch)
    before = _describe(_arch_of(recipe.model))
    if recipe.loss.flow == "laplace-mixture":
        before = replace(before, flow_loss="laplace-mixture")
    fitted = config
    if _limits(before) != _limits(network):
        fitted = _limit_iterations(_restore_iterations(config, before, stated_fields), network, stated_fields)
    if before.flow_loss != network.flow_loss and not config.model.has_frozen_flow:
        fitted = replace(fitted, loss=_fit_loss(recipe, fitted, before, network, stated_fields, of_recipe))
    has_iterations = facts is None or facts.has_iterations
    for name in ITERATIONS:
        if name in stated_fields and not has_iterations:
            warn(f"{option(name)} has no effect, because network {arch!r} ignores it")
    if fitted != config and not config.model.has_frozen_flow:
        losses = " + ".join([fitted.loss.flow.replace("auto", "l1"), *map(term_text, fitted.loss.terms)])
        iterations = f"{fitted.num_updates} iterations and " if has_iterations else ""
        inform(f"{network.title} trains with {iterations}the loss {losses}")
    return fitted


def find_own_settings(config: RunConfig) -> set[str]:
    """Name the settings that `fit_to_network` could replace, but that are not those of a built-in recipe."""
    recipe = _named_recipe(config)
    names = (*ITERATIONS, "loss.flow", "loss.gamma", "loss.terms")
    return {name for name in names if attrgetter(name)(config) != attrgetter(name)(recipe)}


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
    """Return the record of a built-in network or of a custom one."""
    facts = _inspect(arch)
    return facts.architecture if facts else architecture_of(arch)


def _inspect(arch: str) -> NetworkFacts | None:
    """Build and describe a custom network, or return None for a built-in one."""
    if not defines_network(arch):
        return None
    from semraft.models.plugin_facts import inspect_network  # Other commands may not need torch.

    return inspect_network(arch)


def _skip_feature_terms(config: RunConfig, of_recipe: tuple[TermConfig, ...]) -> RunConfig:
    others = without_feature_terms(config.loss.terms)
    skipped = [term for term in config.loss.terms if term in of_recipe and term not in others]
    for term in skipped:
        inform(
            f"the recipe's loss term {term.name!r} needs the features of a semraft.IterativeNetwork: "
            f"skipped for {config.model.arch!r}"
        )
    return changed(config, loss={"terms": tuple(term for term in config.loss.terms if term not in skipped)})


def _protocol(config: RunConfig) -> tuple[object, ...]:
    return config.num_updates, config.validation_updates, config.loss.flow, config.loss.gamma


def _limits(network: Architecture) -> tuple[int, int] | None:
    """Return the iterations of a network's authors in training and in prediction, unless they are RAFT's."""
    is_like_raft = network.flow_loss == "l1" and network.validation_updates >= RunConfig().validation_updates
    return None if is_like_raft else (network.num_updates, network.validation_updates)


def _limit_iterations(config: RunConfig, network: Architecture, stated_fields: Collection[str]) -> RunConfig:
    """Train and validate with at most the iterations of a network's authors."""
    if _limits(network) is None:
        return config
    if "num_updates" not in stated_fields:
        config = replace(config, num_updates=min(config.num_updates, network.num_updates))
    if "validation_updates" in stated_fields:
        return config
    if network.flow_loss == "laplace-mixture":
        return replace(config, validation_updates=config.num_updates)
    most = max(config.num_updates, network.validation_updates)
    return replace(config, validation_updates=min(config.validation_updates, most))


def _restore_iterations(config: RunConfig, before: Architecture, stated_fields: Collection[str]) -> RunConfig:
    """Undo `_limit_iterations` for the network `before`. Numbers that the user chose for it are kept."""
    original = _named_recipe(config)
    limited = _limit_iterations(original, before, ())
    for name in ITERATIONS:
        if name not in stated_fields and getattr(config, name) == getattr(limited, name):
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
    of_recipe: tuple[TermConfig, ...],
) -> LossConfig:
    """Use a network's flow loss and gamma, and keep the strength of the recipe's terms beside that loss."""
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
    factor = GRADIENT_SCALES[new_flow] / GRADIENT_SCALES[old_flow]
    terms = tuple(_scale_term(term, factor) if term in of_recipe else term for term in loss.terms)
    return replace(loss, terms=terms)


def _scale_term(term: TermConfig, factor: float) -> TermConfig:
    """Scale a term's weight, unless its strength is already relative to the flow loss."""
    known = registries()["TERMS"]
    is_relative = term.share is not None or (term.name in known and known[term.name].weights_flow_loss)
    return term if is_relative else replace(term, weight=factor * term.weight)
