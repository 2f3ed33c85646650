"""The team of OpenMP threads that a native library works with."""

import ctypes
import os
from collections.abc import Callable
from functools import cache

from semraft import system

_Task = ctypes.CFUNCTYPE(None, ctypes.py_object)
_call = _Task(lambda work: work())
_IMPORTING_PROCESS = os.getpid()


def has_team(library: str) -> bool:
    """Return whether `run_on_team` works for a loaded library. A forked process has lost the team."""
    return os.getpid() == _IMPORTING_PROCESS and _find_openmp(library) is not None


def run_on_team(library: str, threads: int, function: Callable[[], None]) -> None:
    """Call a function in up to this many threads, including the caller's, and raise their first error."""
    openmp = _find_openmp(library)
    assert openmp is not None
    errors: list[BaseException] = []

    def work() -> None:
        try:
            function()
        except BaseException as error:  # ctypes would only print it.
            errors.append(error)

    # Unlike GOMP_parallel, this pair leaves the caller in Python, where an interrupt cannot be lost.
    try:
        openmp.GOMP_parallel_start(_call, work, threads)
        function()
    finally:
        openmp.GOMP_parallel_end()
    if errors:
        raise errors[0]


@cache
def _find_openmp(library: str) -> ctypes.CDLL | None:
    """Return the OpenMP functions that a library is linked to, if they have GNU's interface."""
    if not system.IS_LINUX:
        return None
    try:
        openmp = ctypes.CDLL(library)  # A search for a symbol includes the dependencies.
        openmp.GOMP_parallel_start.argtypes = _Task, ctypes.py_object, ctypes.c_uint
        openmp.GOMP_parallel_end.argtypes = ()
    except (OSError, AttributeError):
        return None
    return openmp
