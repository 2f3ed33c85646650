"""Symptoms from comparing validations with the initial weights, and from comparing iterations."""

import json
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from semraft.cli import main
from semraft.config import DataConfig, ModelConfig
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.validation_symptoms import refinements_undone, worse_than_start
from tests.unit.results.diagnosis.made_runs import CONFIG, STEPS, pulse, record_of, validation, write_run

START = (14.2, 9.8, 7.5, 6.0, 5.3, 5.1, 4.8, 4.01)
"""The error per iteration of the initial weights, and of trained weights that converge sooner but drift."""
AFTER = (13.4, 7.8, 5.0, 3.8, 3.4, 3.35, 3.6, 5.39)
FASTEST = {"below": (0.70, 0.64), "middle": (1.59, 2.06), "fast": (13.9, 19.3)}


def line(step: int, split: str, errors_px: Sequence[float], **more: float) -> dict[str, Any]:
    """Return a validation line with the error after each iteration."""
    iterations = {f"epe_iter_{number:03d}": error for number, error in enumerate(errors_px)}
    return {"step": step, "split": split, "epe": errors_px[-1], **iterations, **more}


def by_speed(now: bool) -> dict[str, float]:
    speeds = ("speed_0_10", "speed_10_40", "speed_40")
    errors = {f"epe_{name}": FASTEST[of][now] for name, of in zip(speeds, FASTEST, strict=True)}
    return errors | {f"valid_{name}": part for name, part in zip(speeds, (300.0, 480.0, 220.0), strict=True)}


def fine_tuned(folder: Path) -> Path:
    """Write a run that got worse on KITTI and better on its training data."""
    data = DataConfig(train="world", validation=("kitti", "world"), root="kitti=/k")
    lines = [
        line(0, "kitti", START, **by_speed(False)),
        line(0, "world-val", (2.0, 1.81)),
        line(60, "kitti", (13.0, 8.0, 5.5, 4.2, 3.6, 3.6, 3.82, 4.98), **by_speed(True)),
        line(60, "world-val", (1.6, 1.2)),
        line(STEPS, "kitti", AFTER, **by_speed(True)),
        line(STEPS, "world-val", (1.5, 1.02)),
    ]
    config = replace(CONFIG, data=data, num_updates=4, validation_updates=8)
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
    overall, by_speed, by_iteration = worse["evidence"].split("; ")
    assert re.match("kitti: .*5.39.*step 120.*4.01", overall)
    assert re.search("13.90 -> 19.30.*above 40.*1.59 -> 2.06.*10 to 40.*0.70 -> 0.64.*below 10", by_speed)
    assert re.match("better.*iteration 7.*4.80 -> 3.60.*worse", by_iteration)
    (undone,) = [entry for entry in found["symptoms"] if entry["name"] == "refinements-undone"]
    assert re.match("kitti: .*3.35.*iteration 6.*5.39.*iteration 8", undone["evidence"])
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


@pytest.mark.parametrize(
    ("validations", "since"),
    [
        ([(3.0, 2.0, 2.5)], STEPS),
        ([(3.0, 2.0, 2.1)], None),
        ([(0.3, 0.2, 0.25)], None),
        ([(3.0, 2.0, 2.5), (3.0, 2.0, 2.5)], 60),
        ([(3.0, 2.0, 2.5), (3.0, 2.0, 1.9)], None),
        ([(3.0, 2.0, 2.6), (3.0, 2.0, 2.5), (3.0, 2.0, 2.5)], None),
        ([(3.0, 2.0, 2.1), (3.0, 2.0, 2.5), (3.0, 2.0, 2.5)], 60),
        ([(2.5,)], None),
        ([(3.0, 2.0, *(12 * [2.1]), 2.9)], None),
        ([(3.0, 2.0, *(13 * [2.1])), (3.0, 2.0, *(12 * [2.1]), 2.9), (3.0, 2.0, *(12 * [2.1]), 2.9)], 60),
    ],
)
def test_refinements_that_undo_earlier_ones(
    tmp_path: Path, validations: Sequence[Sequence[float]], since: int | None
) -> None:
    steps = (0, 60, STEPS)[-len(validations) :]
    lines = [line(step, "kitti", errors) for step, errors in zip(steps, validations, strict=True)]
    found = list(refinements_undone(record_of(tmp_path / "run", pulses=pulse(), metrics=lines)))
    assert [finding.first_step for finding in found] == ([] if since is None else [since])


def test_an_untrained_network_raises_no_alarm_about_iterations(tmp_path: Path) -> None:
    pulses = [entry | {"first_epe_px": entry["true_length_px"]} for entry in pulse()]
    lines = [line(step, "kitti", (3.0, 3.5)) for step in (60, STEPS)]
    record = record_of(tmp_path / "run", pulses=pulses, metrics=lines)
    assert not list(refinements_undone(record))
    given = replace(record, config=replace(record.config, model=ModelConfig(weights="small")))
    assert len(list(refinements_undone(given))) == 1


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
