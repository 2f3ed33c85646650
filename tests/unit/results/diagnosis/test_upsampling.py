"""In the record of a run, rising logits, saturated weights and their cause are kept apart."""

import json
import math
from dataclasses import replace

import pytest

from semraft.config import LossConfig, TermConfig
from semraft.results.diagnosis.causes import CAUSES
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.record import until_step
from semraft.results.diagnosis.rollback import acted_on
from semraft.results.diagnosis.verdict import judge
from semraft.results.report.diagnosis_section import charts
from tests.unit.results.diagnosis.made_runs import (
    CONFIG,
    ONSET,
    fixed_pairs,
    health,
    made,
    pulse,
    set_from,
    write_run,
)

NAME = "upsampling-collapse"
WITH_V1 = replace(CONFIG, loss=LossConfig(terms=(TermConfig(name="semantic-v1"),)), altered=("half-softmax",))
BIASED = {"share_pct_semantic-v1": 30.0, "floor_semantic-v1": 0.2, "value_semantic-v1": 0.1}
HEAVY = {"share_pct_semantic-v1": 90.0, "floor_semantic-v1": 0.2, "value_semantic-v1": 0.002}
RISING = fixed_pairs((1.2, 1.2, 1.2, 1.2, 2.4, 2.4, 2.4))
LONG = replace(WITH_V1, optim=replace(CONFIG.optim, steps=1000), when_worse="drop-term")


def runaway(step):
    """Return a mean logit that doubles every eight steps, and reaches 30 at ONSET."""
    return min(30.0, 30 * 2 ** ((step - ONSET) / 8))


def with_logits(lines, mean_logit, collapse_step=math.inf, spread=2.0):
    return [
        line
        | {
            "upsampling_mean_logit": mean_logit(line["step"]),
            "upsampling_top_logit": mean_logit(line["step"]) + spread,
            "upsampling_top_weight": 0.99 if line["step"] >= collapse_step else 0.4,
        }
        for line in lines
    ]


def collapsed_record(config=WITH_V1):
    lines = with_logits(pulse({"epe_px": 2.0, "first_epe_px": 2.0, "gradient_norm": 5.0}), runaway, ONSET)
    return made(lines, set_from(health(moved=3.0), 10, **BIASED), config, RISING)


def test_a_runaway_is_named_with_its_remedy_before_the_error_rises():
    verdict = judge(until_step(collapsed_record(), ONSET - 10))
    (cause,) = verdict.symptoms_named("rising-logits")
    assert verdict.causes == ()
    assert "not collapsed" in cause.evidence
    assert "remove --altered half-softmax" in cause.evidence


def test_a_collapse_blames_neither_the_term_nor_the_rate():
    record = collapsed_record()
    verdict = judge(record)
    assert [cause.name for cause in verdict.causes] == [NAME]


def test_a_long_run_is_stopped_only_once_its_error_has_risen():
    record = collapsed_record(LONG)
    assert acted_on(LONG, judge(until_step(record, ONSET - 10))) is None
    cause = acted_on(LONG, judge(record))
    assert (cause.name, cause.term) == (NAME, "")


@pytest.mark.parametrize(
    ("mean_logit", "spread"),
    [
        pytest.param(lambda step: 500.0 + step % 7, 2.0, id="large"),
        pytest.param(lambda step: 0.05 * step, 2.0, id="growing slowly"),
        pytest.param(lambda step: -runaway(step), 2.0, id="falling"),
        pytest.param(lambda step: runaway(step) / 10 - 3, 4.0, id="returning to zero"),
        pytest.param(lambda step: 5.0 * (step > ONSET), 40.0, id="small beside the top logit"),
    ],
)
def test_other_logits_are_no_finding(mean_logit, spread):
    assert judge(made(with_logits(pulse(), mean_logit, spread=spread), config=WITH_V1)).state == "healthy"


def causes_of(record):
    return [cause.name for cause in judge(record).causes]


@pytest.mark.parametrize("config", [WITH_V1, LONG], ids=["short", "long"])
@pytest.mark.parametrize("collapse_step", [math.inf, 100])
def test_a_runaway_does_not_hide_a_heavy_term(config, collapse_step):
    lines = with_logits(pulse({"epe_px": 2.0, "first_epe_px": 2.0}), runaway, collapse_step)
    record = made(lines, set_from(health(), **HEAVY), config, RISING)
    assert judge(record).symptoms_named("term-dominant")
    assert causes_of(record) == []
    assert acted_on(config, judge(record)).term == "semantic-v1"


def test_a_harmless_runaway_does_not_explain_a_rising_error():
    lines = with_logits(pulse({"epe_px": 2.0, "first_epe_px": 2.0, "gradient_norm": 5.0}), runaway)
    record = made(lines, health(moved=3.0), LONG, RISING)
    assert causes_of(record) == []
    assert acted_on(LONG, judge(record)).name == "divergence"


PLUGIN = {"plugins": [{"name": "mine.py", "sha256": "0", "parts": ["architecture mine"]}]}
EDIT = {"edits": [{"after_step": 0, "files": {"models/update.py": "0"}}]}


@pytest.mark.parametrize(
    ("environment", "precision", "is_named"),
    [({}, "float16", False), (PLUGIN, "float32", False), (PLUGIN, "bfloat16", True), (EDIT, "float16", True)],
)
def test_only_a_softmax_that_can_have_been_rounded_is_named(tmp_path, environment, precision, is_named):
    config = replace(CONFIG, precision=precision)
    run = write_run(tmp_path / "run", config=config, pulses=with_logits(pulse(), runaway, ONSET))
    (run / "environment.json").write_text(json.dumps(environment), "utf-8")
    found = diagnose(run)
    assert found.verdict.symptoms[0].name == "saturated-upsampling"
    assert [cause.name for cause in found.verdict.causes] == [NAME] * is_named
    assert any("mean logit rose" in note for note in found.notes) != is_named


@pytest.mark.parametrize("last_step", [2, 120])
def test_a_saturation_from_the_start_is_attributed_to_the_initial_weights(last_step):
    lines = with_logits(pulse()[:last_step], lambda step: 900.0, collapse_step=0)
    verdict = judge(made(lines, config=WITH_V1))
    assert [(cause.name, cause.first_step) for cause in verdict.causes] == [("initial-weights", 1)]
    assert acted_on(WITH_V1, verdict) is None


def test_initial_weights_that_recover_are_not_blamed_for_a_later_collapse():
    lines = with_logits(pulse(), runaway, ONSET)
    lines[:8] = set_from(lines[:8], 0, upsampling_top_weight=0.95)
    assert judge(made(lines[:20], config=WITH_V1)).state == "healthy"
    assert causes_of(made(lines, config=WITH_V1)) == [NAME]


def test_weights_that_saturate_while_the_logits_fall_are_not_blamed_on_the_softmax():
    record = made(with_logits(pulse(), lambda step: -runaway(step), ONSET), config=WITH_V1)
    assert causes_of(record) == []


@pytest.mark.parametrize(("step", "is_noted"), [(20, False), (900, True)])
def test_flat_weights_get_a_note_after_the_start(tmp_path, step, is_noted):
    line = pulse()[0] | {"step": step, "upsampling_top_weight": 0.12}
    found = diagnose(write_run(tmp_path / "run", config=LONG, pulses=[line]))
    assert any("flat" in note for note in found.notes) == is_noted


def test_a_wrong_learning_rate_that_came_first_keeps_the_blame():
    record = made(with_logits(pulse({"rate_ratio": 30.0}, onset=20), runaway, ONSET), config=WITH_V1)
    verdict = judge(record)
    assert [cause.name for cause in verdict.causes] == ["learning-rate"]


def test_a_run_without_the_record_is_not_cleared():
    record = made([{name: line[name] for name in line if "upsampling" not in name} for line in pulse()])
    assert CAUSES[NAME].check(record) is None


def test_the_diagnosis_draws_the_logits_of_a_rounded_softmax(tmp_path):
    run = write_run(tmp_path / "run", pulses=with_logits(pulse(), runaway, ONSET), config=WITH_V1)
    (chart,) = (chart for chart in charts(diagnose(run)) if chart.title == "upsampling top logit")
    (curve,) = chart.curves
    assert curve.y == pytest.approx([runaway(step) + 2 for step in curve.x], rel=1e-4)
