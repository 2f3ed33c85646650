"""A run of a study starts without work that it does not need."""

import os
import subprocess
import sys
from importlib.util import cache_from_source
from pathlib import Path
from types import SimpleNamespace

import pytest

from semraft.system.engine import bytecode
from tests.patience import PATIENCE_S

TRAIN_AND_RESUME = """
import sys
from semraft.cli.main import run

options = "--optim.steps 1 --optim.batch 1 --data.crop 64 64 --data.world.size 64 72 --data.workers 0"
assert run(f"train world-semantic-v1 --out run --device cpu --data.validation-pairs 1 {options}".split()) == 0
assert run("train --resume run --extend 1".split()) == 0
print(*sys.modules)
"""


@pytest.mark.extended
def test_a_run_imports_neither_torchs_compiler_nor_an_optional_package(tmp_path):
    """Each of these packages takes a second to import."""
    command = [sys.executable, "-c", TRAIN_AND_RESUME]
    modules = subprocess.check_output(command, cwd=tmp_path, timeout=PATIENCE_S).splitlines()[-1].split()
    assert b"torch.optim" in modules
    assert not {b"torch._dynamo", b"sympy", b"torchvision", b"transformers"}.intersection(modules)
    assert not {b"triton", b"clearml", b"ray"}.intersection(modules)


@pytest.mark.parametrize("is_disabled", [False, True])
def test_bytecode_is_written_if_python_would_not_keep_it(tmp_path, monkeypatch, is_disabled):
    files = [tmp_path / name for name in ("own/module.py", "site/used.py", "site/unused.py", "plugin.py")]
    for file in files:
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(b"VALUE = 1")
    for file in files[1::2]:
        monkeypatch.setitem(sys.modules, file.stem, SimpleNamespace(__file__=str(file)))
    monkeypatch.setattr(bytecode, "PACKAGE", tmp_path / "own")
    monkeypatch.setattr(bytecode, "INSTALLED", tmp_path / "site")
    monkeypatch.setattr(sys, "dont_write_bytecode", is_disabled)
    bytecode.cache_bytecode()
    assert [file for file in files if Path(cache_from_source(file)).exists()] == (
        files[:2] if is_disabled else []
    )


def test_bytecode_is_kept_only_inside_the_block(monkeypatch):
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setenv(bytecode.SWITCH, "1")
    with bytecode.keeping_bytecode():
        assert (sys.dont_write_bytecode, os.getenv(bytecode.SWITCH)) == (False, None)
    assert (sys.dont_write_bytecode, os.getenv(bytecode.SWITCH)) == (True, "1")
