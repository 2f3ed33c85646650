"""A study whose runs enter their schedule from a file of weights, and pause before its end."""

from pathlib import Path

import pytest
import torch

import semraft
from semraft.config import ModelConfig
from semraft.models.weights import build_model
from semraft.results.analysis.initial import from_start, scored_starts
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.study_selection import select_runs
from semraft.studies.status import states
from tests.e2e.small_study import RUN, enter, run_study, write_inputs
from tests.unit.results.summaries import summarize_study

pytestmark = pytest.mark.extended

STUDY = Path("st")
OPTIONS = ("--model.weights", "old.pt", "--optim.steps", "5", "--start-step", "2", "--saved-pairs", "1")


@pytest.fixture(autouse=True)
def inputs(tmp_path, monkeypatch):
    enter(tmp_path, monkeypatch)
    write_inputs()
    weights = build_model(ModelConfig(arch="tiny"), 1).state_dict()
    torch.save({"semraft": 1, "arch": "tiny", "model": weights}, "old.pt")


def compared_steps():
    return [run.final(run.splits[0])[0] for run in select_runs(STUDY).runs]


def test_a_paused_study_is_compared_at_its_pause_and_continues_exactly():
    assert run_study(*OPTIONS, "--stop-after", "3") == 0
    assert compared_steps() == [3, 3]
    assert all(run.pair_files for run in select_runs(STUDY).runs)
    assert {row["state"] for row in states(STUDY).values()} == {"paused"}
    summary = summarize_study(STUDY)[1]
    assert "not done" not in summary["verdict"]["headline"]
    assert "after step 2" in summary["setup"]
    assert {mean["step"] for mean in summary["initial"]["means"]} == {2}
    assert {run["step"] for run in summary["runs"]} == {3}

    assert run_study(*OPTIONS) == 0
    assert compared_steps() == [5, 5]
    whole = semraft.train(RUN, "whole")
    torch.testing.assert_close(*(semraft.load(run).state_dict() for run in (RUN, whole)), rtol=0, atol=0)

    assert run_study(*OPTIONS, "--stop-after", "4") == 0
    assert compared_steps() == [4, 4]
    assert run_study(*OPTIONS, "--start-step", "1") == 2


@pytest.mark.slow
def test_the_curves_begin_with_the_network_that_the_runs_continue():
    assert run_study(*OPTIONS, "--altered", "unscaled-mask", "--only", "base", "--stop-after", "3") == 0
    run = load_run(RUN)
    (split,) = run.splits
    (initial,) = scored_starts(STUDY)
    assert initial.final(split)[1]["epe"] == pytest.approx(run.logged[split][2]["epe"], rel=1e-6)
    del run.logged[split][2]
    assert list(from_start(run, split, [initial]).logged[split]) == [2, 3]


@pytest.mark.parametrize("options", ["--stop-after 2", "--stop-after 3 --validate-every 2", "--start-step 5"])
def test_a_wrong_step_is_refused_before_anything_is_written(options, capsys):
    assert run_study(*OPTIONS, *options.split()) == 2
    assert options.split()[0] in capsys.readouterr().err
    assert not STUDY.exists()
