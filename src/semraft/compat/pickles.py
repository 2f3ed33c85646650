"""Unpickling of dataclasses that an earlier release pickled with fewer fields.

A frozen dataclass with slots is pickled as a list of values without names, so a new field must be the last
one. Every new field needs a default.
"""

from dataclasses import is_dataclass
from types import ModuleType

from semraft.storage.pickles import accepts_old_pickles


def accept_old_pickles(module: ModuleType) -> None:
    """Make the dataclasses that a module defines fill in the fields that a pickle lacks."""
    for value in vars(module).values():
        if isinstance(value, type) and value.__module__ == module.__name__ and is_dataclass(value):
            accepts_old_pickles(value)
