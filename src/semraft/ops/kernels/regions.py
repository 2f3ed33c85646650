"""Regions: the parts of a training step that `torch.compile` turns into fused kernels.

An encoder, an iteration, an upsampling and each loss are regions. All iterations share their compiled code,
so compiling takes a fraction of the time for a whole network. The correlation lookup stays between the
regions, because its calls share one gradient.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any

import torch

OPTIONS: dict[str, Any] = {"emulate_precision_casts": True}
"""Without this option, a fused kernel skips the roundings on which `in_parts` and `half-softmax` rely."""
MAX_VARIANTS = 64
"""The number of graphs that torch may keep. All regions count together, because they share `_call`."""

_compiled_call: ContextVar[Callable[..., Any] | None] = ContextVar("compiled_call", default=None)


def region[**P, Result](function: Callable[P, Result]) -> Callable[P, Result]:
    """Return a function in its compiled form inside `compiling_regions`, and unchanged anywhere else."""
    call = None if torch.compiler.is_compiling() else _compiled_call.get()
    return function if call is None else partial(call, function)


def is_compiled() -> bool:
    """Return whether the present operations are compiled, or prepare the inputs of compiled regions."""
    if torch.compiler.is_compiling():
        return not torch.compiler.is_exporting()
    return _compiled_call.get() is not None


def compile_regions() -> Callable[..., Any]:
    """Create the argument of `compiling_regions`. Each region is compiled when it is first called."""
    torch.compiler.reset()  # torch would not notice that the layers of an earlier run had other hooks.
    compile_function: Callable[..., Callable[..., Any]] = torch.compile  # Its overloads lack the limit.
    return compile_function(_call, dynamic=False, options=OPTIONS, recompile_limit=MAX_VARIANTS)


@contextmanager
def compiling_regions(compiled_call: Callable[..., Any]) -> Iterator[None]:
    """Run the compiled regions inside a `with` block."""
    token = _compiled_call.set(compiled_call)
    try:
        with repeatable_backward():
            yield
    finally:
        _compiled_call.reset(token)


def repeatable_backward() -> AbstractContextManager[None]:
    """Let compiled code run one backward pass for each loss. By default, the first one frees its inputs."""
    from torch._functorch import config  # It imports the compiler.

    context: AbstractContextManager[None] = config.patch(donated_buffer=False)
    return context


def _call(function: Callable[..., Any], /, *arguments: Any, **options: Any) -> Any:
    return function(*arguments, **options)
