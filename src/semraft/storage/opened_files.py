"""The files that a user's code opens, such as the list from which a plugin indexes its dataset."""

import functools
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, no_type_check

_OPENED: ContextVar[set[str] | None] = ContextVar("opened_files", default=None)


@contextmanager
def recording_opened_files(is_needed: bool) -> Iterator[set[str]]:
    """Collect the paths that Python opens in this thread inside a `with` block, if `is_needed`."""
    opened: set[str] = set()
    if is_needed:  # An audit hook cannot be removed, so a process gets it only when it is used.
        _add_hook()
    token = _OPENED.set(opened if is_needed else None)
    try:
        yield opened
    finally:
        _OPENED.reset(token)


@functools.cache
def _add_hook() -> None:
    sys.addaudithook(_record)


@no_type_check  # Checking the types in the tests would raise audit events itself.
def _record(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "open" and (opened := _OPENED.get()) is not None and not isinstance(arguments[0], int):
        opened.add(os.path.abspath(os.fsdecode(arguments[0])))
