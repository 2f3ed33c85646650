"""A study whose runs enter their schedule from a file of weights, and pause before its end."""

from dataclasses import replace
from pathlib import Path

import pytest
import torch

import semraft
from semraft.config import ModelConfig
from semraft.models.weights import build_model
from semraft.results.analysis.initial import from_start, initial_of, scored_starts
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.study_selection import select_runs
from semraft.results.analysis.variants import variants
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
    write_weights("old.pt", 1)


def write_weights(file, seed):
    weights = build_model(ModelConfig(arch="tiny"), seed).state_dict()
    Path(file).parent.mkdir(parents=True, exist_ok=True)
    torch.save({"semraft": 1, "arch": "tiny", "model": weights}, file)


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


def test_each_seed_continues_its_own_file_wherever_the_files_lie(capsys):
    def run_from(weights, *seeds):
        options = ("--model.weights", weights, "--model.arch", "auto", "--optim.steps", "1", "--only", "base")
        return run_study(*options, "--seeds", *seeds)

    pattern = "old/{seed}/a/b/c/d/v1.pt"
    for seed in (1, 7):
        write_weights(pattern.format(seed=seed), seed)
    assert run_from(pattern, "1", "8") == 2
    assert not STUDY.exists()
    assert run_from(pattern.format(seed=1), "1") == 0
    assert run_from(pattern, "1", "7") == 0
    assert f"weights {pattern.format(seed=7)}, steps 1 to 1" in (capsys.readouterr().out)
    Path("old").rename("moved")
    write_weights("moved/8/a/b/c/d/v1.pt", 8)
    assert run_from(pattern.replace("old", "moved"), "1", "7", "8") == 0
    runs = select_runs(STUDY).runs
    firsts = [run.logged[run.splits[0]][0]["epe"] for run in runs]
    assert len(set(firsts)) == 3
    initial = [initial_of(run, run.splits[0], scored_starts(STUDY)) for run in runs]
    assert [run.final(run.splits[0])[1]["epe"] for run in initial] == pytest.approx(firsts, rel=1e-6)
    assert len(variants([replace(run, _variant="") for run in runs])) == 1
    write_weights("moved/7/a/b/c/d/v1.pt", 9)
    assert run_from(pattern.replace("old", "moved"), "1", "7", "8") == 2


@pytest.mark.slow
def test_the_curves_begin_with_the_network_that_the_runs_continue():
    assert run_study(*OPTIONS, "--altered", "unscaled-mask", "--only", "base", "--stop-after", "3") == 0
    run = load_run(RUN)
    (split,) = run.splits
    (initial,) = scored_starts(STUDY)
    assert initial.final(split)[1]["epe"] == pytest.approx(run.logged[split][2]["epe"], rel=1e-6)
    del run.logged[split][2]
    assert list(from_start(run, split, [initial]).logged[split]) == [2, 3]


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--stop-after 2", "--stop-after"),
        ("--stop-after 3 --validate-every 2", "--stop-after"),
        ("--start-step 5", "--start-step"),
        ("--model.weights 5000_raft.pt", "--accept-weights"),
        ("--precision float16", "GPU"),
        ("--model.weights small --model.arch small --altered half-softmax", "half-softmax"),
    ],
)
def test_a_wrong_start_is_refused_before_anything_is_written(options, named, capsys):
    write_weights("5000_raft.pt", 1)
    assert run_study(*OPTIONS, *options.split()) == 2
    printed = capsys.readouterr()
    assert named in printed.err
    assert "Plan" not in printed.out
    assert not STUDY.exists()


@pytest.mark.slow
def test_accepted_weights_stay_accepted_for_further_variants():
    write_weights("5000_raft.pt", 1)
    options = (*OPTIONS, "--model.weights", "5000_raft.pt", "--stop-after", "3")
    assert [run_study(*options, "--only", "base", "--accept-weights"), run_study(*options)] == [0, 0]
