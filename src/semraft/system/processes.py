"""Groups of processes that save and stop on request, and that end with the process which started them.

A group consists of a leader, the command that the leader runs, and their descendants. `ProcessGroup` is the
side of the starting process, and `lead_group` is the leader's.
"""

import ctypes
import os
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, Any

from semraft.system.members import Members
from semraft.system.signals import STOP_EVENT, TERMINATING_SIGNALS, free_signals, listen_for_stop

if sys.platform == "win32":
    import psutil

    from semraft.system import windows

PR_SET_PDEATHSIG = 1
"""The prctl option that sets the signal for the death of the parent. The setting survives exec."""
WATCH_S = 0.1
"""The time between two checks of a leader for its parent and for a request to stop."""
LINGER_S = 1.0
"""The time for other processes to end by themselves after the command, such as a `tee` of its output."""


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
            Members(self._leader.pid).kill()
        elif self._leader.returncode < 0:  # The leader was killed, and could not end the others.
            members = Members(self._leader.pid)
            members.ask_to_stop()
            members.wait(grace_s)
            members.kill()
        return self._leader.wait()


def lead_group(
    command: Sequence[str], parent: int, grace_s: float, stop_otherwise: Callable[[], bool]
) -> int:
    """Run a command, and ask it to stop when the process `parent` has ended or a stop signal has arrived.

    The function returns when the processes that the command has started have ended too.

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
    for number in {signal.SIGTERM, *free_signals(TERMINATING_SIGNALS)}:  # The parent asks with SIGTERM.
        signal.signal(number, ask)
    listen_for_stop()
    child = _start_member(command)
    while child.poll() is None and not is_asked and not is_orphan():
        with suppress(subprocess.TimeoutExpired):
            child.wait(WATCH_S)
    _end_group(child, grace_s, stop_otherwise)
    code = child.wait()
    return code if code >= 0 else 128 - code


def _end_group(child: subprocess.Popen[bytes], grace_s: float, stop_otherwise: Callable[[], bool]) -> None:
    """Let a command and its processes save and stop, and kill those that remain after `grace_s`."""
    members = Members(os.getpid())
    if child.poll() is not None:
        members.wait(LINGER_S)
        if not members.find():
            return
    until_s = time.monotonic() + grace_s
    if not stop_otherwise():
        # The command gets time to pass the request on, because a second one interrupts torchrun's shutdown.
        _ask_to_stop(child)
        with suppress(subprocess.TimeoutExpired):
            child.wait(grace_s / 2)
        members.ask_to_stop(asked=[child.pid])
    with suppress(subprocess.TimeoutExpired):
        child.wait(max(until_s - time.monotonic(), 0))
    members.wait(until_s - time.monotonic())
    child.kill()
    members.kill()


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


def _start_member(command: Sequence[str]) -> subprocess.Popen[bytes]:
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


def _ask_to_stop(child: subprocess.Popen[bytes]) -> None:
    if sys.platform == "win32" and STOP_EVENT in os.environ:
        windows.NamedEvent(os.environ[STOP_EVENT]).set()
    else:
        child.terminate()
