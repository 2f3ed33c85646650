"""The processes that a group's command has started, which may outlive the command.

A wrapper script, for example, exits on SIGTERM without passing it on. Windows needs no such search, because
all processes of a group listen for the same request and end with their leader.
"""

import os
import sys
import time
from collections.abc import Collection
from contextlib import suppress

import psutil

POLL_S = 0.1
KILL_S = 10.0
"""The time to wait for killed processes. One that hangs in a driver may never end."""


class Members:
    """The descendants of a leader and the other processes of its session, without the leader itself."""

    def __init__(self, leader: int) -> None:
        self._leader = leader
        self._known: set[psutil.Process] = set()
        self.find()  # A process in another session can be found only while its parent lives.

    def find(self) -> set[psutil.Process]:
        """Return the members that are still running."""
        if sys.platform != "win32":
            if self._leader == os.getpid():
                self._known.update(psutil.Process().children(recursive=True))
            for pid in psutil.pids():
                with suppress(OSError, psutil.Error):
                    if pid not in (0, self._leader) and os.getsid(pid) == self._leader:
                        self._known.add(psutil.Process(pid))
        return set(filter(_is_alive, self._known))

    def ask_to_stop(self, asked: Collection[int] = ()) -> None:
        """Send SIGTERM to the members, except for those whose ids are in `asked`."""
        for process in self.find():
            if process.pid not in asked:
                with suppress(psutil.Error):
                    process.terminate()

    def wait(self, timeout_s: float) -> None:
        """Wait until all members have ended, or the time has passed."""
        until_s = time.monotonic() + timeout_s
        while self.find() and time.monotonic() < until_s:
            time.sleep(POLL_S)

    def kill(self) -> None:
        """Kill the members, and wait until they have released their files."""
        until_s = time.monotonic() + KILL_S
        while (remaining := self.find()) and time.monotonic() < until_s:
            for process in remaining:
                with suppress(psutil.Error):
                    process.kill()
            time.sleep(POLL_S)


def _is_alive(process: psutil.Process) -> bool:
    """Return whether a process runs. In a container, nobody may collect an orphan that has ended."""
    try:
        return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
    except psutil.Error:
        return False
