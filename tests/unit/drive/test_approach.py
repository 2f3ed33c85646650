"""Tests of the time to collision from the flow and the labels of several frames."""

import numpy as np
import pytest

from semraft.drive.approach import Approach, update_approach


def follow(flow_gain, jitter=0.0, whole=range(8)):
    """Return the last estimate for a car that is 30 frames away in the first of eight frames."""
    approach = Approach()
    for frame in range(8):
        height = round(3000 / (30 - frame) * (1 + jitter * (-1) ** frame))
        down = np.indices((height, 50))[0] * flow_gain / (29 - frame)
        approach, frames = update_approach(approach, down, np.ones(down.shape, bool), 1, frame in whole)
    return frames


def test_a_growing_label_corrects_a_flow_that_misses_the_growth():
    assert follow(flow_gain=0.3) == pytest.approx(23, rel=0.05)
    assert follow(flow_gain=0.3, whole=()) > 60


def test_the_flow_outweighs_a_label_that_jitters():
    assert follow(flow_gain=1, jitter=0.15) == pytest.approx(23, rel=0.05)


def test_a_distant_object_gets_no_time():
    down = np.indices((12, 20))[0] / 10
    assert update_approach(Approach(), down, np.ones(down.shape, bool), 1, True)[1] is None


def test_the_time_runs_on_after_the_border_has_cut_the_label():
    assert follow(flow_gain=0.5, whole=range(6)) == pytest.approx(23, rel=0.1)
