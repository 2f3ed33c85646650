"""Progress as a bar in a terminal or a notebook, and as occasional whole lines in a file or a pipe."""

import math
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from tqdm import tqdm

from semraft.system.shared_state import process_lock

LINE_EVERY_S = 30.0


class ProgressBar(tqdm):  # type: ignore[misc]
    """A tqdm bar that writes no control characters to a log, and ignores a log that cannot be written."""

    _lock = process_lock()
    """tqdm's own lock is a semaphore. Python would start a process to track it, which a signal can end."""

    def __init__(self, iterable: Iterable[Any] | None = None, desc: str = "", **options: Any) -> None:
        self._is_logged = not _can_redraw(sys.stderr)
        self._due_s = -math.inf
        self._logged_state: object = None
        if self._is_logged:
            options |= {"ncols": 0, "leave": False}  # tqdm then leaves out the bar, and adds no last line.
        super().__init__(iterable, desc, **options)

    def status_printer(self, file: Any) -> Callable[[str], None]:
        """Return the function that writes a state."""

        def write(text: str) -> None:
            with suppress(OSError):
                file.write(f"{text.strip()}\n")
                file.flush()

        return write if self._is_logged else super().status_printer(file)

    def display(self, msg: str | None = None, pos: int | None = None) -> bool:
        """Draw the bar, or log a line if one is due and has news. Return whether the cursor has moved."""
        if not self._is_logged:
            return bool(super().display(msg, pos))
        state = self.n, self.postfix
        if msg is None and self._time() >= self._due_s and state != self._logged_state:
            self._due_s = self._time() + LINE_EVERY_S
            self._logged_state = state
            self.sp(str(self))
        return False

    def clear(self, nolock: bool = False) -> None:
        """Remove the bar, so that a message can take its place."""
        if not self._is_logged:
            super().clear(nolock)

    def close(self) -> None:
        """Show the final state."""
        with suppress(OSError, ValueError):  # The stream may be closed.
            if self._is_logged:
                self._due_s = -math.inf
                self.refresh()
            super().close()


def print_result(text: str) -> None:
    """Print a line above the bars at once. A lost terminal or a closed pipe does not stop the work."""
    with suppress(OSError):
        ProgressBar.write(text)
        sys.stdout.flush()


def _can_redraw(stream: Any) -> bool:
    is_notebook = type(stream).__module__.startswith("ipykernel.")
    return is_notebook or (hasattr(stream, "isatty") and stream.isatty())
