"""The demo needs only the package, keeps the user's files, and has a study that can reach a verdict."""

import json
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from semraft import open_dataset
from semraft.analysis.conclusion import MIN_SEEDS
from semraft.analysis.statistics import MIN_SCENES
from semraft.cli import demo_command, study_commands
from semraft.cli.main import run
from semraft.config import changed, load_config
from semraft.config.recipes import RECIPES
from semraft.engine.local import share_cores
from semraft.experiments.catalog import STUDIES
from semraft.studies.study import override
from tests.e2e.jobs import run_jobs_in_this_process

ROOT = Path(__file__).parents[2]


def planned_commands(target, venv):
    command = ["make", "--dry-run", target, f"VENV={venv}"]
    return subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout


@pytest.mark.skipif(shutil.which("make") is None, reason="needs Linux's make")
def test_the_demo_installs_no_development_tools_and_the_tests_add_them(tmp_path):
    demo = planned_commands("demo", tmp_path)
    assert "[dev]" not in demo
    assert "--profile" not in demo
    assert demo.index("pip install") < demo.index("semraft demo")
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
    assert demo_command.PAIRS["val"] >= MIN_SCENES


@pytest.fixture
def studies(monkeypatch):
    """Shrink the demo's data, and record its studies instead of running them."""
    calls = []

    def record(study, folder, options):
        calls.append((study, folder, share_cores(8, 1)["OMP_NUM_THREADS"]))
        return {}

    monkeypatch.setenv("OMP_NUM_THREADS", "4")
    monkeypatch.setattr(demo_command, "PAIRS", {"train": 2, "val": 1})
    monkeypatch.setattr(demo_command, "SIZE", (64, 72))
    monkeypatch.setattr(study_commands, "_run", record)
    return calls


def contents(folder):
    return {
        path: (path.read_bytes(), path.stat().st_mtime_ns) for path in folder.rglob("*") if path.is_file()
    }


def test_the_demo_runs_its_study_with_one_thread_and_resumes_without_deleting(tmp_path, studies):
    out = tmp_path / "my dëmo"
    out.mkdir()
    (out / "notes.txt").write_bytes(b"mine")
    assert run(["demo", "--out", str(out)]) == 0
    (out / "runs").mkdir()
    (out / "runs" / "mine.pt").write_bytes(b"mine")
    before = contents(out)
    assert run(["demo", "--out", str(out)]) == 0
    assert contents(out) == before
    assert (out / "notes.txt") in before
    assert studies[0] == studies[1]
    study, folder, threads = studies[0]
    assert (study.name, folder, threads) == ("viper-mini", out, "1")
    for config in (*study.variants.values(), *study.start.variants.values()):
        assert config.device == "cpu"
        assert len(open_dataset("viper", config.data.root, "train")) == 2


@pytest.mark.parametrize("name", ["report.html", "runs/mine.pt", "synthetic-viper/known_answers.json"])
def test_the_demo_overwrites_no_other_files(tmp_path, studies, capsys, name):
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_bytes(b"{}")
    before = contents(tmp_path)
    assert run(["demo", "--out", str(tmp_path)]) == 2
    assert str(tmp_path / Path(name).parts[0]) in capsys.readouterr().err
    assert contents(tmp_path) == before
    assert not studies


@pytest.mark.extended
def test_the_demo_runs_through_its_stages_at_toy_size(tmp_path, monkeypatch):
    def shrink(config):
        data = {"crop": (64, 64), "validation_pairs": 1}
        return changed(config, data=data, optim={"steps": 2}, num_updates=1, validation_updates=1)

    monkeypatch.setenv("OMP_NUM_THREADS", "1")  # The fixture restores what the demo sets.
    monkeypatch.setattr(demo_command, "PAIRS", {"train": 2, "val": 1})
    monkeypatch.setattr(demo_command, "SIZE", (80, 96))
    monkeypatch.setitem(STUDIES, "viper-mini", replace(override(STUDIES["viper-mini"], shrink), seeds=(0,)))
    run_jobs_in_this_process(monkeypatch)
    assert run(["demo", "--out", str(tmp_path)]) == 0
    summary = json.loads((tmp_path / "summary.json").read_text(encoding="utf-8"))
    assert (len(summary["runs"]), summary["missing"]) == (len(STUDIES["viper-mini"].variants), [])
    config = load_config(tmp_path / "runs" / "heads-seed0" / "config.json")
    assert Path(config.model.weights).samefile(tmp_path / "start/runs/decoder-seed1/checkpoints/last.pt")
    assert (tmp_path / "report.html").is_file()


@pytest.mark.slow
def test_the_demo_answers_the_four_questions(tmp_path, monkeypatch, capsys):
    """The verdict is not checked, because it depends on the processor."""
    monkeypatch.setenv("OMP_NUM_THREADS", "1")  # The fixture restores what the demo sets.
    monkeypatch.chdir(tmp_path)
    assert run(["demo"]) == 0
    printed = capsys.readouterr().out
    assert printed.count("Answer:") == 1
    assert "semraft study run viper " in printed.splitlines()[-1]
    page = (tmp_path / "demo" / "report.html").read_text(encoding="utf-8")
    assert all(f'<section id="{name}">' in page for name in ("floors", "steps", "iterations", "pairs"))
    summary = json.loads((tmp_path / "demo" / "summary.json").read_text("utf-8"))
    assert all(entry["interval"] for entry in summary["by_step"])
    (heads,) = (mean["metrics"] for mean in summary["means"] if mean["variant"] == "heads")
    assert heads["miou_pct"] > 50  # Without its own stage, the decoder has 36.
    assert heads["covered_f1_pct"] > 15  # Without its own stage, the head has 7.
    controls = {(entry["variant"], entry["against"]) for entry in summary["controls"]}
    assert controls == {("v1", "v1-no-labels"), ("objects", "objects-no-labels")}
    of_v1 = next(entry for entry in summary["controls"] if entry["variant"] == "v1")
    assert of_v1["smallest_visible"] < 0.01 * of_v1["means"][0]
