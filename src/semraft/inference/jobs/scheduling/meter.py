"""The progress bar of all inputs of a call, and the journal by which another process reports to it."""

import json
import logging
import math
import re
import time
import warnings
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from semraft.storage.atomic import append_line
from semraft.system.notices import SemraftWarning, inform, logger, warn
from semraft.system.progress_bar import ProgressBar

REPORT_EVERY_S = 0.5
"""A journal gets the number of finished pairs at most this often."""


class PairBar(ExitStack):
    """One progress bar for the pairs of several inputs. It appears when the first of them begins.

    Args:
        expected: The estimated number of pairs of each input, which `record` corrects.
    """

    def __init__(self, expected: Mapping[str, int]) -> None:
        super().__init__()
        self._counts = dict(expected)
        self._done: dict[str, int] = {}
        self._ended = 0
        self._bar: ProgressBar | None = None

    def record(self, name: str, done: int, count: int) -> None:
        """Note that an input has this many pairs, of which the first `done` are finished."""
        if self._bar is None:
            total = sum((self._counts | {name: count}).values())
            before = sum((self._done | {name: done}).values())
            is_silent = not logger.isEnabledFor(logging.INFO)
            self._bar = self.enter_context(
                ProgressBar(total=total, initial=before, unit="pair", disable=is_silent)
            )
        elif not self._bar.disable:
            self._bar.total += count - self._counts.get(name, 0)
            if name in self._done:
                self._bar.update(done - self._done[name])
            else:  # The pairs of an earlier call must not count toward the speed.
                self._bar.n += done
                self._bar.initial += done
                self._bar.last_print_n += done
        self._counts[name] = count
        self._done[name] = done

    def end(self, name: str, written: int) -> None:
        """Note that an input is finished or has failed, so that none of its pairs remains."""
        self._ended += 1
        if self._bar is None:
            self._counts[name] = self._done[name] = written
            return
        self.record(name, written, written)
        self._bar.set_postfix_str(f"{self._ended} of {len(self._counts)} videos", refresh=False)


class Journal(logging.Handler):
    """A file to which a job appends its progress and its messages, and from which its caller repeats them.

    A file serves a process on another machine as well as one on this machine, since both share the folder.
    """

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.path = path
        self._due_s = -math.inf
        self._read_bytes = 0

    def record(self, name: str, done: int, count: int) -> None:
        """Note that an input has this many pairs, of which the first `done` are finished."""
        if time.monotonic() >= self._due_s:
            self._due_s = time.monotonic() + REPORT_EVERY_S
            self._append({"progress": (name, done, count)})

    def emit(self, record: logging.LogRecord) -> None:
        """Append a progress message."""
        self._append({"inform": record.getMessage()})

    def _append(self, line: dict[str, Any]) -> None:
        with suppress(OSError):  # The job itself reports a full disk.
            append_line(self.path, line)

    @contextmanager
    def capture(self) -> Iterator[None]:
        """Send the messages and the warnings of this process to the file."""

        def show(message: Warning | str, category: type[Warning], *location: object) -> None:
            is_notice = category in (UserWarning, SemraftWarning)
            self._append({"warn": str(message) if is_notice else f"{category.__name__}: {message}"})

        logger.setLevel(logging.INFO)
        logger.propagate = False
        logger.addHandler(self)
        try:
            with warnings.catch_warnings(action="default", category=SemraftWarning):
                warnings.showwarning = show  # type: ignore[assignment]
                yield
        finally:
            logger.removeHandler(self)

    def repeat(self, meter: Meter, name: str) -> None:
        """Pass on the new lines of the file. A message gets the name of its input unless it contains it."""
        added = b""
        with suppress(OSError), self.path.open("rb") as file:
            file.seek(self._read_bytes)
            added = file.read()
        complete = added[: added.rfind(b"\n") + 1]
        self._read_bytes += len(complete)
        for text in complete.splitlines():
            try:
                ((kind, content),) = json.loads(text).items()
            except ValueError:  # A killed job may have left half a line.
                continue
            if kind == "progress":
                meter.record(*content)
                continue
            is_named = not name or re.search(rf"(?<![^\s/]){re.escape(name)}[:_.]", content)
            report = warn if kind == "warn" else inform
            report(content if is_named else f"{name}: {content}")


type Meter = PairBar | Journal
"""The receiver of a job's progress."""
