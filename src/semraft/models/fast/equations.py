"""The rule that a fast path replaces only the equations for which it was written."""

import ast
import hashlib
import inspect
import textwrap
from collections.abc import Callable
from functools import cache
from typing import Any

import torch
from torch import nn

from semraft.ops.kernels.plain_layers import has_global_hooks, has_hooks, list_hooks
from semraft.ops.kernels.switch import ignores_observers, needs_plain
from semraft.system.notices import inform

DIGESTS = {
    "ConvGRU.forward": "c48ee0100f92",
    "MotionEncoder.forward": "fb37df02a6d3",
    "UpdateBlock.forward": "3c11d5a70b02",
    "MaskHead.forward": "d490aa1d3f37",
    "upsample_convex": "7c36e6ddd6cd",
    "ResidualBlock.forward": "9ffa1772b4b1",
    "BottleneckBlock.forward": "878c29455efa",
    "Encoder.forward": "c5057e9ef9b6",
    "ConvNeXtBlock.forward": "f4b0b34620f4",
    "ConvNeXtUpdate.forward": "ffcd6f7efb0d",
    "all_pairs": "545b45690313",
    "pyramid": "d546efd8ce1d",
    "pool_pyramid": "9eb70072caa0",
    "lookup": "ca4e46736567",
}
"""The `digest_statements` of what the fast paths compute. Change a digest only with its fast path."""

_unedited: list[Callable[..., Any]] = []
"""The functions that have a fast path and are as they were published."""


def has_fast_path[Equations: Callable[..., Any]](equations: Equations) -> Equations:
    """Allow a fast path to replace a function, unless its statements were edited. It is not changed."""
    if is_built_in(equations):
        try:
            is_known = digest_statements(equations) == DIGESTS.get(equations.__qualname__)
        except OSError:  # A bundled application has no source to edit.
            is_known = True
        if is_known:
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


def digest_statements(function: Callable[..., Any]) -> str:
    """Hash the text of a function's statements, without its docstring and the comments between them."""
    source = f"if True:\n{textwrap.indent(inspect.getsource(function), ' ')}"  # A method is indented.
    definition = next(node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FunctionDef))
    statements = definition.body[1:] if ast.get_docstring(definition) else definition.body
    texts = [ast.get_source_segment(source, statement) for statement in statements]
    return hashlib.sha256(repr(texts).encode()).hexdigest()[:12]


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
