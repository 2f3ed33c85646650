"""Shared support for the Numba kernels: decorators, dispatch and threading.

The kernels copy arrays element by element. For `a[:] = b`, Numba compiles the formatting of an error message,
which adds three seconds to the first call. They loop over slices rather than from `start` to `stop` inside an
array, where Numba's check for negative indices makes a loop eight times slower.
"""

from collections.abc import Callable
from typing import Any

import numba
import torch
from numba import njit
from numba.core import event
from torch import Tensor

from semraft.ops.kernels.cache_files import open_cache, require_cache
from semraft.ops.kernels.side_tasks import map_side_by_side, split_rows
from semraft.ops.kernels.switch import has_own_memory, needs_plain
from semraft.system.notices import inform

# Numba creates its settings at run time, so mypy cannot see them.
_IS_JIT_DISABLED = numba.config.DISABLE_JIT  # type: ignore[attr-defined]
REORDERED_SUMS = {"reassoc", "contract", "nsz"}
"""Numba `fastmath` flags that allow vectorized sums without assuming that all values are finite."""


def _decorator(cache: bool = False, **options: Any) -> Callable[[Callable[..., Any]], Any]:
    """Return `njit` with these options, and optionally with the cache of `open_cache`."""
    # No kernel is called through a C pointer, and its wrapper would lengthen the compilation.
    options["no_cfunc_wrapper"] = True

    def decorate(func: Callable[..., Any]) -> Any:
        dispatcher: Any = njit(**options)(func)
        if cache and not _IS_JIT_DISABLED:
            dispatcher._cache = open_cache(func)
        return dispatcher

    return decorate


kernel = _decorator(cache=True, nogil=True, fastmath=REORDERED_SUMS, error_model="numpy")
"""Compile a kernel that may reorder sums. NaN keeps its meaning, and division by zero does not raise."""
checked_kernel = _decorator(cache=True, nogil=True, fastmath=REORDERED_SUMS)
"""Like `kernel`, but division by zero raises an error."""
exact_kernel = _decorator(cache=True, nogil=True, error_model="numpy")
"""Like `kernel`, but operations keep their order and rounding."""
inner_kernel = _decorator(cache=True, error_model="numpy", no_cpython_wrapper=True)
"""An `exact_kernel` that compiles faster, because only other kernels may call it."""
exact_checked_kernel = _decorator(cache=True, nogil=True)
finite_kernel = _decorator(cache=True, nogil=True, fastmath=True, error_model="numpy")
"""Like `kernel`, but all values are assumed to be finite, and functions may be approximated."""
inlined = _decorator(cache=True, nogil=True, error_model="numpy", forceinline=True)
"""An `exact_kernel` that is inlined, because a call with many arrays costs as much as several points."""
expanded = _decorator(inline="always")
"""Copy a function into each kernel that calls it, where it is compiled with that kernel's options."""


def in_threads(kernel: Callable[..., None], count: int, *arguments: Any) -> None:
    """Split `range(count)` into equal parts and call `kernel(start, stop, *arguments)` on each in a thread.

    The kernel must release the GIL, and its parts must write to disjoint memory. Numba's parallel loops are
    not used because they abort a process that is forked after they ran, such as a data loader worker.
    """
    map_side_by_side(lambda part: kernel(part.start, part.stop, *arguments), split_rows(count, count))


def has_cpu_kernel(x: Tensor, dtypes: tuple[torch.dtype, ...] = (torch.float32, torch.bool)) -> bool:
    """Return whether the Numba kernels may take this tensor. If not, the caller uses PyTorch operations.

    Float64 tensors always use PyTorch operations, which the tests use as the reference for the kernels.
    torch.export and torch.compile use them too, because their graphs cannot contain Numba kernels.
    """
    if not x.is_cpu or x.dtype not in dtypes:
        return False
    if torch.compiler.is_compiling() or needs_plain() or _IS_JIT_DISABLED:
        return False
    return has_own_memory(x) and x.numel() > 0


class _CompilationNotice(event.Listener):
    """Explains the wait when Numba compiles the first kernel of semraft. A cached kernel sends no event."""

    is_given = False

    def on_start(self, started: event.Event) -> None:
        if not self.is_given and started.data["dispatcher"].py_func.__module__.startswith("semraft."):
            self.is_given = True
            inform("compiling kernels for this processor, which takes up to a minute; later runs reuse them")

    def on_end(self, ended: event.Event) -> None:
        pass


require_cache()
event.register("numba:compile", _CompilationNotice())  # type: ignore[no-untyped-call]
