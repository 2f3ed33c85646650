"""Worker processes that never run the user's script again.

Linux forks its workers. Windows and macOS start new interpreters, in which `multiprocessing` would import the
main script. A script without a `__main__` guard would then start itself, and the functions of a notebook
would not be found. These workers get the user's functions by value instead.
"""

import multiprocessing
import os
import pickle
import sys
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from importlib.machinery import ModuleSpec
from multiprocessing import queues, util
from multiprocessing.context import BaseContext, SpawnContext, SpawnProcess
from typing import Any

from semraft.system import notices
from semraft.system.shared_state import process_lock
from semraft.system.signals import ignore_stop_signals

MAX_SOCKET_FOLDER_BYTES = 64
"""A socket's path may have 103 bytes on macOS and 107 on Linux, and `multiprocessing` adds up to 39."""
SHORT_FOLDERS = ("/tmp", "/var/tmp", "/dev/shm")
_STARTING = process_lock()


def are_forked() -> bool:
    """Return whether workers are forked. On Linux they are by default.

    Python's default, "forkserver", would import torch in each worker, and copy the datasets instead
    of sharing their memory.
    """
    return multiprocessing.get_start_method() in ("fork", "forkserver")


def worker_context() -> BaseContext:
    """Return the context that starts workers. Unless they are forked, pass functions as `PackedFunction`."""
    return _ForkContext() if are_forked() else _Context()


def use_short_socket_folder() -> None:
    """Let a worker hand over shared memory even if TMPDIR is too long for the socket that it needs."""
    temporary = tempfile.gettempdir()
    if sys.platform == "win32" or len(os.fsencode(temporary)) <= MAX_SOCKET_FOLDER_BYTES:
        return
    # multiprocessing has no option for this. It creates its folder once, and removes it at exit.
    multiprocessing.current_process()._config.pop("tempdir", None)  # type: ignore[attr-defined]
    for folder in SHORT_FOLDERS:
        tempfile.tempdir = folder
        with suppress(OSError):
            util.get_temp_dir()
            break
    tempfile.tempdir = temporary


def is_spawned_worker() -> bool:
    """Return whether this process is a worker that was started as a new interpreter."""
    return isinstance(multiprocessing.current_process(), _Process)


class UnpackingFailed(OSError):
    """A worker cannot load a `PackedFunction`, for example because it cannot import one of its modules."""


class SendingFailed(OSError):
    """A worker cannot send its result. The parent receives this error in the place of that result."""


class PackedFunction[Result]:
    """A function with all that it needs from the user's script or notebook. Its first call unpacks it.

    Raises:
        pickle.PicklingError: The function holds something that cannot be sent, such as an open file.
    """

    def __init__(self, function: Callable[..., Result]) -> None:
        import cloudpickle  # type: ignore[import-untyped]

        try:
            self._function: bytes | Callable[..., Result] = cloudpickle.dumps(function)
        except Exception as error:  # The user's classes may raise anything.
            raise pickle.PicklingError(str(error).partition("\n")[0]) from error
        self._is_command_line = notices.is_command_line

    def __call__(self, *arguments: object) -> Result:
        if not isinstance(self._function, bytes):
            return self._function(*arguments)
        notices.is_command_line = self._is_command_line
        try:
            self._function = pickle.loads(self._function)
        except Exception as error:  # Unpickling runs the user's code, which may raise anything.
            raise UnpackingFailed(str(error).partition("\n")[0]) from error
        return self(*arguments)


class _SkippedSpec:
    """A script's `__spec__` that keeps the processes of only the creating thread from importing it."""

    def __init__(self, spec: ModuleSpec | None) -> None:
        self._spec = spec
        self._thread = threading.get_ident()

    def __getattr__(self, attribute: str) -> Any:
        if attribute == "name" and threading.get_ident() == self._thread:
            return "__main__"  # multiprocessing never imports a module of this name.
        return getattr(self._spec, attribute, None)


class _Process(SpawnProcess):
    """A new interpreter that does not import the main script, and leaves stop signals to its parent."""

    def start(self) -> None:
        # multiprocessing has no option for this. It reads the name of the script from `__spec__`.
        script = vars(sys.modules["__main__"])
        with _STARTING:
            spec = script.get("__spec__")
            script["__spec__"] = _SkippedSpec(spec)
            try:
                super().start()
            finally:
                script["__spec__"] = spec

    def __reduce__(self) -> tuple[Any, ...]:
        return _arrive, (), vars(self)


def _arrive() -> _Process:
    """Create a worker's process object. This runs before its state is unpickled, which imports torch."""
    ignore_stop_signals()
    return object.__new__(_Process)


class _ReportingQueue(queues.Queue):  # type: ignore[type-arg]
    """A queue of numbered results. A plain queue drops what it cannot pickle, and its reader waits on."""

    def _on_queue_feeder_error(self, error: Exception, item: tuple[int, object]) -> None:
        number, result = item
        if not isinstance(result, SendingFailed):
            self.put((number, SendingFailed(f"{type(error).__name__}: {error}".partition("\n")[0])))


class _ReportingContext(BaseContext):
    def Queue(self, maxsize: int = 0) -> _ReportingQueue:
        return _ReportingQueue(maxsize, ctx=self)


class _Context(_ReportingContext, SpawnContext):
    Process = _Process


class _ForkContext(_ReportingContext):
    _name = "fork"

    @property
    def Process(self) -> Any:
        return multiprocessing.get_context("fork").Process
