"""A runaway of the upsampling's logits is named, and no other cause is blamed for its collapse."""

import json
import math
from dataclasses import replace
from pathlib import Path

import pytest

from semraft.config import LossConfig, TermConfig
from semraft.results.diagnosis.ranking import ranked_causes
from semraft.results.diagnosis.record import until_step
from semraft.results.diagnosis.rollback import acted_on
from semraft.results.diagnosis.verdict import judge
from semraft.results.report.report import write_report
from tests.unit.results.analysis.fake_runs import make_run
from tests.unit.results.analysis.page import Page
from tests.unit.results.diagnosis.made_runs import CONFIG, ONSET, health, made, pulse, set_from

NAME = "upsampling-collapse"
WITH_V1 = replace(CONFIG, loss=LossConfig(terms=(TermConfig(name="semantic-v1"),)), altered=("half-softmax",))
BIASED = {"share_pct_semantic-v1": 30.0, "floor_semantic-v1": 0.2, "value_semantic-v1": 0.1}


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
    return made(lines, set_from(health(moved=3.0), 10, **BIASED), config)


def test_a_runaway_is_named_with_its_remedy_before_the_error_rises():
    (cause,) = judge(until_step(collapsed_record(), ONSET - 10)).causes
    assert cause.name == NAME
    assert "not collapsed" in cause.evidence
    assert "float32" in cause.evidence


def test_a_collapse_blames_neither_the_term_nor_the_rate():
    record = collapsed_record()
    verdict = judge(record)
    assert [cause.name for cause in verdict.causes] == [NAME]
    assert verdict.symptoms_named("worsening")
    (likely,) = (cause for cause in ranked_causes(record, verdict, Path("run")) if cause.evidence_for)
    assert likely.name == NAME
    assert "--precision float32 --altered --output" in likely.experiment


def test_a_long_run_is_stopped_only_once_its_error_has_risen():
    config = replace(WITH_V1, optim=replace(CONFIG.optim, steps=1000), when_worse="drop-term")
    record = collapsed_record(config)
    assert acted_on(config, judge(until_step(record, ONSET - 10))) is None
    cause = acted_on(config, judge(record))
    assert (cause.name, cause.term) == (NAME, "")


@pytest.mark.parametrize(
    ("mean_logit", "spread"),
    [
        pytest.param(lambda step: 500.0 + step % 7, 2.0, id="large"),
        pytest.param(lambda step: 0.05 * step, 2.0, id="growing slowly"),
        pytest.param(lambda step: -runaway(step), 2.0, id="falling"),
        pytest.param(lambda step: 5.0 * (step > ONSET), 40.0, id="small beside the top logit"),
    ],
)
def test_other_logits_are_no_finding(mean_logit, spread):
    assert judge(made(with_logits(pulse(), mean_logit, spread=spread))).state == "healthy"


def test_weights_that_were_collapsed_from_the_start_are_named():
    (cause,) = judge(made(with_logits(pulse(), lambda step: 900.0, collapse_step=0))).causes
    assert cause.name == NAME


def test_weights_that_saturate_while_the_logits_fall_are_not_blamed_on_the_softmax():
    assert not judge(made(with_logits(pulse(), lambda step: -runaway(step), ONSET))).causes


def test_a_wrong_learning_rate_that_came_first_keeps_the_blame():
    record = made(with_logits(pulse({"rate_ratio": 30.0}, onset=20), runaway, ONSET))
    verdict = judge(record)
    assert [cause.name for cause in verdict.causes] == ["learning-rate"]
    (cause,) = (cause for cause in ranked_causes(record, verdict, Path("run")) if cause.name == NAME)
    assert not cause.evidence_for + cause.evidence_against


def test_a_run_without_the_record_is_not_cleared():
    record = made([{name: line[name] for name in line if "upsampling" not in name} for line in pulse()])
    (cause,) = (cause for cause in ranked_causes(record, judge(record), Path("run")) if cause.name == NAME)
    assert not cause.evidence_against


@pytest.mark.parametrize("is_named", [False, True])
def test_the_report_draws_the_logits_below_the_error_if_they_ran_away(tmp_path, is_named):
    run = make_run(tmp_path / "run", "world-base", 0, 2.0)
    lines = with_logits(pulse(), runaway, ONSET)
    (run / "pulse.jsonl").write_text("".join(f"{json.dumps(line)}\n" for line in lines), "utf-8")
    if is_named:
        (run / "verdict.json").write_text(json.dumps(judge(made(lines)).to_json()), "utf-8")
    write_report([run], tmp_path / "report.html")
    tags = Page((tmp_path / "report.html").read_text("utf-8")).tags
    error, second, *_ = (tag for _, tag in tags if "data-chart" in tag)
    assert error["aria-label"].startswith("Endpoint error")
    assert second["aria-label"].startswith("Top logit") == is_named
    if is_named:
        (curve,) = json.loads(second["data-chart"])["lines"]
        assert curve["y"] == pytest.approx([runaway(step) + 2 for step in curve["x"]], rel=1e-4)
