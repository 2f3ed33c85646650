"""Symptoms from comparing validations with the initial weights."""

import json
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from semraft.cli import main
from semraft.config import DataConfig
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.validation_symptoms import worse_than_start
from tests.unit.results.diagnosis.made_runs import CONFIG, STEPS, pulse, record_of, validation, write_run


def fine_tuned(folder: Path) -> Path:
    """Write a run that got worse on KITTI and better on its training data."""
    data = DataConfig(train="world", validation=("kitti", "world"), root="kitti=/k")
    errors = {"kitti": (4.01, 4.98, 5.39), "world-val": (1.81, 1.2, 1.02)}
    lines = [
        {"step": 60 * number, "split": split, "epe": epe}
        for split, curve in errors.items()
        for number, epe in enumerate(curve)
    ]
    config = replace(CONFIG, data=data)
    return write_run(folder, config=config, pulses=pulse(), metrics=lines)


def test_a_run_that_is_worse_than_where_it_began_is_named_first(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    run = fine_tuned(tmp_path / "run")
    assert main.run(["diagnose", str(run), "--json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert (found["state"], found["first_symptom"]["name"]) == ("worse", "worse-than-start")
    (worse,) = [entry for entry in found["symptoms"] if entry["name"] == "worse-than-start"]
    assert worse["first_step"] == 60
    assert re.match("kitti: .*5.39.*step 120.*4.01", worse["evidence"])
    assert (found["causes"], found["cause"]) == ([], None)


def made_of(folder: Path, epe_px: Sequence[float], steps: Sequence[int], last_step: int = STEPS) -> Record:
    lines = [
        {"step": step, "split": "kitti", "epe": value} for step, value in zip(steps, epe_px, strict=True)
    ]
    return record_of(folder, pulses=pulse()[:last_step], metrics=lines)


@pytest.mark.parametrize(
    ("epe_px", "steps", "last_step", "since"),
    [
        ((4.0, 5.4), (0, STEPS), STEPS, STEPS),
        ((4.0, 5.4), (0, 60), 70, None),
        ((4.0, 5.4, 5.3), (0, 30, 60), 70, 30),
        ((4.0, 5.4, 3.9), (0, 60, STEPS), STEPS, None),
        ((4.0, 3.9, 5.4, 5.4), (0, 30, 60, 90), 100, 60),
        ((4.0, 4.3), (0, STEPS), STEPS, None),
        ((0.2, 0.28), (0, STEPS), STEPS, None),
        ((4.0, 5.4), (60, STEPS), STEPS, None),
        ((4.0,), (0,), STEPS, None),
    ],
)
def test_when_a_run_is_worse_than_its_start(
    tmp_path: Path, epe_px: Sequence[float], steps: Sequence[int], last_step: int, since: int | None
) -> None:
    """The error must exceed the initial one by 10 % and 0.1 px, twice in a row or at the end."""
    found = list(worse_than_start(made_of(tmp_path / "run", epe_px, steps, last_step)))
    assert [finding.first_step for finding in found] == ([] if since is None else [since])


def test_the_initial_validation_does_not_count_as_the_best(tmp_path: Path) -> None:
    """The errors are too close to the start for `worse-than-start`, but would be a rise from a best one."""
    values = [2.0, 2.18, 2.18, 2.17, 2.17, 2.17, 2.17]
    lines = [entry | {"step": entry["step"] - 20} for entry in validation(values)]
    assert diagnose(write_run(tmp_path / "run", pulses=pulse(), metrics=lines)).verdict.state == "healthy"


def test_pairs_that_are_trained_on_are_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run = write_run(tmp_path / "run", pulses=pulse(), metrics=validation([2.0, 1.9]))
    sets = {
        "kitti": {"ids": ["000000", "000001"], "trained_on": 2},
        "world-val": {"ids": ["a"], "trained_on": 0},
    }
    (run / "environment.json").write_text(json.dumps({"data": {"validation": sets}}))
    assert main.run(["diagnose", str(run)]) == 0
    assert "! kitti: 2 of 2 validation pairs" in capsys.readouterr().out
    (run / "environment.json").write_text("{}")
    assert not any("validation pairs" in note for note in diagnose(run).notes)
