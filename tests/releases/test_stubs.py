"""Type checkers do not run the import hook, so the old paths of documented names have stub files."""

import subprocess
import sys

import pytest

from semraft.compat.modules import current_path
from tests.releases.history import ROOT

STUBS = ROOT / "src" / "semraft-stubs"


def test_each_stub_exports_the_module_that_its_path_imports():
    files = list(STUBS.rglob("*.pyi"))
    assert files
    for file in files:
        old = ".".join(("semraft", *file.relative_to(STUBS).with_suffix("").parts)).removesuffix(".__init__")
        assert file.read_text("utf-8").startswith(f"from {current_path(old)} import *")


@pytest.mark.slow
def test_mypy_knows_the_types_behind_old_paths(tmp_path):
    program = """
import semraft
from semraft.drive.objects.motions import ObjectMotion
from semraft.sequence.stream import Stream

stream: Stream = semraft.Stream(semraft.load())
motion: ObjectMotion = stream
"""
    command = [sys.executable, "-m", "mypy", "--strict", "-c", program]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    assert output.count("error:") == 1
    assert "[assignment]" in output
