"""Adaptation of a recipe that was written for RAFT to the network that its options select."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from semraft.config import LossConfig, ModelConfig, RunConfig, changed, term_text
from semraft.config.architectures import Architecture, architecture_of
from semraft.notices import inform, warn
from semraft.plugins.loading import registries
from semraft.plugins.registry import active_plugins
from semraft.shipped.public import find_downloadable

MIXTURE_OVER_L1 = 0.5
"""The gradient of `laplace-mixture` over that of `l1` where the flow is certain. The first averages the two
components of the flow, and the second sums them."""


def fit_to_network(recipe: RunConfig, config: RunConfig, given: Collection[str]) -> RunConfig:
    """Replace the settings of a recipe that do not suit another network, with a notice.

    Args:
        recipe: The configuration before the options.
        config: The configuration after the options.
        given: The dotted names of the fields that the user chose. They are kept.
    """
    arch = _arch_of(config.model)
    if (config.model.weights, config.model.arch) == (recipe.model.weights, recipe.model.arch):
        return config
    if any(config.model.arch in plugin.parts["ARCHITECTURES"] for plugin in active_plugins()):
        if arch == recipe.model.arch:
            return config
        wanted, keeps_feature_terms = _inspect_plugin_network(arch)
        if not keeps_feature_terms and "loss.terms" not in given:
            config = _skip_feature_terms(config)
    else:
        wanted = architecture_of(arch)
    is_suited = wanted.flow_loss in (
        "l1",
        recipe.loss.flow,
        architecture_of(_arch_of(recipe.model)).flow_loss,
    )
    return config if is_suited else _follow_protocol(config, wanted, given)


def _arch_of(model: ModelConfig) -> str:
    """Return the architecture of a configuration, also for public weights that are not downloaded yet."""
    public = find_downloadable(model.weights) if model.arch == "auto" else None
    return public.arch if public else model.arch


def _follow_protocol(config: RunConfig, wanted: Architecture, given: Collection[str]) -> RunConfig:
    """Use an architecture's iterations and loss, and keep the strength of the terms beside that loss."""
    if "num_updates" not in given:
        config = replace(config, num_updates=min(config.num_updates, wanted.num_updates))
    if "validation_updates" not in given:
        config = replace(config, validation_updates=config.num_updates)
    if config.model.has_frozen_flow:
        return config
    loss: dict[str, Any] = {"flow": config.loss.flow}
    if config.loss.flow == "auto":
        # Without ground truth nothing trains the mixture, and `l1` marks the uncertainty as out of date.
        loss["flow"] = wanted.flow_loss if config.data.truth_frac else "l1"
    if "loss.gamma" not in given and config.loss.gamma == LossConfig().gamma:
        loss["gamma"] = wanted.gamma
    if "loss.terms" not in given and loss["flow"] != "l1":
        loss["terms"] = tuple(
            term if term.share is not None else replace(term, weight=MIXTURE_OVER_L1 * term.weight)
            for term in config.loss.terms
        )
    config = changed(config, loss=loss)
    losses = " + ".join([config.loss.flow, *map(term_text, config.loss.terms)])
    inform(f"{wanted.title} trains with {config.num_updates} iterations and the loss {losses}")
    return config


def _inspect_plugin_network(arch: str) -> tuple[Architecture, bool]:
    """Build a plugin's network. Return its protocol, and whether it gets a recipe's terms on the features."""
    import torch  # Commands without a plugin may not need it.

    from semraft.models.custom_weights import build_custom
    from semraft.models.iterative import IterativeNetwork
    from semraft.models.raft import RAFT

    with torch.random.fork_rng(devices=[]):
        network = build_custom(arch)
    # The stored runs of a plugin that returns a RAFT lack these terms, and their commands must resume them.
    keeps_feature_terms = isinstance(network, IterativeNetwork) and not isinstance(network, RAFT)
    return replace(network.architecture, flow_loss=network.flow_loss), keeps_feature_terms


def _skip_feature_terms(config: RunConfig) -> RunConfig:
    """Remove the terms on the features, which a plain module need not return."""
    terms = registries()["TERMS"]
    skipped = [t.name for t in config.loss.terms if t.name in terms and terms[t.name].acts_on == "features"]
    for name in skipped:
        warn(f"the recipe's loss term {name!r} needs RAFT's features: skipped for {config.model.arch!r}")
    return changed(config, loss={"terms": tuple(t for t in config.loss.terms if t.name not in skipped)})
