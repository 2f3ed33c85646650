"""The install commands in messages and documents."""

import re
import tomllib
from pathlib import Path

from semraft.extras import EXTRAS, install_command

ROOT = Path(__file__).parents[2]


def test_the_extras_are_those_of_the_package():
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]
    assert {name: listed for name, listed in declared.items() if name not in ("dev", "docs")} == EXTRAS


def test_the_manual_lists_every_requirement():
    page = (ROOT / "docs/how-to/install.md").read_text("utf-8")
    required = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["dependencies"]
    assert [name for name in required if f"'{name}'" not in page and "opencv" not in name] == []
    assert [extra for extra in EXTRAS if install_command(extra).replace('"', "'") not in page] == []


def test_nothing_asks_pypi_for_semraft():
    files = [
        ROOT / "README.md",
        *ROOT.glob("docs/**/*.md"),
        *ROOT.glob("docs/**/*.ipynb"),
        *ROOT.glob("src/**/*.py"),
    ]
    assert [
        file.name for file in files if re.search(r"[Ii]nstall ['`]?semraft\[", file.read_text("utf-8"))
    ] == []
