"""Show the library's notices and progress messages on standard error while a command runs."""

import logging
import sys
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from semraft.system import notices
from semraft.system.full_memory import is_out_of_memory, naming_memory_remedies


class _StderrHandler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        _write_line(record.getMessage())


def _write_line(text: str) -> None:
    """Write a line to standard error, above any progress bar."""
    if "tqdm" in sys.modules:  # Otherwise there is no bar, and importing tqdm would slow the command down.
        from semraft.system.progress_bar import ProgressBar

        ProgressBar.write(text, file=sys.stderr)
    else:
        print(text, file=sys.stderr)


def show_warning(message: Warning | str, category: type[Warning], *location: object) -> None:
    """Print a warning as one line, without its source code. This replaces `warnings.showwarning`."""
    is_notice = category in (UserWarning, notices.SemraftWarning)
    _write_line(f"! {message}" if is_notice else f"! {category.__name__}: {message}")


@contextmanager
def command_messages(arguments: Sequence[str] = ()) -> Iterator[None]:
    """Make the library name options instead of arguments, and print its notices and progress messages.

    The notices are part of a command's output, so they are printed whatever the warning filters are. Any
    failed allocation gets a remedy.
    """
    logger, handler = notices.logger, _StderrHandler()
    before = notices.is_command_line, logger.level, logger.propagate, logger.handlers
    notices.is_command_line, logger.propagate, logger.handlers = True, False, [handler]
    outer_command = notices.command
    notices.command = ("semraft", *arguments)
    logger.setLevel(logging.INFO)
    try:
        with warnings.catch_warnings(action="default", category=notices.SemraftWarning):
            warnings.showwarning = show_warning  # type: ignore[assignment]
            # Autograd triggers this warning even on the CPU. `runtime` reports it if a GPU is wanted.
            warnings.filterwarnings("ignore", "CUDA initialization", UserWarning)
            yield
    except (RuntimeError, MemoryError) as error:
        if is_out_of_memory(error.__cause__):  # The library has named its remedies.
            raise
        with naming_memory_remedies("", ""):
            raise
    finally:
        notices.is_command_line, level, logger.propagate, logger.handlers = before
        notices.command = outer_command
        logger.setLevel(level)
