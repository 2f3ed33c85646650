"""Adaptation of a recipe that was written for RAFT to a custom network."""

from semraft.config import RunConfig, changed
from semraft.notices import warn
from semraft.plugins.loading import registries
from semraft.plugins.registry import active_plugins


def skip_raft_terms(recipe: RunConfig, config: RunConfig) -> RunConfig:
    """Remove a recipe's terms on RAFT's features, with a warning, if options select a custom network.

    Terms that the user chose are kept. They are rejected before the first step if the network returns no
    features.

    Args:
        recipe: The configuration before the options.
        config: The configuration after options that do not set `loss.terms`.
    """
    arch = config.model.arch
    if arch == recipe.model.arch or not any(arch in p.parts["ARCHITECTURES"] for p in active_plugins()):
        return config
    terms = registries()["TERMS"]
    skipped = [t.name for t in config.loss.terms if t.name in terms and terms[t.name].acts_on == "features"]
    for name in skipped:
        warn(f"the recipe's loss term {name!r} needs RAFT's features: skipped for {arch!r}")
    return changed(config, loss={"terms": tuple(t for t in config.loss.terms if t.name not in skipped)})
