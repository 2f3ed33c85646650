"""The table of the stable interface in docs/reference/python.md."""

import re
from importlib import import_module
from pathlib import Path

import semraft
from semraft import losses

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "python.md"
LISTED = {
    module: re.findall(r"`(\w+)`", names)
    for module, names in re.findall(r"(?m)^\| `(semraft[\w.]*)` \|(.*)\|$", PAGE.read_text())
}


def test_every_listed_name_can_be_imported():
    missing = [
        f"{path}.{name}" for path in LISTED for name in LISTED[path] if not hasattr(import_module(path), name)
    ]
    assert missing == []


def test_every_exported_name_is_listed():
    assert set(semraft.__all__) <= set(LISTED["semraft"])
    assert set(losses.__all__) <= set(LISTED["semraft.losses"])
