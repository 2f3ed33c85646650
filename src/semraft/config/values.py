"""The conversion of the values that Python callers write to the plain ones that a configuration stores."""

import os
from dataclasses import fields
from typing import Any


def plain_value(value: Any, like: object = None) -> Any:
    """Convert paths, devices, lists and NumPy's values. `like` is any other value of the same field.

    One name stands for a tuple of names, which would otherwise be read letter by letter.
    """
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if type(value).__name__ == "device":  # This package does not import torch.
        return str(value)
    if hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, list | tuple):
        return tuple(map(plain_value, value))
    if isinstance(value, str) and isinstance(like, tuple):
        return (value,) if value else ()
    return value


def store_plain_values(config: Any) -> None:
    """Apply `plain_value` to the fields that semraft has defined in a frozen dataclass."""
    library_class = next(kind for kind in type(config).__mro__ if kind.__module__.startswith("semraft."))
    for field in fields(library_class):
        if (value := getattr(config, field.name)) is not field.default:
            object.__setattr__(config, field.name, plain_value(value, field.default))
