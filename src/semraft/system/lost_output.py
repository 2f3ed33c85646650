"""Standard streams whose failure does not end the work, as after a lost terminal or a closed pipe."""

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import Any, TextIO

NO_READER = (errno.EPIPE, errno.EIO, errno.ECONNRESET, errno.EINVAL)
"""The errors of a pipe, a terminal and a socket without a reader. Windows uses the last one."""


class TolerantStream:
    """A text stream that drops what it cannot write. A full disk may take later lines again."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self.error: OSError | None = None
        """The first failure."""

    def write(self, text: str) -> int:
        """Write a text if possible, and return its length."""
        with self._recording_error():
            self._stream.write(text)
        return len(text)

    def flush(self) -> None:
        """Flush the stream if possible."""
        with self._recording_error():
            self._stream.flush()

    def finish(self) -> None:
        """Flush the stream, and discard what it could not write. Python would exit with 120 because of it."""
        self.flush()
        if self.error is not None:
            with suppress(OSError), open(os.devnull, "wb") as nowhere:
                os.dup2(nowhere.fileno(), self._stream.fileno())

    def __getattr__(self, attribute: str) -> Any:
        return getattr(self._stream, attribute)

    @contextmanager
    def _recording_error(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self.error = self.error or error


@contextmanager
def tolerating_lost_output() -> Iterator[TolerantStream]:
    """Make the standard output and the standard error tolerant in a `with` block, and yield the former."""
    with ExitStack() as held:
        # A stream that was closed before the start is None.
        output, errors = (
            TolerantStream(stream or held.enter_context(open(os.devnull, "w", encoding="utf-8")))
            for stream in (sys.stdout, sys.stderr)
        )
        held.callback(errors.finish)
        held.callback(output.finish)
        held.enter_context(redirect_stdout(output))
        held.enter_context(redirect_stderr(errors))
        yield output
