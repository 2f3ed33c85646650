"""Every import that a release offered keeps working. Names are only ever added to the golden file."""

import json
from importlib import import_module
from pathlib import Path

import pytest

RELEASED = json.loads(Path(__file__).with_name("released_modules.json").read_text())


@pytest.mark.parametrize("path", RELEASED)
def test_released_names_can_be_imported(path):
    if path.endswith("_triton"):
        pytest.importorskip("triton")
    module = import_module(path)
    assert [name for name in RELEASED[path] if not hasattr(module, name)] == []
