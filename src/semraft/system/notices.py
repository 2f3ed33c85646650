"""The routes by which the library addresses its caller.

A notice needs attention and is a `SemraftWarning`, so `warnings.simplefilter("ignore", SemraftWarning)`
silences all of them. Progress goes to the logger "semraft" at level INFO, which only the command line shows
by default.
"""

import contextlib
import inspect
import logging
import re
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

logger = logging.getLogger("semraft")

is_command_line = False
"""Whether the caller is the command `semraft`, whose users know options and not arguments."""
command: tuple[str, ...] = ()
"""The words of that command. `sys.argv` may belong to a calling program, and hold its secrets."""

_FLAGS = {"plugins": "--plugin", "cut": "--frames and --every"}
"""The arguments whose command-line options have other names."""
_NUMBER_OR_FILE = re.compile(r"\S*(\d|\.\w)\S*\s*")
_issued: ContextVar[set[str]] = ContextVar("issued")
_collected: ContextVar[list[str]] = ContextVar("collected")


class SemraftWarning(UserWarning):
    """A notice about the input or the result, such as an image pair that shows no rigid scene."""


def warn(text: str) -> None:
    """Issue a `SemraftWarning` that points at the nearest caller outside semraft."""
    issued = _issued.get(set[str]())
    topic = _NUMBER_OR_FILE.sub("", text)
    if topic in issued:
        return
    # A context may decorate a public function.
    internal = str(Path(__file__).parents[1]), contextlib.__file__
    frame, level = inspect.currentframe(), 1
    while frame is not None and frame.f_code.co_filename.startswith(internal):
        frame, level = frame.f_back, level + 1
    warnings.warn(text, SemraftWarning, stacklevel=level)
    issued.add(topic)
    _collected.get(list[str]()).append(text)


@contextmanager
def collect_warnings() -> Iterator[list[str]]:
    """Yield a list that receives the text of each notice of this thread. The notices are still issued."""
    texts: list[str] = []
    token = _collected.set(texts)
    try:
        yield texts
    finally:
        _collected.reset(token)


@contextmanager
def warn_once(issued: set[str]) -> Iterator[None]:
    """Record notices in `issued`, and skip those that differ from one there only in numbers or file names."""
    token = _issued.set(issued)
    try:
        yield
    finally:
        _issued.reset(token)


def inform(text: str) -> None:
    """Report what is running, or explain a wait."""
    logger.info(text)


def join_some(texts: Sequence[object], most: int, total: int = 0) -> str:
    """List the first `most` texts and count the rest. `total` is their number, if only some are given."""
    rest = max(total, len(texts)) - len(texts[:most])
    return ", ".join(map(str, texts[:most])) + (f" and {rest} more" if rest else "")


def limit_lines(lines: Sequence[str], most: int) -> list[str]:
    """Return the first `most` lines, followed by a line that counts the rest if there are more."""
    return [*lines[:most], f"and {len(lines) - most} more"] if len(lines) > most else list(lines)


def flag_of(name: str) -> str:
    """Return the command-line flag of an argument or a configuration field."""
    return _FLAGS.get(name, f"--{name.replace('_', '-')}")


def option(name: str, value: object = None) -> str:
    """Spell an argument or a configuration field, and optionally its value, as the caller knows it.

    A Python caller reads `num_updates` or `data.small_frames='enlarge'`. The user of a command reads
    `--num-updates` or `--data.small-frames enlarge`.
    """
    if is_command_line:
        flag = flag_of(name)
        return flag if value is None else f"{flag} {value}"
    name = name.replace("-", "_")
    return name if value is None else f"{name}={(str(value) if isinstance(value, Path) else value)!r}"


def switch(name: str) -> str:
    """Spell an argument that is turned on: `--overwrite` for a command, and `overwrite=True` in Python."""
    return flag_of(name) if is_command_line else f"{name}=True"
