"""`make demo` installs only the package, and its study can reach a verdict."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from semraft.analysis.conclusion import MIN_SEEDS
from semraft.analysis.statistics import MIN_SCENES
from semraft.cli.main import run
from semraft.experiments.catalog import STUDIES

ROOT = Path(__file__).parents[2]


def planned_commands(target, venv):
    command = ["make", "--dry-run", target, f"VENV={venv}"]
    return subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout


@pytest.mark.skipif(shutil.which("make") is None, reason="make is not installed")
def test_the_demo_installs_no_development_tools_and_the_tests_add_them(tmp_path):
    demo = planned_commands("demo", tmp_path)
    assert "[dev]" not in demo
    assert "--profile" not in demo
    assert demo.index("pip install") < demo.index("scene_geometry.py") < demo.index("study run demo")
    (tmp_path / ".installed").touch()
    assert "pip install" not in planned_commands("demo", tmp_path)
    assert "[dev]" in planned_commands("test", tmp_path)


def test_the_study_has_enough_seeds_and_scenes_for_a_verdict():
    study = STUDIES["demo"]
    assert list(study.variants) == ["base", "semantic-v1", "census", "census-labels"]
    assert len(study.seeds) >= MIN_SEEDS
    assert study.variants["base"].data.validation_pairs >= MIN_SCENES


@pytest.mark.slow
def test_census_ends_better_than_the_initial_weights(tmp_path):
    """Only the sign of the difference is checked, because other processors round differently."""
    assert run(["study", "run", "demo", "--out", str(tmp_path), "--device", "cpu"]) == 0
    results = {
        r["variant"]: r for r in json.loads((tmp_path / "summary.json").read_text())["verdict"]["results"]
    }
    assert results["census"]["from_initial"] == "better"
    assert results["census-labels"]["control"] == "census"
