"""The rule that a fast path replaces only the equations for which it was written."""

import ast
from collections.abc import Callable
from functools import cache
from typing import Any

import torch

from semraft.ops.kernels.switch import needs_plain
from semraft.storage import own_code
from semraft.storage.code_digests import follow_names, parse_source, split_definitions
from semraft.system.notices import inform

_unedited: list[Callable[..., Any]] = []
"""The functions that have a fast path and are as they were published."""


def has_fast_path[Equations: Callable[..., Any]](equations: Equations) -> Equations:
    """Allow a fast path to replace a function, unless it or a helper in its file was edited."""
    if is_built_in(equations) and not _names_an_edit(equations):
        _unedited.append(equations)
    return equations


def _names_an_edit(equations: Callable[..., Any]) -> bool:
    """Return whether a function, or a definition in its file that it relies on, has been edited."""
    file = f"{equations.__module__.removeprefix('semraft.').replace('.', '/')}.py"
    sources = own_code.read_sources(file)
    if not (edits := own_code.edits_in(sources)):
        return False
    own = split_definitions(sources[file]).get(equations.__qualname__, [])
    nodes = follow_names(own, parse_source(sources[file]).body)
    names = {name.id for node in nodes for name in ast.walk(node) if isinstance(name, ast.Name)}
    return any(f"{file}:{name}" in edits for name in (*names, equations.__qualname__, ""))


def is_built_in(function: object) -> bool:
    """Return whether semraft has defined a function or method. The tests wrap it in a check of its types."""
    # `functools.wraps` would copy `__module__` to a user's wrapper.
    module: str = getattr(function, "__globals__", {}).get("__name__", "")
    if module.startswith("jaxtyping."):
        return is_built_in(getattr(function, "__wrapped__", None))
    return module.startswith("semraft.")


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
