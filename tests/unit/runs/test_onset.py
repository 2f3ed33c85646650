"""The onset of a rise is dated neither before it nor long after it, whatever the curve's shape and noise."""

import numpy as np
import pytest
from benchmarks.results.onsets import RISES, SHARE_LOSS, Simulation

from semraft.runs.course import Curve, find_course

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


def test_a_negative_placeholder_does_not_date_the_rise():
    assert date([*PLATEAU, -1, 2.2, 2.17, 2.21, 3.1, 4.0, 5.2]) == (10, 11)


def test_a_very_long_curve_is_dated_to_the_validation(rng):
    errors = np.where(np.arange(20_000) < 12_345, 2, 3) * rng.lognormal(0, 0.02, 20_000)
    assert date(errors.tolist()) == (12_345, 12_346)


@pytest.mark.extended
@pytest.mark.parametrize("name", RISES)
def test_at_most_one_in_twenty_studies_is_misdated(name):
    early, late = Simulation(0.04).count_misdated(name, 20, np.random.default_rng(0))
    assert max(early, late) <= 1


def test_healthy_studies_raise_no_alarm():
    assert Simulation(0.04).count_alarms(40, np.random.default_rng(0)) == 0


@pytest.mark.parametrize("noise", ["normal", "correlated"])
def test_a_share_that_scatters_raises_an_alarm_only_if_it_falls(noise):
    simulation = Simulation(0.03, noise, validations=200)
    assert simulation.count_worse_shares(0, 40, np.random.default_rng(0)) <= 1
    assert simulation.count_worse_shares(SHARE_LOSS, 10, np.random.default_rng(0)) == 10


def test_a_spike_that_has_passed_does_not_hide_the_fall_of_a_share():
    errors = [40, 38, 37, 37.5, 36.5, 37, 80, 36, 37, 36.5, 46, 47, 46.5, 47]
    assert find_course(Curve(range(1, 15), errors, metric="1px")).onset == 11
