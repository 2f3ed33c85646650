"""The direction in which the sweep expects a street to come nearer."""

import numpy as np
import pytest

from semraft.inference.estimator.scene.background.plane_sweep import _step_costs
from semraft.inference.estimator.scene.correspondence.matching import prepare_pair
from tests.unit.inference.estimator.scene.street import street


def step_costs(epipole):
    return _step_costs(prepare_pair(*street()[:2], None), np.float32(epipole))


@pytest.mark.parametrize("sign", [-1, 1], ids=["forward", "backward"])
def test_walls_come_nearer_away_from_the_epipole_and_the_ground_downward(sign):
    (rise, fall), (rise_down, fall_down) = step_costs(sign * np.array([101, 70, 1]))
    assert (rise[:50] > fall[:50]).all()
    assert (rise[51:] < fall[51:]).all()
    assert (rise_down < fall_down).all()


def test_a_camera_that_looks_sideways_prefers_neither_side():
    (rise, fall), _ = step_costs([260, 0, 0])
    np.testing.assert_array_equal(rise, fall)
