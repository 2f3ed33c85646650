"""The imported modules stay frozen at exit, unless a recent Triton is among them."""

import subprocess
import sys

import pytest

PROGRAM = """
import atexit, gc, sys, types
from semraft.system.engine.imports import fast_imports

atexit.register(lambda: print(gc.get_freeze_count() > 0))  # The first handler runs last.
with fast_imports():
    sys.modules["triton"] = types.SimpleNamespace(__version__=sys.argv[1])
"""


@pytest.mark.parametrize(
    ("version", "stays_frozen"), [("3.9.0", False), ("3.10.0+git", False), ("3.7.1", True)]
)
def test_triton_finds_no_frozen_objects_at_exit(version, stays_frozen):
    printed = subprocess.check_output([sys.executable, "-c", PROGRAM, version], text=True)
    assert printed.strip() == str(stays_frozen)
