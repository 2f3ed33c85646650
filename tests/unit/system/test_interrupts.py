"""Ctrl-C reaches the command even if it arrives where Python discards exceptions."""

import ctypes
import signal
import sys
from types import FunctionType

import pytest

from semraft.cli import stop


def interrupt(stop, number, get_frame):
    stop(number, get_frame())
    return 7


def test_a_callback_of_the_compiler_is_completed_before_the_interrupt():
    of_llvm = FunctionType(
        interrupt.__code__, {"__name__": "llvmlite.binding"}, argdefs=(stop, signal.SIGINT, sys._getframe)
    )
    results = {}

    def compile_kernel():
        results["callback"] = ctypes.CFUNCTYPE(ctypes.c_int)(of_llvm)()
        results.update(went_on=True)

    with pytest.raises(KeyboardInterrupt):
        compile_kernel()
    assert results == {"callback": 7}
    assert sys.getprofile() is None
