"""The scorecard fails for a worse case or group, and not for noise."""

import numpy as np
import pytest
from benchmarks.results.scorecard import limits
from benchmarks.results.scorecard.cases import GROUPS

RUNS = {("streets", "Fl, %", str(case)): [4.9, 5.0, 5.1] for case in range(16)}
FIRST, *_ = RUNS


def failures(scores, runs=RUNS):
    return {line.key[2]: line.verdict for line in limits.compare(scores, runs) if line.has_failed}


@pytest.mark.parametrize(
    ("first", "others", "expected"),
    [
        (5.3, 5.05, {}),
        (1.0, 1.0, {}),
        (7.0, 4.9, {"0": "WORSE"}),
        (5.4, 5.4, {limits.MEAN: "WORSE", limits.MEAN_RATIO[2]: "WORSE"}),
        (np.nan, 5.0, {"0": "NOT MEASURED", limits.MEAN: "NOT MEASURED"}),
    ],
)
def test_cases_and_their_mean_have_limits(first, others, expected):
    assert failures(dict.fromkeys(RUNS, others) | {FIRST: first}) == expected


@pytest.mark.parametrize("seed", range(limits.STORED_RUNS))
def test_each_stored_run_passes_and_fails_if_all_errors_rise_by_five_percent(seed):
    runs = limits.load_runs()
    scores = {key: stored[seed] for key, stored in runs.items()}
    assert failures(scores, runs) == {}
    risen = {key: 1.05 * score for key, score in scores.items()}
    assert failures(risen, runs)[limits.MEAN_RATIO[2]] == "WORSE"


def test_a_speed_may_neither_fall_nor_vanish_nor_appear():
    speed, other = (("dashcams", "usual speed, m/s", name) for name in ("city", "rain"))
    runs = RUNS | {speed: [10.0, 10.1]}
    assert failures({speed: 8.0}, runs) == {"city": "CHANGED"}
    assert failures({other: 3.0}, runs) == {"city": "NOT MEASURED", "rain": "NOT STORED"}


def test_every_case_has_stored_runs():
    stored = {(group, case) for group, _, case in limits.load_runs()}
    assert stored == {(name, str(case)) for name, group in GROUPS.items() for case in group.cases}
