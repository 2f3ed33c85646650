"""Changed copies of a configuration, which remember the fields that were set."""

import dataclasses
from collections.abc import Collection, Mapping
from typing import Any

from semraft.config.architectures import ARCHITECTURES
from semraft.config.run import RunConfig
from semraft.config.term import parse_term

SEED_PLACEHOLDER = "{seed}"
"""In `model.weights`, this stands for the run's seed."""


def changed[Part](config: Part, **fields: Any) -> Part:
    """Return a copy of a configuration with some fields replaced. A dictionary updates a nested part.

    As with the options of a command, other weights then determine the architecture, the iterations and the
    weights of the recipe's terms, except for the fields that are given here.

    Examples:
        >>> changed(RunConfig(), seed=3, data={"crop": (64, 96), "world": {"seed": 7}}).data.world.seed
        7
    """
    values = {
        name: changed(getattr(config, name), **value) if isinstance(value, dict) else value
        for name, value in fields.items()
    }
    # mypy cannot bound a type variable to all dataclasses.
    result = dataclasses.replace(config, **values)  # type: ignore[type-var]
    return _with_origin(result, config, dotted_names(fields))


def _with_origin[Part](result: Part, source: Part, written: set[str]) -> Part:
    if isinstance(source, RunConfig):
        object.__setattr__(result, "_origin", origin_of(source, written))
    return result


def origin_of(config: RunConfig, later: Collection[str] = ()) -> tuple[RunConfig, set[str]]:
    """Return the configuration that `changed` and `with_terms` began with, and the fields that were set.

    Args:
        later: The fields that are set next. Later weights replace a built-in architecture with their own.
    """
    origin, written = getattr(config, "_origin", (config, set()))
    if "model.weights" in later and config.model.arch in ARCHITECTURES:
        written = written - {"model.arch"}
    return origin, {*written, *later}


def dotted_names(fields: Mapping[str, Any]) -> set[str]:
    """Return the dotted names of the fields that keywords set. A whole `LossConfig` sets all of its own."""
    parts = {
        name: dataclasses.asdict(value)
        for name, value in fields.items()
        if dataclasses.is_dataclass(value) and not isinstance(value, type)
    }
    return set(flat({**fields, **parts}))


def with_terms(config: RunConfig, *terms: str) -> RunConfig:
    """Return a copy of a configuration with more loss terms, given in the syntax of `parse_term`.

    Examples:
        >>> [term.name for term in with_terms(RunConfig(), "census:0.5").loss.terms]
        ['census']
    """
    loss = changed(config.loss, terms=(*config.loss.terms, *map(parse_term, terms)))
    # The other terms stay the recipe's.
    return _with_origin(dataclasses.replace(config, loss=loss), config, set())


def with_seed(config: RunConfig, seed: int) -> RunConfig:
    """Return the configuration of one seed's run, with that seed in place of `{seed}` in its weights."""
    weights = config.model.weights.replace(SEED_PLACEHOLDER, str(seed))
    model = dataclasses.replace(config.model, weights=weights)
    return _with_origin(dataclasses.replace(config, seed=seed, model=model), config, set())


def flat(tree: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    """Flatten nested fields to dotted names: {"optim": {"batch": 6}} becomes {"optim.batch": 6}."""
    leaves: dict[str, Any] = {}
    for name, value in tree.items():
        path = f"{prefix}{name}"
        leaves |= flat(value, f"{path}.") if isinstance(value, Mapping) else {path: value}
    return leaves
