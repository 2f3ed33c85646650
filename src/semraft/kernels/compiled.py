"""Loops compiled by Numba: when they are used, their threads, and a folder for them that can be written.

Numba keeps compiled code beside the sources or in the user's home and fails where neither can be written, as
in a container whose user owns nothing. Then it goes into a folder of the user's own under the system's
temporary one.

Compiled loops copy arrays element by element. For `a[:] = b` Numba compiles the text of an error message,
which takes three seconds of a first call.
"""

import os
import stat
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import Any

import numba
import torch
from numba import njit as njit
from torch import Tensor

REORDERED_SUMS = {"reassoc", "contract", "nsz"}
"""Numba's `fastmath` for vectors of partial sums, without the promise that there is no NaN or infinity."""


def require_cache() -> None:
    """Names a temporary folder in NUMBA_CACHE_DIR, also for processes started later, if Numba finds none."""
    try:
        numba.njit(cache=True)(lambda: None)  # Looks for a folder; compiles at a first call.
    except RuntimeError:
        folder = _own_temporary_folder()
        os.environ["NUMBA_CACHE_DIR"] = str(folder)
        numba.config.reload_config()  # type: ignore[no-untyped-call]
        print(
            f"! neither semraft's folder nor the home can be written: compiled loops go to {folder} and may "
            "have to be compiled again another day; NUMBA_CACHE_DIR names a folder that stays",
            file=sys.stderr,
        )


def require_triton_cache() -> None:
    """Set TRITON_CACHE_DIR to a temporary folder if Triton's default cache cannot be written."""
    if os.environ.get("TRITON_CACHE_DIR"):
        return
    default = Path(os.environ.get("TRITON_HOME") or os.path.expanduser("~"), ".triton", "cache")
    try:
        default.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=default).close()
    except OSError:
        os.environ["TRITON_CACHE_DIR"] = folder = str(_own_temporary_folder() / "triton")
        print(
            f"! {default} cannot be written: GPU kernels are cached in {folder}; set TRITON_CACHE_DIR to "
            "keep them in a permanent folder",
            file=sys.stderr,
        )


def _own_temporary_folder() -> Path:
    """Return a folder that nobody else can write, because compiled code in it is loaded and run."""
    if not hasattr(os, "getuid"):  # Windows
        return Path(tempfile.mkdtemp(prefix="semraft-"))
    folder = Path(tempfile.gettempdir(), f"semraft-{os.getuid()}")
    folder.mkdir(mode=0o700, exist_ok=True)
    found = folder.lstat()
    is_own = stat.S_ISDIR(found.st_mode) and found.st_uid == os.getuid() and not found.st_mode & 0o077
    return folder if is_own else Path(tempfile.mkdtemp(prefix="semraft-"))


def in_threads(kernel: Callable[..., None], count: int, *arguments: Any) -> None:
    """Calls kernel(start, stop, *arguments) on equal parts of 0 ... count, each in a thread of its own.

    For compiled functions that release Python's lock and write to places that no other part writes to. Not
    Numba's own parallel loops: those end a process that was forked after they ran, as loaders are.
    """
    threads = min(torch.get_num_threads(), count)
    if threads < 2:
        kernel(0, count, *arguments)
        return
    ends = [count * part // threads for part in range(threads + 1)]
    parts = [_pool(threads).submit(kernel, start, stop, *arguments) for start, stop in pairwise(ends)]
    for part in parts:
        part.result()


@cache
def _pool(threads: int) -> ThreadPoolExecutor:
    return ThreadPoolExecutor(threads, thread_name_prefix="semraft")


def has_cpu_kernel(x: Tensor, dtypes: tuple[torch.dtype, ...] = (torch.float32, torch.bool)) -> bool:
    """Whether the loops compiled for the CPU take this tensor; else an operation runs as tensor operations.

    Float64 always takes the tensor operations, which makes them the reference of the compiled loops in tests.
    So does export, whose graph has no compiled loops.
    """
    return x.device.type == "cpu" and x.dtype in dtypes and not torch.compiler.is_exporting()


require_cache()
