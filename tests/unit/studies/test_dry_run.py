"""A dry run writes nothing, and adds up the measured costs as the study will run."""

import re
from contextlib import nullcontext
from pathlib import Path

import pytest

from semraft.config import changed
from semraft.studies import costs, trial
from semraft.studies.costs import estimate_run, schedule
from semraft.studies.dry_run import format_duration
from semraft.studies.job import Job
from semraft.training.progress import trial_run
from semraft.training.progress.trial_run import RunCosts, StepCosts, ValidationCosts
from tests.e2e.small_study import STUDY, enter, run_study, write_inputs
from tests.unit.studies.fake_study import BASE

COSTS = RunCosts(
    device="cpu",
    steps=StepCosts(step_s=1, step_bytes=0, waiting_frac=0, loader_remedy=""),
    validation=ValidationCosts(
        scores_s=1000, scores_bytes=0, checkpoint_s=0, checkpoint_bytes=10, saved_pairs_bytes=1
    ),
    repeated_s=0,
    warnings=[],
)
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


def test_times_of_one_size_have_one_unit():
    assert list(map(format_duration, (0.0451, 1.94, 2.1, 94, 600))) == [
        "0.045 s",
        "1.9 s",
        "2.1 s",
        "94 s",
        "10 minutes",
    ]


def test_each_run_takes_the_first_free_slot():
    assert schedule([5, 1, 1, 4], 2) == 6


@pytest.fixture
def study(tmp_path, monkeypatch):
    enter(tmp_path, monkeypatch)
    write_inputs()
    monkeypatch.setattr(costs, "run_trial", trial.time_variants)
    monkeypatch.setattr(trial, "fast_imports", nullcontext)


def list_files():
    return {path: path.stat().st_mtime_ns for path in Path().rglob("*")}


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_a_dry_run_changes_no_file_and_predicts_the_checkpoints(study, capsys, monkeypatch):
    before = list_files()
    assert run_study("--dry-run", "--only", "base", "--jobs", "1") == 0
    assert list_files() == before
    size_mb = float(re.findall(r"about (\S+) MB", capsys.readouterr().out)[0])
    assert run_study("--only", "base") == 0
    written = sum(file.stat().st_size for file in Path("st").rglob("step-*.pt"))
    assert size_mb == pytest.approx(written / 1e6, rel=0.02)  # It includes the scores.
    before = list_files()
    monkeypatch.setattr(trial_run, "MAX_WAITING_PCT", 0)
    assert (
        run_study("--dry-run", "--overwrite", "--optim.steps", "3", "--only", "weighted", "--jobs", "1") == 0
    )
    assert list_files() == before
    assert "loader is the limit" in capsys.readouterr().out


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_a_dry_run_names_the_variant_whose_term_has_no_gradient(study, capsys):
    term = "semraft.Term(values=lambda inputs: torch.stack(list(inputs.flows)).detach().flatten(1).mean(1))"
    text = STUDY.replace("class-weight:0.2,classes=forklift", "dead:1")
    Path("dead.py").write_text(f"import torch\nimport semraft\nTERMS = dict(dead={term})\n{text}", "utf-8")
    assert run_study("--dry-run", "--jobs", "1", file="dead.py") == 0
    assert re.search("weighted: .*no gradient", capsys.readouterr().err)
