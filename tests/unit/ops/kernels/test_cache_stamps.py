"""A cached kernel does not outlive an edit of a file that it compiles in."""

import importlib
import sys

import pytest

KERNEL = """\
from semraft.ops.kernels.compiled import kernel
from stamped.inner import (
    scaled,
)

@kernel
def outer(x):
    return scaled(x)
"""
INNER = """\
from semraft.ops.kernels.compiled import inlined
from stamped import constants

@inlined
def scaled(x):
    return constants.SCALE * x
"""


@pytest.mark.extended
@pytest.mark.usefixtures("own_imports")
def test_a_kernel_is_cached_until_a_constant_of_its_callee_changes(tmp_path, monkeypatch):
    def import_again(scale):
        (tmp_path / "stamped/constants.py").write_text(f"SCALE = {scale}", "utf-8")
        for name in ("constants", "inner", "outer"):
            if module := sys.modules.get(f"stamped.{name}"):
                importlib.reload(module)
        outer = importlib.import_module("stamped.outer").outer
        return outer(1), sum(outer.stats.cache_hits.values())

    (tmp_path / "stamped").mkdir()
    for name, text in {"__init__": "", "inner": INNER, "outer": KERNEL}.items():
        (tmp_path / f"stamped/{name}.py").write_text(text, "utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    assert [import_again(scale) for scale in (2, 2, 3)] == [(2, 0), (2, 1), (3, 0)]
