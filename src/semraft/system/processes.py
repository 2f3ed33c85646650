"""Groups of processes that save and stop on request, and that end with the process which started them.

A group consists of a leader, the command that the leader runs, and their descendants. `ProcessGroup` is the
side of the starting process, and `lead_group` is the leader's.
"""

import ctypes
import os
import signal
import subprocess
import sys
import uuid
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, Any

from semraft.system.signals import STOP_EVENT, listen_for_stop

if sys.platform == "win32":
    import psutil

    from semraft.system import windows

PR_SET_PDEATHSIG = 1
"""The prctl option that sets the signal for the death of the parent. The setting survives exec."""
WATCH_S = 0.1
"""The time between two checks of a leader for its parent and for a request to stop."""


class ProcessGroup:
    """A running command that calls `lead_group`. Ctrl-C in the terminal does not reach it.

    Args:
        log: The file for both outputs.
        lock: A file of `locks.take_inheritable`. It stays locked until the last process of the group exits.
    """

    def __init__(
        self,
        command: Sequence[str],
        *,
        directory: Path,
        environment: Mapping[str, str],
        log: IO[Any],
        lock: IO[bytes],
    ) -> None:
        start = partial(subprocess.Popen, command, stdout=log, stderr=log, cwd=directory)
        if sys.platform == "win32":
            name = f"semraft-stop-{uuid.uuid4().hex}"
            self._stop = windows.NamedEvent(name)
            # With a hidden console of its own, the group can still save after the user's was closed.
            flags = subprocess.CREATE_NEW_PROCESS_GROUP | subprocess.CREATE_NO_WINDOW
            # Only the standard streams are sure to pass through the python.exe of a virtual environment.
            self._leader = start(stdin=lock, env={**environment, STOP_EVENT: name}, creationflags=flags)
        else:
            self._leader = start(
                stdin=subprocess.DEVNULL, env=environment, pass_fds=[lock.fileno()], start_new_session=True
            )

    def is_running(self) -> bool:
        """Return whether the leader is still running."""
        return self._leader.poll() is None

    def end(self, grace_s: float) -> int:
        """Ask the group to stop, kill it if it takes longer than `grace_s`, and return its exit code."""
        if sys.platform == "win32":
            self._stop.set()
        else:
            self._leader.terminate()
        with suppress(subprocess.TimeoutExpired):
            self._leader.wait(grace_s)
        if sys.platform == "win32":
            self._leader.kill()
            self._stop.close()
        elif self.is_running():
            os.killpg(self._leader.pid, signal.SIGKILL)
        elif sys.platform != "linux" and self._leader.returncode < 0:
            with suppress(OSError):  # Only Linux tells the command that its leader was killed.
                os.killpg(self._leader.pid, signal.SIGTERM)
        return self._leader.wait()


def lead_group(
    command: Sequence[str], parent: int, grace_s: float, stop_otherwise: Callable[[], bool]
) -> int:
    """Run a command, and ask it to stop when the process `parent` has ended or SIGTERM has arrived.

    Args:
        grace_s: The time after the request at which the whole group is killed.
        stop_otherwise: A function that is tried first, and returns whether it has passed the request on.

    Returns:
        The exit code of the command, or 128 + N if it was ended by signal N.

    Raises:
        OSError: The command cannot be started.
    """
    is_asked = False

    def ask(number: int, frame: object) -> None:
        nonlocal is_asked
        is_asked = True

    is_orphan = _watch_parent(parent)
    if is_orphan():
        return 1
    signal.signal(signal.SIGTERM, ask)
    listen_for_stop()
    child = _start_member(command)
    while child.poll() is None and not is_asked and not is_orphan():
        with suppress(subprocess.TimeoutExpired):
            child.wait(WATCH_S)
    # The request is passed on only once, because a second SIGTERM interrupts torchrun's shutdown.
    if child.poll() is None and not stop_otherwise():
        _ask_to_stop(child)
    try:
        code = child.wait(grace_s)
    except subprocess.TimeoutExpired:
        child.kill()
        if sys.platform != "win32" and os.getpgrp() == os.getpid():
            os.killpg(0, signal.SIGKILL)
        return 1
    return code if code >= 0 else 128 - code


def session_of(process: int) -> int:
    """Return the id of a process's session, which its descendants share. 0 stands for this process.

    Raises:
        OSError: The process has ended, or the system has no sessions.
    """
    if sys.platform != "win32":
        return os.getsid(process)
    raise OSError("Windows has no sessions of processes")


def _watch_parent(parent: int) -> Callable[[], bool]:
    """Return a function that tells whether the process that started this one has ended."""
    if sys.platform == "win32":
        # Windows gives an orphan no new parent, and the python.exe of a virtual environment is in between.
        try:
            process = psutil.Process(parent)
        except psutil.NoSuchProcess:
            return lambda: True
        return lambda: not process.is_running()
    return lambda: os.getppid() != parent


def _start_member(command: Sequence[str]) -> "subprocess.Popen[bytes]":
    """Start a command that ends if this process is killed."""
    if sys.platform == "win32":
        windows.kill_descendants_at_exit()
        return subprocess.Popen(command, stdin=subprocess.DEVNULL)
    # The command inherits the file descriptor of the group's lock.
    return subprocess.Popen(command, close_fds=False, preexec_fn=partial(_terminate_with, os.getpid()))


def _terminate_with(parent: int) -> None:
    """Ask Linux to send SIGTERM to this process when the process `parent` exits."""
    if sys.platform == "linux":
        signal.signal(signal.SIGTERM, signal.SIG_DFL)  # The leader's handler would swallow it until exec.
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
        if os.getppid() != parent:  # The parent exited before the request.
            os._exit(1)


def _ask_to_stop(child: "subprocess.Popen[bytes]") -> None:
    if sys.platform == "win32" and STOP_EVENT in os.environ:
        windows.NamedEvent(os.environ[STOP_EVENT]).set()
    else:
        child.terminate()
