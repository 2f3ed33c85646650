"""The install commands in messages and documents."""

import re
import shlex
import sys
import tomllib
from pathlib import Path

import pytest

from semraft.system.extras import EXTRAS, install_command
from semraft.system.quoting import split_command

ROOT = Path(__file__).parents[3]


def test_the_extras_are_those_of_the_package():
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]
    assert {name: listed for name, listed in declared.items() if name not in ("dev", "docs")} == EXTRAS


def test_the_manual_lists_every_requirement():
    page = (ROOT / "docs/install.md").read_text("utf-8")
    required = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["dependencies"]
    assert [name for name in required if f"'{name}'" not in page and "opencv" not in name] == []
    assert [extra for extra in EXTRAS if shlex.join(["pip", "install", *EXTRAS[extra]]) not in page] == []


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


@pytest.fixture
def environment(tmp_path, monkeypatch):
    """An environment in a clone, which the shell has not activated."""
    (tmp_path / ".venv").mkdir()
    monkeypatch.setattr(sys, "prefix", str(tmp_path / ".venv"))
    monkeypatch.setenv("PATH", str(tmp_path))
    return tmp_path / ".venv"


def test_an_extra_is_installed_into_the_running_environment(environment):
    assert split_command(install_command("ray")) == [sys.executable, "-m", "pip", "install", *EXTRAS["ray"]]
    (environment / "pyvenv.cfg").write_text("home = /usr/bin\nuv = 0.13.15\n", "utf-8")
    expected = ["uv", "pip", "install", *EXTRAS["ray"], "--python", sys.executable]
    assert split_command(install_command("ray")) == expected


def test_the_tested_versions_do_not_bind_uv_pip_in_other_environments():
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["uv"]
    assert not settings.keys() & {"constraint-dependencies", "override-dependencies"}
