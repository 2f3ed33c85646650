"""The rule that a fast path replaces only the equations for which it was written."""

from collections.abc import Callable
from functools import cache
from typing import Any

import torch
from torch import nn

from semraft.ops.kernels.plain_layers import has_global_hooks, has_hooks, list_hooks
from semraft.ops.kernels.switch import ignores_observers, needs_plain
from semraft.storage.code_scope import Scope
from semraft.storage.own_code import IMPORTED_SOURCES, edits_in
from semraft.system.notices import inform

_unedited: list[Callable[..., Any]] = []
"""The functions that have a fast path and are as they were published."""


def has_fast_path[Equations: Callable[..., Any]](equations: Equations) -> Equations:
    """Allow a fast path to replace a function, unless it or the code that it calls was edited."""
    if is_built_in(equations):
        key = f"{equations.__module__.removeprefix('semraft.').replace('.', '/')}.py:{equations.__qualname__}"
        if not Scope((key,)).select(edits_in(IMPORTED_SOURCES.copy())):
            _unedited.append(equations)
    return equations


def is_built_in(function: object) -> bool:
    """Return whether semraft has defined a function or method. The tests wrap it in a check of its types."""
    # `functools.wraps` would copy `__module__` to a user's wrapper.
    module: str = getattr(function, "__globals__", {}).get("__name__", "")
    if module.startswith("jaxtyping."):
        return is_built_in(getattr(function, "__wrapped__", None))
    return module.startswith("semraft.")


def has_user_hooks(layer: nn.Module) -> bool:
    """Return whether a layer has hooks other than semraft's own, which are written for the fast paths too."""
    if not has_hooks(layer):
        return False
    if torch.compiler.is_compiling() or (has_global_hooks() and not ignores_observers()):
        return True
    return not all(is_built_in(getattr(hook, "func", hook)) for hook in list_hooks(layer))


def is_edited(equations: Callable[..., Any]) -> bool:
    """Return whether a function was edited, overridden or replaced, and report that once."""
    if any(equations is known for known in _unedited):
        return False
    if not torch.compiler.is_compiling():
        _report_edit(getattr(equations, "__qualname__", type(equations).__name__))
    return True


def runs_as_written(equations: Callable[..., Any]) -> bool:
    """Return whether a function must be called, because it was edited or only plain operations may run."""
    return needs_plain() or is_edited(equations)


@cache
def _report_edit(name: str) -> None:
    inform(f"{name} was edited, so it runs as it is written, without its fast path")
