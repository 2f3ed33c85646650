"""A process that runs the functions which it reads from a pipe, so that many tasks share its imports.

The process is not forked, which would be unsafe with CUDA and with threads. Unlike the processes of
`multiprocessing`, it does not import the caller's script. When its pipe closes, because it is asked to stop
or its parent was killed, the running function gets a KeyboardInterrupt and the process exits.
"""

import os
import pickle
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from importlib import import_module
from pathlib import Path
from queue import SimpleQueue
from types import FrameType
from typing import IO, Any

from semraft.system.engine.imports import fast_imports
from semraft.system.interrupts import raise_interrupt
from semraft.system.lost_output import tolerating_lost_output
from semraft.system.signals import absorb_repeated_requests, ignore_stop_signals

GRACE_S = 40.0
"""Time that a task gets to save its state. It exceeds the 30 s after which torchrun kills the workers of a
training run, because they would otherwise outlive torchrun."""
_START = (
    # Ctrl-C in a terminal reaches all processes, but only the parent should act on it.
    "import signal; signal.signal(signal.SIGINT, signal.SIG_IGN); "
    "from semraft.system.engine.worker import serve; serve()"
)
_early: list[subprocess.Popen[bytes]] = []
"""The processes of `start_early` that no worker has taken yet."""


class WorkerLost(RuntimeError):
    """The process ended before it had returned a result."""


class Worker:
    """The parent's side of a process. The first call starts it, and so does the first call after its loss."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._is_closed = False
        self._lock = threading.Lock()

    def call[Result](
        self,
        function: Callable[..., Result],
        arguments: Sequence[object],
        environment: Mapping[str, str],
        directory: Path,
    ) -> Result:
        """Do what `call_here` does in the process. A function that raises an exception ends the process.

        Raises:
            WorkerLost: The process has ended, or the worker is closed.
        """
        import cloudpickle  # type: ignore[import-untyped]

        # Unlike pickle, cloudpickle includes the functions of the caller's script or notebook.
        # The outer layer lets the process read the request without importing what it refers to.
        request = pickle.dumps(cloudpickle.dumps((function, arguments, environment, directory)))
        with self._lock:
            if self._is_closed:
                raise WorkerLost("the worker was stopped")
            process = self._process = self._process or _take_process()
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            _send(request, process.stdin)
            result: Result = pickle.load(process.stdout)
        except OSError, ValueError, EOFError, pickle.UnpicklingError:
            self._process = None
            raise WorkerLost(_describe_end(_end(process))) from None
        return result

    def interrupt(self) -> None:
        """Ask the process to save and exit, and refuse further calls."""
        with self._lock:
            self._is_closed = True
            if (process := self._process) is not None:
                _close_input(process)

    def join(self) -> None:
        """Wait for the process after `interrupt`, and kill it if it takes longer than `GRACE_S`."""
        if (process := self._process) is not None:
            _end(process)


@contextmanager
def start_early(count: int, module: str) -> Iterator[None]:
    """Start processes for later workers, which import a module while the caller does its own imports."""
    try:
        _early.extend(_start(module) for _ in range(count))
        yield
    finally:
        keep_early(0)


def keep_early(count: int) -> None:
    """End the processes of `start_early` that exceed a number."""
    while len(_early) > count:
        process = _early.pop()
        process.kill()
        _end(process)


def call_here[Result](
    function: Callable[..., Result],
    arguments: Sequence[object],
    environment: Mapping[str, str],
    directory: Path,
) -> Result:
    """Give this process environment variables and a working directory, and call a function."""
    os.environ.update(environment)
    with suppress(OSError):  # Another machine may lack the directory, which absolute paths do not need.
        os.chdir(directory)
    return function(*arguments)


def _take_process() -> subprocess.Popen[bytes]:
    try:
        return _early.pop()
    except IndexError:
        return _start()


def _start(*modules: str) -> subprocess.Popen[bytes]:
    path = os.pathsep.join(os.path.abspath(folder) for folder in sys.path)
    return subprocess.Popen(
        [sys.executable, "-P", "-c", _START, *modules],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env={**os.environ, "PYTHONPATH": path},
    )


def _send(content: bytes, pipe: IO[bytes]) -> None:
    pipe.write(content)
    pipe.flush()


def _close_input(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin is not None
    with suppress(OSError):  # The process may have ended.
        process.stdin.close()


def _end(process: subprocess.Popen[bytes]) -> int:
    """Close the pipes of a process, wait for it, and return its exit code."""
    _close_input(process)
    try:
        process.wait(GRACE_S)
    except subprocess.TimeoutExpired:
        process.kill()
    assert process.stdout is not None
    process.stdout.close()
    return process.wait()


def _describe_end(code: int) -> str:
    if code >= 0:
        return f"its process ended with the exit code {code}"
    name = signal.Signals(-code).name
    return f"its process was ended by {name}" + (", perhaps for lack of memory" if name == "SIGKILL" else "")


def serve() -> None:
    """Import the modules in `sys.argv`, and answer the calls that arrive on standard input."""
    from tqdm import tqdm

    # tqdm's own lock is a semaphore, which Python would report as leaked after `os._exit`.
    tqdm.set_lock(threading.RLock())
    requests = os.fdopen(os.dup(0), "rb")
    results = os.fdopen(os.dup(1), "wb")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)  # What the user's code prints must not end up among the results.
    calls: SimpleQueue[bytes] = SimpleQueue()
    is_busy = threading.Event()

    def interrupt(number: int, frame: FrameType | None) -> None:
        if not is_busy.is_set():
            os._exit(1)
        absorb_repeated_requests()
        raise_interrupt(frame)

    def read() -> None:
        with suppress(EOFError, pickle.UnpicklingError):
            while True:
                calls.put(pickle.load(requests))
        if is_busy.is_set():
            signal.raise_signal(signal.SIGTERM)
            threading.Event().wait(GRACE_S)
        os._exit(0)

    ignore_stop_signals()  # The parent gets them too. It decides, and then closes the pipe.
    signal.signal(signal.SIGTERM, interrupt)
    threading.Thread(target=read, daemon=True).start()
    with fast_imports():
        for module in sys.argv[1:]:
            import_module(module)
    with suppress(KeyboardInterrupt, BrokenPipeError), tolerating_lost_output():
        while True:
            with fast_imports():
                call: tuple[Any, ...] = pickle.loads(calls.get())
            is_busy.set()
            result = call_here(*call)
            is_busy.clear()
            _send(pickle.dumps(result), results)
    os._exit(1)
