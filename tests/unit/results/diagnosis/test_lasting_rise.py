"""`when_worse` acts on a lasting rise of the error in a long run, and not on noise or a bias."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from benchmarks.results import guard, long_runs

from semraft.config import changed
from semraft.results.diagnosis.diagnose import Diagnosis
from semraft.results.diagnosis.record import Series
from semraft.results.diagnosis.rollback import acted_on, plan
from semraft.results.diagnosis.verdict import judge
from semraft.results.report.diagnosis_section import overview

CONFIG = changed(long_runs.EMPTY.config, when_worse="drop-term")
HEALTHY = (2.0, 1.2, 1.1, 1.06, 1.04, 1.03, 1.02, 1.01, 1.0)


def validated(*curves, training=None):
    """Return the record of a run with a biased V1 that has validated every 5,000 steps."""
    steps = 5000 * np.arange(len(curves[0]))
    sets = {f"set{n}": Series(steps=steps, values={"epe": np.array(one)}) for n, one in enumerate(curves)}
    record = long_runs.term(guard.BIASED_V1)(np.random.default_rng(0))
    fixed_pairs = Series(steps=steps, values={"epe": np.array(training or curves[0])})
    return guard.record_at(replace(record, validation=sets, fixed_pairs=fixed_pairs), int(steps[-1]) + 1)


@pytest.mark.parametrize(
    ("curves", "back_to"),
    [
        pytest.param([HEALTHY], None, id="falling"),
        pytest.param([(*HEALTHY, 1.14, 1.14, 1.14, 1.14)], None, id="small"),
        pytest.param([(*HEALTHY, 1.9)], None, id="once"),
        pytest.param([(*HEALTHY, 1.9, 1.3)], None, id="recovering"),
        pytest.param([(*HEALTHY, 1.5, 1.5, 1.0)], None, id="recovered"),
        pytest.param([(*HEALTHY, 1.04, 1.2, 1.3)], 40_000, id="slow"),
        pytest.param([(*HEALTHY, 1.5, 1.5, 1.0, 0.99, 1.5, 1.5)], 60_000, id="again"),
        pytest.param([(1.3, 2.0, 2.5)], 0, id="from the start"),
        pytest.param([(1.3, 1.8, 1.8)], None, id="warm-up"),
    ],
)
def test_a_biased_term_is_dropped_only_after_a_lasting_rise(curves, back_to):
    verdict = judge(validated(*curves))
    assert verdict.symptoms_named("term-biased")
    reason = acted_on(CONFIG, verdict)
    if back_to is None:
        assert reason is None
    else:
        rollback = plan(CONFIG, reason, 90_000, range(0, 90_000, 1000))
        assert (rollback.step, rollback.dropped) == (back_to, "semantic-v1")


def test_a_run_that_gives_up_a_set_for_its_training_data_is_not_stopped():
    assert acted_on(CONFIG, judge(validated((1.3, 2.0, 2.5), training=(2.0, 1.5, 1.2)))) is None


@pytest.mark.parametrize(
    ("errors", "back_to"),
    [
        ((*HEALTHY, np.inf), None),
        ((*HEALTHY, 1.5, np.inf), 40_000),
        ((*HEALTHY, np.inf, np.inf), 40_000),
    ],
)
def test_a_flow_that_is_not_finite_is_acted_on_as_a_rise_is(errors, back_to):
    reason = acted_on(CONFIG, judge(validated(errors)))
    assert (reason and reason.healthy_step) == back_to


def test_a_dropped_term_is_not_blamed_again():
    reason = acted_on(changed(CONFIG, loss={"terms": ()}), judge(validated((*HEALTHY, 1.5, 1.5))))
    assert (reason.name, reason.term) == ("divergence", "")


def test_an_extension_is_not_stopped_for_the_rise_before_it():
    record = validated((*HEALTHY, 1.6, 1.6, 1.6, 1.6))
    config = changed(CONFIG, optim={"restarts": ((50_000, 1e-5),)})
    verdict = judge(replace(record, config=config))
    assert verdict.outcome.kind == "diverged"
    assert acted_on(config, verdict) is None


@pytest.mark.parametrize(("rise", "is_stopped"), [(0.05, False), (1.0, True)])
def test_the_training_error_protects_a_run_without_validations(rise, is_stopped):
    record = replace(guard.Simulation(rise=rise).draw(np.random.default_rng(0)), validation={})
    reason = acted_on(CONFIG, judge(record))
    assert (reason is not None) == is_stopped
    if is_stopped:
        assert reason.healthy_step <= guard.ONSET < reason.first_step


@pytest.mark.extended
def test_the_guard_acts_on_the_step_after_the_second_high_validation():
    step, _ = guard.find_stop(validated((*HEALTHY, 1.2, 1.3, 1.4)))
    assert step == 50_001
    assert not any(map(guard.find_stop, guard.late_records()[:2]))


def test_an_overview_counts_a_recovered_run_as_healthy():
    records = {
        "recovered": validated((*HEALTHY, 1.9, 1.9, 1.0, 1.0)),
        "diverged": validated((*HEALTHY, 2.5, 3.0)),
    }
    without_details = {"experiments": None, "against": None, "other": None, "notes": (), "cut_logs": ()}
    diagnoses = [
        Diagnosis(
            run=Path(name), record=record, optim=record.config.optim, verdict=judge(record), **without_details
        )
        for name, record in records.items()
    ]
    assert [diagnosis.outcome for diagnosis in diagnoses] == list(records)
    assert overview(None, diagnoses).startswith("1 of 2 runs are healthy\n")
