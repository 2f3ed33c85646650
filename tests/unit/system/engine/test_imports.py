"""The imported modules stay frozen at exit, and Triton does not report them as leaks."""

import subprocess
import sys

import pytest

PROGRAM = """
import atexit, gc, os, sys, types
from semraft.system.engine.imports import fast_imports

def leave():
    os.write(2, b"native ")
    print(gc.get_freeze_count() > 0, file=sys.stderr)

atexit.register(leave)  # The first handler runs last.
for _ in range(2):
    with fast_imports():
        sys.modules[sys.argv[1]] = types.SimpleNamespace()
"""


@pytest.mark.parametrize(("module", "expected"), [("triton", "True"), ("other", "native True")])
def test_only_native_output_is_discarded_at_exit_and_only_beside_triton(module, expected):
    process = subprocess.run(
        [sys.executable, "-c", PROGRAM, module], capture_output=True, text=True, check=True
    )
    assert process.stderr.strip() == expected
