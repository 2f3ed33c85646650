"""The laws of `find_outcome` hold for any errors."""

import math
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from semraft.runs.course import Curve
from semraft.runs.outcome import KINDS, Evidence, find_outcome
from tests.tiers import search_size

pytestmark = pytest.mark.extended

ZERO_FLOW_PX = 7.0
ERRORS = st.one_of(st.floats(0.05, 30), st.floats(1.8, 2.6), st.floats(5.5, 8))
"""Many errors lie close to each other, or to zero flow's."""
thorough = settings(max_examples=search_size(100, 400), deadline=None, derandomize=True)


@st.composite
def runs(draw):
    first = draw(st.integers(0, 1))
    steps = [100 * at for at in range(first, draw(st.integers(2, 12)))]

    def curve():
        errors = draw(st.lists(ERRORS, min_size=len(steps), max_size=len(steps)))
        return Curve(steps, errors, draw(st.sampled_from([ZERO_FLOW_PX, ZERO_FLOW_PX, math.nan])))

    return Evidence(
        training=curve() if draw(st.booleans()) else None,
        validations={split: curve() for split in ("kitti", "viper-val")[: draw(st.integers(0, 2))]},
        is_trial=draw(st.integers(0, 9)) == 0,
        is_young=draw(st.booleans()),
        must_beat_zero_flow=draw(st.booleans()),
        settled_step=draw(st.sampled_from([0, 0, 150])),
    )


@thorough
@given(runs(), st.data())
def test_higher_last_errors_never_improve_an_outcome(run, data):
    def raised(curve):
        count = data.draw(st.integers(0, len(curve.errors)))
        factors = st.sampled_from([1.05, 1.2, 2, 10, *([math.inf] if count == 1 else [])])
        factor = data.draw(factors)
        kept = len(curve.errors) - count
        return curve._replace(errors=[*curve.errors[:kept], *(factor * e for e in curve.errors[kept:])])

    higher = replace(
        run,
        training=run.training and raised(run.training),
        validations={split: raised(curve) for split, curve in run.validations.items()},
    )
    assert KINDS.index(find_outcome(higher).kind) >= KINDS.index(find_outcome(run).kind)


@thorough
@given(runs(), st.floats(1, 1000))
def test_a_run_at_or_above_zero_flow_is_not_sound(run, times):
    lost = Curve([100, 200], [times * ZERO_FLOW_PX] * 2, ZERO_FLOW_PX)
    outcome = find_outcome(replace(run, validations={**run.validations, "lost": lost}))
    assert outcome.kind in ("unlearned", "collapsed", "diverged")
    assert outcome.kind == "diverged" or "lost" in outcome.splits
