"""Unpickling of dataclasses that an earlier release pickled with fewer fields.

A frozen dataclass with slots is pickled as a list of values without names, so a new field must be the last
one. Every new field needs a default.
"""

from dataclasses import MISSING, fields, is_dataclass
from types import ModuleType
from typing import Any

from semraft.compat.table import INSERTED_FIELDS


def accept_old_pickles(module: ModuleType) -> None:
    """Make the dataclasses that a module defines fill in the fields that a pickle lacks."""
    for value in vars(module).values():
        if isinstance(value, type) and value.__module__ == module.__name__ and is_dataclass(value):
            # mypy knows no `__setstate__` on a dataclass.
            value.__setstate__ = _restore  # type: ignore[attr-defined]


def _restore(record: Any, state: Any) -> None:
    """Set the pickled fields of a dataclass, and give the others their defaults."""
    values = _values_by_name(type(record), state)
    for field in fields(record):
        if field.name in values:
            continue
        if field.default is not MISSING:
            values[field.name] = field.default
        elif field.default_factory is not MISSING:
            values[field.name] = field.default_factory()
    for name, value in values.items():
        object.__setattr__(record, name, value)


def _values_by_name(kind: type, state: Any) -> dict[str, Any]:
    """Convert a pickled state: a dict, a pair of dicts for `__dict__` and the slots, or a list of values."""
    if isinstance(state, dict):
        return dict(state)
    if isinstance(state, tuple):
        attributes, slots = state
        return {**(attributes or {}), **slots}
    if len(state) > len(fields(kind)):
        raise ValueError(f"this {kind.__name__} was pickled by a later release: update semraft")
    # The fields of a user's subclass follow the fields that its base class had in that release.
    base = next(base for base in kind.__mro__ if vars(base).get("__setstate__") is _restore)
    of_subclass = [field.name for field in fields(kind)[len(fields(base)) :]]
    count = len(state) - len(of_subclass)
    absent = INSERTED_FIELDS.get((base.__name__, count), ())
    of_base = [field.name for field in fields(base) if field.name not in absent]
    return dict(zip(of_base[:count] + of_subclass, state, strict=True))
