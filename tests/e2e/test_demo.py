"""`make demo` installs only the package, and its study can reach a verdict."""

import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from semraft.analysis.conclusion import MIN_SEEDS
from semraft.analysis.statistics import MIN_SCENES
from semraft.cli.main import run
from semraft.config.recipes import RECIPES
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
    assert demo.index("pip install") < demo.index("--layout viper") < demo.index("study run viper-mini")
    (tmp_path / ".installed").touch()
    assert "pip install" not in planned_commands("demo", tmp_path)
    assert "[dev]" in planned_commands("test", tmp_path)


def test_the_study_has_the_losses_of_the_full_study_and_enough_data_for_a_verdict():
    study = STUDIES["viper-mini"]
    for variant, recipe in {"base": "viper-baseline", "v1": "viper-v1", "heads": "viper-heads"}.items():
        assert study.variants[variant].loss == RECIPES[recipe].config.loss
    assert study.variants["v1-no-labels"].loss == STUDIES["viper"].variants["v1-no-labels"].loss
    assert study.start.variants["decoder"].model.has_frozen_flow
    assert study.start.start.variants["occlusion-head"].model.has_frozen_flow
    assert len(study.seeds) >= MIN_SEEDS
    assert int(re.search(r"--layout viper .*--val (\d+)", (ROOT / "Makefile").read_text())[1]) >= MIN_SCENES


@pytest.mark.slow
def test_the_demo_answers_the_four_questions(tmp_path, monkeypatch, capsys):
    """The verdict is not checked, because it depends on the processor."""
    commands = re.findall(r"/semraft ((?:data|study) .*)", planned_commands("demo", tmp_path))
    monkeypatch.chdir(tmp_path)
    assert [run(shlex.split(command)) for command in commands] == [0, 0]
    printed = capsys.readouterr().out
    assert printed.count("Answer:") == 1
    assert "semraft study run viper " in printed.splitlines()[-1]
    page = (tmp_path / "demo" / "report.html").read_text()
    assert all(f'<section id="{name}">' in page for name in ("floors", "steps", "iterations", "pairs"))
    summary = json.loads((tmp_path / "demo" / "summary.json").read_text())
    assert all(entry["interval"] for entry in summary["by_step"])
    (heads,) = (mean["metrics"] for mean in summary["means"] if mean["variant"] == "heads")
    assert heads["miou_pct"] > 50  # Without its own stage, the decoder has 36.
    assert heads["covered_f1_pct"] > 15  # Without its own stage, the head has 7.
    (control,) = summary["controls"]
    assert (control["variant"], control["against"]) == ("v1", "v1-no-labels")
    assert control["smallest_visible"] < 0.01 * control["means"][0]
