"""The rule that a fast path replaces only the equations for which it was written."""

import ast
import hashlib
import inspect
import textwrap
from collections.abc import Callable
from functools import cache
from typing import Any, TypeVar

import torch

from semraft.ops.kernels.switch import needs_plain
from semraft.system.notices import inform

Equations = TypeVar("Equations", bound=Callable[..., Any])

DIGESTS = {
    "ConvGRU._equations": "c48ee0100f92",
    "MotionEncoder._equations": "fb37df02a6d3",
    "upsample_convex": "aebdfba195dd",
    "ResidualBlock._equations": "9ffa1772b4b1",
    "BottleneckBlock._equations": "878c29455efa",
    "Encoder._equations": "c5057e9ef9b6",
    "ConvNeXtBlock._equations": "f4b0b34620f4",
    "all_pairs": "545b45690313",
    "pyramid": "d546efd8ce1d",
    "pool_pyramid": "9eb70072caa0",
    "lookup": "ca4e46736567",
}
"""The `digest_statements` of what the fast paths compute. Change a digest only with its fast path."""


def has_fast_path(equations: Equations) -> Equations:
    """Allow a fast path to replace a function, unless its statements were edited. It is not wrapped."""
    try:
        is_known = digest_statements(equations) == DIGESTS.get(equations.__qualname__)
    except OSError:  # A bundled application has no source to edit.
        is_known = True
    # A flag would pass to a user's wrapper, because `functools.wraps` copies the attributes.
    equations.__dict__["unedited"] = equations if is_known else None
    return equations


def digest_statements(function: Callable[..., Any]) -> str:
    """Hash the text of a function's statements, without its docstring and the comments between them."""
    source = f"if True:\n{textwrap.indent(inspect.getsource(function), ' ')}"  # A method is indented.
    definition = next(node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FunctionDef))
    statements = definition.body[1:] if ast.get_docstring(definition) else definition.body
    texts = [ast.get_source_segment(source, statement) for statement in statements]
    return hashlib.sha256(repr(texts).encode()).hexdigest()[:12]


def is_edited(equations: Callable[..., Any]) -> bool:
    """Return whether a function was edited, overridden or replaced, and report that once."""
    if getattr(equations, "unedited", None) is equations:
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
