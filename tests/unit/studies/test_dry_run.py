"""A dry run writes nothing, and adds up the measured costs as the study will run."""

import re
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from semraft.config import changed
from semraft.studies import costs, trial
from semraft.studies.costs import estimate_run, schedule
from semraft.studies.job import Job
from semraft.training.progress import run_costs
from semraft.training.progress.run_costs import RunCosts, StepCosts, ValidationCosts
from tests.e2e.small_study import enter, run_study, write_inputs
from tests.unit.studies.fake_study import BASE

STEPS = StepCosts(
    start_s=0, step_s=1, render_s=0, workers=0, loading_frac=0, loader_remedy="", is_scaled=False
)
VALIDATION = ValidationCosts(
    sets_s=1000,
    fixed_pairs_s=0,
    checkpoint_s=0,
    checkpoint_bytes=10,
    scores_bytes=0,
    saved_pairs_s=0,
    saved_pairs_bytes=1,
    is_scaled=False,
)
COSTS = RunCosts("cpu", STEPS, VALIDATION)
CONFIG = changed(BASE, optim={"steps": 100, "batch": 2}, validate_every=30)
TUNED = changed(CONFIG, model={"weights": "small"})


def job_until(step):
    return Job(study=Path(), variant="base", seed=0, steps=step)


@pytest.mark.parametrize(
    ("config", "end", "done", "steps", "validations"),
    [
        (CONFIG, 100, None, 100, 4),
        (TUNED, 100, None, 100, 5),
        (TUNED, 100, 60, 40, 2),
        (CONFIG, 60, None, 60, 2),
        (CONFIG, 130, 95, 35, 3),
        (changed(TUNED, start_step=80), 100, None, 20 + 32, 3),
        (TUNED, 0, None, 0, 1),
    ],
    ids=["new", "fine-tuned", "resumed", "paused", "extended", "entered", "initial weights"],
)
def test_a_run_costs_its_remaining_steps_and_validations(config, end, done, steps, validations):
    assert estimate_run(config, job_until(end), done, COSTS) == (
        steps + 1000 * validations,
        10 * validations + 1,
    )


def test_a_scene_is_rendered_only_once_in_a_run():
    config = changed(CONFIG, data={"train": "world", "world": {"scenes": 50}})
    rendering = COSTS._replace(steps=replace(STEPS, render_s=0.5))
    seconds = [estimate_run(config, job_until(100), None, each)[0] for each in (COSTS, rendering)]
    assert seconds[1] - seconds[0] == 0.5 * (50 + 16)


def test_each_run_takes_the_first_free_slot():
    assert schedule([5, 1, 1, 4], 2) == 6


@pytest.fixture
def study(tmp_path, monkeypatch):
    def measure_here(requests):
        return [trial.measure_variants(request) for request in requests]

    enter(tmp_path, monkeypatch)
    write_inputs()
    monkeypatch.setattr(costs, "run_trials", measure_here)
    monkeypatch.setattr(trial, "fast_imports", nullcontext)
    monkeypatch.setattr(run_costs, "MAX_STEPS", 1)


def list_files():
    return {path: path.stat().st_mtime_ns for path in Path().rglob("*")}


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_a_dry_run_changes_no_file_and_predicts_the_checkpoints(study, capsys, monkeypatch):
    before = list_files()
    assert run_study("--dry-run", "--only", "base") == 0
    assert list_files() == before
    size_mb = float(re.findall(r"about (\S+) MB", capsys.readouterr().out)[0])
    assert run_study("--only", "base") == 0
    written = sum(file.stat().st_size for file in Path("st").rglob("step-*.pt"))
    assert size_mb == pytest.approx(written / 1e6, rel=0.02)  # It includes the scores.
    before = list_files()
    monkeypatch.setattr(run_costs, "MAX_WAITING_PCT", 0)
    assert run_study("--dry-run", "--overwrite", "--optim.steps", "3", "--only", "weighted") == 0
    assert list_files() == before
    assert "loader is the limit" in capsys.readouterr().out
