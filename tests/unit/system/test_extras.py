"""The install commands in messages and documents."""

import re
import shlex
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from semraft.system import extras
from semraft.system.extras import EXTRAS, install_command
from semraft.system.quoting import split_command

ROOT = Path(__file__).parents[3]


def test_the_extras_are_those_of_the_package():
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]
    del declared["dev"], declared["docs"]
    assert {name: [item.partition(";")[0] for item in listed] for name, listed in declared.items()} == EXTRAS


def test_the_packages_without_a_build_are_those_that_pip_leaves_out():
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]
    required = [Requirement(item) for extra in EXTRAS for item in declared[extra]]
    left_out = {item.name for item in required if item.marker and not item.marker.evaluate()}
    assert left_out == set(extras.WITHOUT_BUILD)


def test_a_package_without_a_build_asks_for_another_python(monkeypatch):
    monkeypatch.setattr(extras, "WITHOUT_BUILD", ("onnxruntime",))
    assert "Python 3.14" in extras.how_to_get("onnxruntime", "export")
    assert "onnxscript" in install_command("export")
    assert "onnxruntime" not in install_command("export")
    assert extras.how_to_get("h5py", "spring") == install_command("spring")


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
    assert split_command(install_command("clearml")) == [
        sys.executable,
        "-m",
        "pip",
        "install",
        *EXTRAS["clearml"],
    ]
    (environment / "pyvenv.cfg").write_text("home = /usr/bin\nuv = 0.13.15\n", "utf-8")
    expected = ["uv", "pip", "install", *EXTRAS["clearml"], "--python", sys.executable]
    assert split_command(install_command("clearml")) == expected


def test_the_tested_versions_do_not_bind_uv_pip_in_other_environments():
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["uv"]
    assert not settings.keys() & {"constraint-dependencies", "override-dependencies"}
