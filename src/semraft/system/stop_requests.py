"""A request to stop that the work answers at a safe point, unless it is stuck in a wait."""

import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from types import FrameType

from semraft.system.interrupts import raise_interrupt
from semraft.system.signals import STOP_SIGNALS, free_signals, signal_main_thread

STUCK_S = 5.0
"""A request interrupts a wait that has lasted this long. SLURM and torchrun kill a process after 30 s."""
WATCH_S = 0.1


class StopRequest:
    """The handler of the stop signals, which remembers that one has arrived.

    Args:
        is_impatient: Whether a second Ctrl-C raises KeyboardInterrupt.
    """

    def __init__(self, is_impatient: bool) -> None:
        self._is_impatient = is_impatient
        self._has_arrived = False
        self._waits_since_s: float | None = None
        self._is_stuck = False
        self._is_over = threading.Event()

    def has_arrived(self) -> bool:
        """Return whether the process was asked to stop."""
        return self._has_arrived

    def receive(self, number: int, frame: FrameType | None) -> None:
        """Handle a stop signal."""
        if not self._has_arrived:
            self._has_arrived = True
            threading.Thread(target=self._watch, args=(number,), daemon=True).start()
        elif self._is_stuck and self._waits_since_s is not None:
            self._waits_since_s = None
            raise_interrupt(frame)
        elif number == signal.SIGINT and self._is_impatient:
            raise_interrupt(frame)

    def close(self) -> None:
        """Stop watching for a stuck wait."""
        self._is_over.set()

    @contextmanager
    def waiting(self, subject: str) -> Iterator[None]:
        """Do what `interruptible_wait` does."""
        try:
            self._waits_since_s = time.monotonic()
            try:
                yield
            finally:
                self._waits_since_s = None
        except KeyboardInterrupt:
            if not self._is_stuck:
                raise
            raise InterruptedError(f"a signal has ended the wait for {subject}") from None

    def _watch(self, number: int) -> None:
        """Repeat the signal in a stuck wait. Only a signal makes a blocked system call return."""
        while not self._is_over.wait(WATCH_S):
            since_s = self._waits_since_s
            if since_s is not None and time.monotonic() - since_s > STUCK_S:
                self._is_stuck = True
                signal_main_thread(number)
                return


_current: ContextVar[StopRequest] = ContextVar("stop_request")


@contextmanager
def catching_stop_signals(is_impatient: bool) -> Iterator[StopRequest]:
    """Catch the stop signals in a `with` block, except for those that the caller ignores or handles."""
    request = StopRequest(is_impatient)
    before = {number: signal.signal(number, request.receive) for number in free_signals(STOP_SIGNALS)}
    token = _current.set(request)
    try:
        yield request
    finally:
        request.close()
        _current.reset(token)
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def interruptible_wait(subject: str) -> Iterator[None]:
    """Mark a block that may hang, and whose result is not needed after a request to stop.

    Raises:
        InterruptedError: A stop signal has arrived, and the block has lasted longer than `STUCK_S`.
    """
    with _current.get(StopRequest(is_impatient=False)).waiting(subject):
        yield
