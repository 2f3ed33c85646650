"""Injected faults are detected during training, identified, and handled by the recovery options."""

import json
from pathlib import Path
from typing import Any

import pytest

from semraft.cli import main
from semraft.training.faults.fault_config import FAULTS, fault_of
from tests.e2e.commands import lines, on_two_processes, semraft
from tests.e2e.jobs import run_jobs_in_this_process

pytestmark = pytest.mark.extended

SHORT = [
    *("--data.world.scenes", "16", "--data.validation-pairs", "2", "--num-updates", "2"),
    *("--validate-every", "30", "--checkpoint-every", "10", "--health-every", "10", "--saved-pairs", "0"),
    *("--device", "cpu", "--precision", "float32"),
]
SMALL = [
    *SHORT,
    *("--optim.batch", "2", "--num-updates", "1", "--validation-updates", "1"),
    *("--data.world.size", "64", "96", "--data.crop", "64", "72"),
]
COLLAPSE_STUDY = Path(__file__).parents[2] / "benchmarks/results/collapse.py"
NAMED = {"v1-weight": "term-too-heavy", "v1-constant": "term-too-heavy"}


def verdict(run: Path) -> dict[str, Any]:
    found: dict[str, Any] = json.loads((run / "verdict.json").read_text("utf-8"))
    return found


@pytest.mark.slow
def test_a_fault_in_the_data_is_named_while_it_trains(tmp_path: Path) -> None:
    run = tmp_path / "run"
    options = [*SMALL, "--optim.steps", "60", "--altered", "label-resize@31", "--output", str(run)]
    done = semraft("train", "fault-label-resize", *options)
    assert "! label-resize since step 31" in done.stderr
    assert done.stderr.index("! label-resize") < done.stderr.index("60/60")
    found = verdict(run)
    assert (found["state"], found["first_step"]) == ("worse", 31)
    assert found["causes"][0]["name"] == "label-resize"
    pulses = [json.loads(line) for line in (run / "pulse.jsonl").read_text("utf-8").splitlines()]
    assert [line["step"] for line in pulses] == list(range(1, 61))


@pytest.mark.slow
def test_an_overflow_ends_the_run_with_its_cause(tmp_path: Path) -> None:
    run = tmp_path / "run"
    options = [*SMALL, "--optim.steps", "30", "--altered", "half-overflow@12", "--output", str(run)]
    done = semraft("train", "fault-half-overflow", *options, check=False)
    assert done.returncode == 1
    assert "Traceback" not in done.stderr
    assert (verdict(run)["state"], verdict(run)["causes"][0]["name"]) == ("diverged", "half-overflow")


@pytest.mark.slow
def test_a_run_stops_when_rollbacks_do_not_help(tmp_path: Path) -> None:
    """The fault returns after each of the three allowed rollbacks."""
    run = tmp_path / "run"
    options = [*SHORT, "--optim.steps", "30", "--altered", "half-overflow@12", "--when-worse", "lower-rate"]
    done = semraft("train", "fault-half-overflow", *options, "--output", str(run), check=False)
    assert done.returncode == 1
    assert "after 3 rollbacks" in done.stderr
    rollbacks = [json.loads(line) for line in (run / "rollbacks.jsonl").read_text("utf-8").splitlines()]
    assert [(line["step"], line["rate_frac"]) for line in rollbacks] == [(10, 0.5)] * 3


@pytest.mark.slow
def test_it_stops_where_it_should(tmp_path: Path) -> None:
    run = tmp_path / "run"
    options = [*SMALL, "--optim.steps", "60", "--altered", "learning-rate@21", "--when-worse", "stop"]
    done = semraft("train", "fault-learning-rate", *options, "--output", str(run), check=False)
    assert done.returncode == 1
    assert "stopped at step 30" in done.stderr
    assert "learning-rate since step 21" in done.stderr
    assert verdict(run)["state"] == "stopped"


@pytest.mark.slow
def test_a_rollback_drops_the_faulty_term(tmp_path: Path) -> None:
    run, again = tmp_path / "run", tmp_path / "again"
    options = [*SHORT, "--optim.steps", "60", "--altered", "v1-weight@25", "--when-worse", "drop-term"]
    done = semraft("train", "fault-v1-weight", *options, "--output", str(run))
    (rollback,) = [json.loads(line) for line in (run / "rollbacks.jsonl").read_text("utf-8").splitlines()]
    assert rollback["dropped"] == "semantic-v1"
    assert rollback["cause"] == "term-too-heavy"
    assert rollback["step"] == 20
    assert rollback["first_step"] == 25
    assert "without semantic-v1" in done.stderr
    found = verdict(run)
    assert found["state"] == "healthy"
    assert "without semantic-v1" in found["rollbacks"][0]
    pulses = [json.loads(line) for line in (run / "pulse.jsonl").read_text("utf-8").splitlines()]
    assert [line["step"] for line in pulses] == list(range(1, 61))
    assert ["weight_semantic-v1" in line for line in pulses] == [True] * 20 + [False] * 40
    names = [
        chosen["name"] for chosen in json.loads((run / "config.json").read_text("utf-8"))["loss"]["terms"]
    ]
    assert names == ["matching", "semantic-v1"]
    # The result must equal a run that has the term for the first 20 steps only.
    semraft("train", "--from", str(run), "--output", str(again), "--altered")
    before = [line for line in lines(run) if line["step"] <= 20]
    assert before == [line for line in lines(again) if line["step"] <= 20]


@pytest.mark.slow
@pytest.mark.parametrize("wish", ["stop", "drop-term"])
def test_a_growing_term_does_not_collapse_a_longer_run(tmp_path, wish):
    options = (
        "--model.arch small --weights small --data.crop 64 96 --data.world.size 64 128 --optim.batch 1 "
        "--num-updates 3 --validation-updates 3 --optim.steps 240 --optim.learning-rate 1e-4 "
        "--loss.terms semantic-v1:150,ramp=600 --data.validation-pairs 24 --validate-every 60 "
        "--data.world.seed 5"
    )
    run = tmp_path / "run"
    command = ["train", "world-base", *options.split(), "--when-worse", wish, "--out", str(run)]
    done = semraft(*command, check=False)
    errors_px = [line["epe"] for line in lines(run) if line["split"] == "world-val"]
    assert "semantic-v1" in done.stderr
    if wish == "stop":
        assert (done.returncode, verdict(run)["state"]) == (1, "stopped")
        assert sum(error > 1.25 * errors_px[0] for error in errors_px) <= 2
    else:
        assert (done.returncode, verdict(run)["state"]) == (0, "healthy")
        assert errors_px[-1] < 1.05 * errors_px[0]


@pytest.mark.slow
def test_two_processes_go_back_together(tmp_path: Path) -> None:
    run = tmp_path / "run"
    options = [*SHORT, "--optim.steps", "60", "--altered", "v1-weight@25", "--when-worse", "drop-term"]
    done = on_two_processes("train", "fault-v1-weight", *options, "--output", str(run))
    assert "without semantic-v1" in done.stderr
    assert verdict(run)["state"] == "healthy"
    assert len((run / "rollbacks.jsonl").read_text("utf-8").splitlines()) == 1
    assert len((run / "pulse.jsonl").read_text("utf-8").splitlines()) == 60


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_every_fault_recipe_is_found(fault: str, tmp_path: Path) -> None:
    run = tmp_path / "run"
    done = semraft("train", f"fault-{fault}", "--output", str(run), check=False)
    found = verdict(run)
    planted = fault_of(json.loads((run / "config.json").read_text("utf-8"))["altered"]).step
    assert found["causes"][0]["name"] == NAMED.get(fault, fault)
    assert found["first_step"] == pytest.approx(planted, rel=0.1)
    assert "upsampling-collapse" not in done.stderr + json.dumps(found)


@pytest.mark.slow
def test_the_study_of_the_collapse_runs_at_toy_size(tmp_path, monkeypatch):
    run_jobs_in_this_process(monkeypatch)
    options = (
        "--only v1,v1-half-softmax --seeds 1 --optim.steps 2 --validate-every 1 --log-every 1 "
        "--data.validation-pairs 2"
    )
    assert main.run(["study", "run", str(COLLAPSE_STUDY), *options.split(), "--out", str(tmp_path)]) == 0
    answer = json.loads((tmp_path / "summary.json").read_text("utf-8"))["verdict"]["headline"]
    assert '"v1-half-softmax"' in answer
    assert 'with "v1"' in answer


@pytest.mark.slow
def test_v1_and_a_softmax_in_float16_collapse_the_upsampling(tmp_path):
    options = ["--only", "v1,v1-half-softmax", "--seeds", "1", "--out", str(tmp_path / "study")]
    semraft("study", "run", str(COLLAPSE_STUDY), *options)
    sound, half = (tmp_path / "study/runs" / f"{name}-seed1" for name in ("v1", "v1-half-softmax"))
    assert verdict(sound)["state"] == "healthy"
    assert [cause["name"] for cause in verdict(half)["causes"]] == ["upsampling-collapse"]
    sound_px, half_px = (
        [line["epe"] for line in lines(run) if line["split"] == "panned-val"][-1] for run in (sound, half)
    )
    assert half_px > 1.1 * sound_px
