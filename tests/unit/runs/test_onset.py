"""The onset of a rise is dated neither before it nor long after it, whatever the curve's shape and noise."""

import numpy as np
import pytest
from benchmarks.results.onsets import Simulation

from semraft.runs.course import Curve, find_course
from semraft.runs.onset import fit_onsets

PLATEAU = [3.4, 2.6, 2.3, 2.2, 2.15, 2.2]


def date(errors):
    onset = find_course(Curve(range(1, len(errors) + 1), errors)).rise.onset
    return onset.healthy_step, onset.first_step


def test_one_lucky_validation_does_not_date_the_rise():
    assert date([*PLATEAU, 2.08, 1.99, 2.33, 2.24, 2.10, 2.91, 3.47, 4.2, 5.0]) == (11, 12)


def test_a_spike_that_has_passed_does_not_date_the_rise():
    assert date([*PLATEAU, 9, 8, 7, 2.2, 2.17, 2.21, 3.1, 3.0, 3.2]) == (12, 13)


def test_a_rise_that_partly_recedes_is_dated_by_its_beginning():
    assert date([*PLATEAU, 9, 7, 5, 4, 3.6, 3.5, 3.5]) == (6, 7)


def test_a_very_long_curve_is_dated_to_the_validation(rng):
    errors = np.where(np.arange(20_000) < 12_345, 2, 3) * rng.lognormal(0, 0.02, 20_000)
    assert date(errors.tolist()) == (12_345, 12_346)


def test_a_noisy_curve_follows_the_precise_ones_but_a_clear_one_keeps_its_date():
    steps = range(5000, 100_001, 5000)
    precise = Curve(steps, [2 + max(0, step - 55_000) / 7500 for step in steps])
    shares = [0.8, 0.84, 0.85, 0.839, 0.884, 0.811, 0.911, 0.807, 0.817, 0.841, 0.857]
    shares += [0.716, 0.675, 0.66, 0.6, 0.59, 0.53, 0.5, 0.47, 0.43]
    noisy = Curve(steps, [100 * (1 - share) for share in shares], metric="1px")
    early = Curve(steps, [2 + (step > 20_000) for step in steps])
    onsets = fit_onsets([(steps, curve.logs) for curve in (precise, noisy, early)])
    assert onsets == [(55_000, 60_000), (55_000, 60_000), (20_000, 25_000)]


@pytest.mark.slow
@pytest.mark.parametrize("train_every", [1000, 5000])
def test_simulated_event_files_are_dated_and_raise_no_alarm(train_every):
    simulation = Simulation(0.04, train_every)
    assert simulation.count_misdated("linear", 4, np.random.default_rng(0)) == (0, 0)
    assert simulation.count_alarms(4, np.random.default_rng(0)) == 0


def test_a_share_that_scatters_has_risen_only_if_it_falls(rng):
    for fall in (0, 0.12):
        shares = (0.82 - fall * (np.arange(200) > 110)) * rng.normal(1, 0.03, (10, 200))
        curves = (Curve(range(200), (100 * (1 - share)).tolist(), metric="1px") for share in shares)
        assert {curve.levels.has_risen for curve in curves} == {fall > 0}


def test_a_spike_that_has_passed_does_not_hide_the_fall_of_a_share():
    errors = [40, 38, 37, 37.5, 36.5, 37, 80, 36, 37, 36.5, 46, 47, 46.5, 47]
    assert find_course(Curve(range(1, 15), errors, metric="1px")).onset == 11


def test_a_later_rise_of_another_curve_does_not_postpone_a_clear_one():
    early, late = [3.1, 7.0, 5.0, 3.8, 5.9, 5.6, 5.9], [3.1, 2.6, 2.3, 2.2, 4.2, 3.3, 2.7]
    onsets = fit_onsets([(range(0, 700, 100), np.log(errors)) for errors in (early, late)])
    assert onsets == [(0, 100), (300, 400)]
