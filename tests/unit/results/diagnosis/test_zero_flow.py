"""The zero-flow floor, oversized updates, the list of checks, and folders of runs."""

import json
import re
from dataclasses import replace

import pytest

from semraft.cli import main
from semraft.config import changed
from semraft.results.diagnosis.causes import CAUSES
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.update_size import largest_update
from semraft.results.diagnosis.verdict import judge
from semraft.results.report.diagnosis_section import as_text
from semraft.system.quoting import shell_command
from tests.unit.results.diagnosis.made_runs import (
    CONFIG,
    fixed_pairs,
    health,
    made,
    pulse,
    set_from,
    write_run,
)

FLOOR = 2.0


def scored(epe_by_step, split="world-val", floor=FLOOR):
    return [
        {"step": step, "split": split, "epe": epe, "zero_flow_epe": floor}
        for step, epe in epe_by_step.items()
    ]


def diagnosed(folder, metrics, steps, update=1e-4, **optim):
    """Diagnose a run that has reached its last validation, and whose first update had the given size."""
    config = changed(CONFIG, optim={"steps": steps, **optim})
    pulses = [{"step": step, "gradient_norm": 1.0} for step in range(1, metrics[-1]["step"] + 1)]
    healths = [{"step": 1, "moved_update": update}]
    return diagnose(write_run(folder / "run", config=config, pulses=pulses, healths=healths, metrics=metrics))


def names(causes):
    return [cause.name for cause in causes]


@pytest.mark.parametrize(
    ("epe_by_step", "steps", "since"),
    [
        ({100: 2.4, 200: 2.1}, 200, 100),
        ({100: 2.4, 200: 1.9}, 200, 100),  # A collapsed flow ends just below zero flow's error.
        ({100: 2.4, 200: 1.7}, 200, None),
        ({100: 1.5, 200: 2.0}, 200, 200),
        ({50: 2.4, 100: 2.1}, 100, None),  # Too early.
        ({4: 19.0}, 4, None),
        ({100: 2.4, 200: 2.1}, 400, 100),
        ({200: 2.4, 400: 2.1}, 10_000, None),  # The warm-up is not over.
    ],
)
def test_when_a_run_must_beat_zero_flow(tmp_path, epe_by_step, steps, since):
    verdict = diagnosed(tmp_path, scored(epe_by_step), steps).verdict
    assert (verdict.state, verdict.first_step) == ("healthy" if since is None else "worse", since)


def test_every_validation_set_has_its_own_floor(tmp_path):
    found = diagnosed(tmp_path, [*scored({200: 1.0}), *scored({200: 1.0}, "kitti", floor=0.9)], 200)
    assert [symptom.evidence.split(":")[0] for symptom in found.verdict.symptoms] == ["kitti"]


def test_an_extension_that_beats_zero_flow_is_healthy(tmp_path):
    found = diagnosed(tmp_path, scored({200: 2.5, 400: 1.0}), 400, restarts=((200, 2e-3),))
    assert found.verdict.state == "healthy"


def test_without_a_validation_set_the_training_pairs_must_beat_zero_flow(tmp_path):
    config = changed(CONFIG, optim={"steps": 200})
    found = diagnose(write_run(tmp_path / "run", config=config, fixed=fixed_pairs([4.0] * 11)))
    assert found.verdict.outcome.kind == "collapsed"
    assert names(found.verdict.symptoms) == ["no-better-than-zero-flow"]


def test_the_first_update_is_scaled_to_the_highest_rate_so_far():
    assert largest_update(made()) == pytest.approx(25e-3, rel=0.01)  # The schedule starts at peak / 25.
    assert largest_update(made(pulse()[:1])) == pytest.approx(1e-3)
    assert largest_update(made(healths=health()[1:])) is None


@pytest.mark.parametrize(
    ("update", "epe", "steps", "symptoms"),
    [
        (0.4, 1.9, 20, ["oversized-updates"]),
        (0.4, 1.0, 20, []),
        (1e-4, 2.5, 200, ["no-better-than-zero-flow"]),
    ],
)
def test_large_updates_are_a_symptom_only_with_a_poor_error(tmp_path, update, epe, steps, symptoms):
    found = diagnosed(tmp_path, scored({steps: epe}), steps, update)
    assert (names(found.verdict.symptoms), found.cause) == (symptoms, None)
    assert bool(found.command) == bool(symptoms)


@pytest.mark.parametrize(("weights", "state"), [("", "healthy"), ("small", "worse")])
def test_pretrained_weights_tolerate_smaller_updates(tmp_path, weights, state):
    config = changed(CONFIG, model={"weights": weights})
    lines = {"pulses": pulse(), "healths": [{"step": 1, "moved_update": 0.01}], "metrics": scored({120: 1.9})}
    assert diagnose(write_run(tmp_path / "run", config=config, **lines)).verdict.state == state


def test_an_overflow_that_follows_from_oversized_updates_is_no_cause(tmp_path):
    lines = {"pulses": set_from(pulse(), correlation_abs_max=None), "metrics": scored({120: 9.0})}
    found = diagnose(write_run(tmp_path / "run", healths=[{"step": 1, "moved_update": 1.0}], **lines))
    assert (found.verdict.first_step, found.verdict.causes) == (1, ())


def test_a_short_run_confirms_nothing_that_it_cannot_show(tmp_path):
    lines = {"pulses": pulse()[:2], "healths": health()[:1], "metrics": scored({2: 2.5})}
    found = diagnose(write_run(tmp_path / "run", **lines))
    assert found.verdict.state == "healthy"
    assert found.verdict.outcome.kind == "unlearned"
    assert (found.checks["swapped-flow"], found.checks["label-resize"], found.command) == (None, None, "")


def test_each_check_states_its_result(tmp_path):
    lines = set_from(pulse(), onset=50, rate_ratio=10.0)
    text = as_text(diagnose(write_run(tmp_path / "run", pulses=lines, healths=health())), checks=True)
    results = dict(re.findall(r"  - ([a-z ]+): (passes|fails|not checked) \(", text.partition("\nChecks")[2]))
    assert len(results) == len(CAUSES)
    assert (results["learning rate"], results["label resize"]) == ("fails", "passes")


@pytest.mark.parametrize(("gradient_norm", "state"), [(1.0, "healthy"), (0.0, "worse")])
def test_a_run_without_ground_truth_learns_if_a_term_has_a_gradient(tmp_path, gradient_norm, state):
    lines = set_from(pulse(), onset=1, trusted_frac=0.0, gradient_norm=gradient_norm)
    found = diagnose(write_run(tmp_path / "run", pulses=lines, healths=health()))
    assert found.verdict.state == state
    assert found.checks["swapped-flow"] is None


def test_the_list_of_checks_is_behind_an_option(tmp_path, capsys):
    run = write_run(tmp_path / "run", pulses=pulse(), healths=health(), metrics=scored({120: 1.0}))
    assert main.run(["diagnose", str(run)]) == 0
    short = capsys.readouterr().out
    assert main.run(["diagnose", str(run), "--checks"]) == 0
    assert ("swapped flow" in short, "swapped flow" in capsys.readouterr().out) == (False, True)


def test_a_folder_of_runs_gets_one_line_per_run(tmp_path, capsys):
    runs = tmp_path / "runs"
    write_run(runs / "good", pulses=pulse())
    write_run(runs / "bad one", config=replace(CONFIG, seed=1), pulses=set_from(pulse(), rate_ratio=30.0))
    (tmp_path / "other").mkdir()
    (tmp_path / "other" / "config.json").write_text("{}")
    assert main.run(["diagnose", str(tmp_path)]) == 0
    title, bad, good, details = capsys.readouterr().out.splitlines()
    assert ("2 of 2" in title, "learning rate" in bad, "healthy (" in good) == (True, True, True)
    assert details.endswith(shell_command("semraft", "diagnose", runs / "bad one"))
    (runs / "good" / "pulse.jsonl").write_text("corrupt\n")
    assert main.run(["diagnose", str(tmp_path), "--json"]) == 1
    found = json.loads(capsys.readouterr().out)
    assert ([run["state"] for run in found["runs"]], list(found["unreadable"])) == (
        ["worse"],
        [str(runs / "good")],
    )


@pytest.mark.parametrize(("best", "healthy_step"), [(FLOOR, None), (FLOOR / 2, 300)])
def test_a_run_that_never_beat_zero_flow_was_never_healthy(tmp_path, best, healthy_step):
    diagnosis = diagnosed(tmp_path, scored({100: 1.1 * best, 200: best, 300: best, 400: 9, 500: 20}), 500)
    assert diagnosis.to_json()["healthy_step"] == healthy_step
    assert ("healthy" in as_text(diagnosis)) == bool(healthy_step)


def test_a_score_before_a_loss_that_was_not_finite_has_its_step(tmp_path):
    run = write_run(tmp_path / "run", pulses=[{"step": 3, "flow_loss": None}], metrics=scored({0: 0.41}))
    text = as_text(diagnose(run))
    assert "0.41 at step 0" in text
    assert "last 0.41" not in text


@pytest.mark.parametrize(("values", "is_dead"), [((0, 0), True), ((0.3, 0.3), True), ((0, 0.3), False)])
def test_a_paused_run_has_a_dead_term_unless_it_met_its_pixels_after_the_trial(values, is_dead):
    lines = [
        {"step": at, "value_matching": value, "weight_matching": 1} for at, value in enumerate(values, 1)
    ]
    record = replace(made(lines, healths=()), without_gradient=("matching",))
    assert bool(judge(record).symptoms_named("dead-term")) == is_dead
