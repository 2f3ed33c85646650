"""The team of OpenMP threads that a native library works with."""

import ctypes
import os
from collections.abc import Callable
from contextlib import suppress
from functools import cache

from semraft import system

_Task = ctypes.CFUNCTYPE(None, ctypes.py_object)
_call = _Task(lambda work: work())
_IMPORTING_PROCESS = os.getpid()

_GATE = """
%Job = type {i32 ()*, i32, void (i8*)*, i8*}

define void @gate(%Job* %address) {
  %job = load %Job, %Job* %address
  %thread_number = extractvalue %Job %job, 0
  %workers = extractvalue %Job %job, 1
  %number = call i32 %thread_number()
  %has_work = icmp slt i32 %number, %workers
  br i1 %has_work, label %enter, label %leave
enter:
  %task = extractvalue %Job %job, 2
  %work = extractvalue %Job %job, 3
  call void %task(i8* %work)
  ret void
leave:
  ret void
}
"""
"""LLVM's code for `if job.thread_number() < job.workers: job.task(job.work)`, which every thread runs.

To make that decision in Python, each thread would have to build a thread state and wait for the GIL.
"""


class _Job(ctypes.Structure):
    _fields_ = (
        ("thread_number", ctypes.c_void_p),
        ("workers", ctypes.c_int32),
        ("task", _Task),
        ("work", ctypes.py_object),
    )


class _Team:
    """The functions of an OpenMP library with GNU's interface, and the compiled gate."""

    def __init__(self, openmp: ctypes.CDLL) -> None:
        from llvmlite import binding as llvm  # type: ignore[import-untyped]

        self.start = openmp.GOMP_parallel_start
        self.start.argtypes = ctypes.c_void_p, ctypes.POINTER(_Job), ctypes.c_uint
        self.end = openmp.GOMP_parallel_end
        self.thread_number = ctypes.cast(openmp.omp_get_thread_num, ctypes.c_void_p).value
        llvm.initialize_native_target()
        llvm.initialize_native_asmprinter()
        machine = llvm.Target.from_triple(llvm.get_process_triple()).create_target_machine(jit=True)
        self._engine = llvm.create_mcjit_compiler(llvm.parse_assembly(_GATE), machine)  # It owns the code.
        self._engine.finalize_object()
        self.gate = self._engine.get_function_address("gate")


def has_team(library: str) -> bool:
    """Return whether `run_on_team` works for a loaded library. A forked process has lost the team."""
    return os.getpid() == _IMPORTING_PROCESS and _find_team(library) is not None


def run_on_team(library: str, threads: int, function: Callable[[], None], workers: int | None = None) -> None:
    """Call a function on a team of up to this many threads, and raise their first error.

    Args:
        workers: The number of threads that call the function, including the caller. Default: all.
    """
    team = _find_team(library)
    assert team is not None
    errors: list[BaseException] = []

    def work() -> None:
        try:
            function()
        except BaseException as error:  # ctypes would only print it.
            errors.append(error)

    job = _Job(team.thread_number, workers or threads, _call, work)
    # Unlike GOMP_parallel, this pair leaves the caller in Python, where an interrupt cannot be lost.
    try:
        team.start(team.gate, job, threads)
        function()
    finally:
        team.end()
    if errors:
        raise errors[0]


@cache
def _find_team(library: str) -> _Team | None:
    """Search for OpenMP as the loader does: in the global scope, and then in a library's dependencies."""
    for scope in (None, library) if system.IS_LINUX else ():
        with suppress(OSError, AttributeError):
            return _Team(ctypes.CDLL(scope))
    return None
