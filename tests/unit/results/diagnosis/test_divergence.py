"""A rise must exceed the noise of its curve, and the diagnosis reports a divergence without acting on it."""

from dataclasses import replace

import numpy as np
import pytest

from semraft.config import changed
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.diagnosis.divergence import Curve, find_rise
from semraft.results.diagnosis.rollback import acted_on
from semraft.results.diagnosis.verdict import judge
from semraft.results.report.diagnosis_section import as_text
from tests.unit.results.diagnosis.made_runs import (
    CONFIG,
    ONSET,
    pulse,
    record_of,
    set_from,
    validation,
    write_run,
)


def draw_batches(count, noise, rise, rng):
    """Return errors that fall to a plateau, and then grow by the fraction `rise` over the second half."""
    progress = np.arange(1, count + 1) / count
    errors = (1 + np.exp(-12 * progress)) * (1 + 2 * rise * (progress - 0.5).clip(0))
    return Curve(np.arange(1, count + 1), errors * rng.lognormal(0, noise, count), is_of_batches=True)


@pytest.mark.extended
@pytest.mark.parametrize(("count", "noise"), [(30, 0.1), (100, 0.2), (1000, 0.3)])
def test_noise_is_rarely_a_rise_and_rarely_hides_one(count, noise, rng):
    healthy, doubling = (
        [find_rise(draw_batches(count, noise, rise, rng)) for _ in range(20)] for rise in (0, 1)
    )
    assert sum(map(bool, healthy)) <= 1
    assert all(doubling)
    assert np.median([rise.first_step for rise in doubling]) == pytest.approx(0.55 * count, rel=0.1)


def test_one_hard_batch_is_no_rise_but_one_validation_is(rng):
    curve = draw_batches(20, 0.01, 0, rng)
    curve.errors[-1] *= 10
    assert find_rise(curve) is None
    assert find_rise(curve._replace(is_of_batches=False)).first_step == 20


def test_the_wild_errors_of_a_diverged_run_are_not_taken_for_noise():
    errors = np.array([2.3, 2.7, 2.2, 3, 3.1, 2.2, 5.1, 2, 3, 8.1, 41.9, 11.6, 72.5, 14.4, 46, 18.7])
    assert find_rise(Curve(np.arange(1, 17), errors, is_of_batches=True)).first_step == 10


def test_the_diagnosis_dates_a_divergence_and_not_its_older_cause(tmp_path):
    pulses = set_from(pulse({"epe_px": 3.0}), 1, rate_ratio=3.0)
    diagnosis = diagnose(
        write_run(tmp_path / "run", pulses=pulses, metrics=validation((2, 1.9, 1.8, 4, 4, 4)))
    )
    assert (diagnosis.verdict.state, diagnosis.verdict.first_step) == ("diverged", 1)
    state, *remarks = as_text(diagnosis).splitlines()
    assert f"diverged since step {ONSET} " in state
    assert any("122% on world-val" in remark for remark in remarks)


def test_a_divergence_begins_after_the_last_unharmed_validation(tmp_path):
    scores = validation((2, 1.9, 1.8, 1.81, 4, 4))
    verdict = judge(record_of(tmp_path / "run", pulses=pulse({"epe_px": 3.0}), metrics=scores))
    assert [symptom.first_step for symptom in verdict.symptoms_named("divergence")] == [81]


def test_when_worse_waits_for_a_lasting_rise(tmp_path):
    record = record_of(tmp_path / "run", pulses=pulse({"epe_px": 3.0}), metrics=validation((2, 1.9, 1.8, 4)))
    verdict = judge(record)
    only_divergence = tuple(verdict.symptoms_named("divergence"))
    assert only_divergence
    assert acted_on(CONFIG, replace(verdict, causes=only_divergence, symptoms=only_divergence)) is None


@pytest.mark.parametrize(
    ("times", "steps", "is_diverged"), [(1.3, 1000, False), (2.0, 1000, True), (1.3, 120, True)]
)
def test_a_small_rise_in_the_warm_up_counts_only_at_the_end(times, steps, is_diverged, tmp_path):
    config = changed(CONFIG, optim={"steps": steps, "warm_up_frac": 0.07})
    scores = validation((2, 2, 2, 2 * times, 2 * times, 2 * times))
    pulses = set_from(set_from(pulse(), 1, epe_px=1.0, true_length_px=4.0), epe_px=times)
    record = record_of(tmp_path / "run", config=config, pulses=pulses, metrics=scores)
    assert (judge(record).state == "diverged") == is_diverged
