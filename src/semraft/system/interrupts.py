"""Delivery of a KeyboardInterrupt to a place from which it reaches the caller.

A signal's handler runs in whichever Python function comes next. If that is a finalizer or a callback of C
code, its exception is discarded, and the C code continues without the callback's result.
"""

import sys
from traceback import walk_stack
from types import FrameType

CALLED_FROM_C = ("llvmlite.", "numba.core.serialize", "weakref", "_weakrefset")
"""The beginnings of the names of the modules whose functions are such callbacks."""


def raise_interrupt(frame: FrameType | None) -> None:
    """Raise KeyboardInterrupt from a signal's handler, or postpone it until a callback has returned."""
    if frame is None or not _discards_exceptions(frame):
        raise KeyboardInterrupt
    sys.setprofile(_raise_when_safe)


def _raise_when_safe(frame: FrameType, event: str, argument: object) -> None:
    """Act as a profile function. Python removes it once it has raised."""
    if event in ("call", "c_call") and not _discards_exceptions(frame):
        raise KeyboardInterrupt


def _discards_exceptions(frame: FrameType) -> bool:
    return any(
        caller.f_code.co_name == "__del__" or str(caller.f_globals.get("__name__")).startswith(CALLED_FROM_C)
        for caller, _ in walk_stack(frame)
    )
