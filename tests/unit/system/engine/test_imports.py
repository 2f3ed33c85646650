"""The imported modules stay frozen at exit, unless Triton is among them."""

import subprocess
import sys

import pytest

PROGRAM = """
import atexit, gc, sys, types
from semraft.system.engine.imports import fast_imports

atexit.register(lambda: print(gc.get_freeze_count() > 0))  # The first handler runs last.
with fast_imports():
    sys.modules[sys.argv[1]] = types.ModuleType(sys.argv[1])
"""


@pytest.mark.parametrize(("module", "stays_frozen"), [("triton", False), ("other", True)])
def test_triton_finds_no_frozen_objects_at_exit(module, stays_frozen):
    printed = subprocess.check_output([sys.executable, "-c", PROGRAM, module], text=True)
    assert printed.strip() == str(stays_frozen)
