"""The interpolation of the parallax, against exact planes."""

import numpy as np
import pytest

from semraft.inference.estimator.scene.background.local_planes import fit_local_planes
from semraft.inference.estimator.scene.correspondence.affinities import cut_outlines, find_affinities

Y, X = np.indices((60, 192), np.float32)
NO_OBJECTS = np.zeros(X.shape, np.int32)
FORWARD = -80, -60, -1
"""The epipole of a camera that drives toward the point (40, 30) of the half grid."""


def fill(parallax, known, epipole=FORWARD, objects=NO_OBJECTS, road=None):
    affinities = find_affinities(np.zeros((*X.shape, 3), np.uint8))
    cut_outlines(affinities, objects)
    given = np.where(known, parallax, 99).astype(np.float32)
    return fit_local_planes(given, known, np.ones_like(X), affinities, np.float32(epipole), road, X >= 0)


def test_planes_fill_a_hole_and_stop_at_an_outline():
    objects = (X > 100).astype(np.int32)
    hole = (np.abs(X - 100) < 12) & (np.abs(Y - 30) < 15)
    parallax = np.where(objects > 0, 30 - 0.1 * X, 0.2 * Y)
    assert np.abs(fill(parallax, ~hole, objects=objects) - parallax)[hole].max() < 0.1


@pytest.mark.parametrize(
    ("epipole", "hedge"),
    [
        (FORWARD, 0.5 * (X - 40)),
        ((80, 60, 1), 0.5 * (X - 40)),
        ((300, -42, -0.7), 0.15 * (X + 150 / 0.7)),
        ((400, 0, 0), np.full_like(X, 50)),
    ],
    ids=["forward", "backward", "oblique", "sideways"],
)
def test_a_rough_surface_continues_along_the_path(epipole, hedge, rng):
    filled = fill(hedge + rng.normal(0, 2, X.shape), np.abs(X - 140) < 2, epipole)
    assert np.abs(filled / np.maximum(hedge, 1) - 1)[:, -1].max() < 0.05


def test_a_clean_wall_keeps_facing_the_camera(rng):
    filled = fill(50 + rng.normal(0, 0.05, X.shape), X < 140)
    assert np.abs(filled - 50).max() < 1


def test_only_a_surface_above_the_ground_is_made_upright():
    slope = 20 + 0.5 * Y
    ground, raised = (fill(slope, np.abs(Y - 30) < 4, road=factor * slope) for factor in (0.9, 0.5))
    assert np.abs(ground - slope)[:, 150].max() < 1
    assert np.ptp(raised[:, 150]) < 0.2 * np.ptp(slope)


def test_matches_behind_a_surface_count_less_than_matches_in_front(rng):
    strays = 10 * (rng.random(X.shape) < 0.2)
    behind, in_front = (fill(50 + sign * strays, X < 140, (400, 0, 0)).mean() - 50 for sign in (-1, 1))
    assert -0.2 < behind < 0 < 2 < in_front
