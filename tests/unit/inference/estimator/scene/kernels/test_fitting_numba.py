"""The kernels of the iterative fits, compared with NumPy."""

import cv2
import numpy as np
import pytest
from scipy import ndimage

from semraft.inference.estimator.scene.ego_motion.robust import (
    RobustLoss,
    cauchy_weight,
    fit_robustly,
    geman_mcclure_weight,
)
from semraft.inference.estimator.scene.kernels import fitting_numba


@pytest.mark.parametrize(
    ("loss", "weigh"), [(RobustLoss.CAUCHY, cauchy_weight), (RobustLoss.GEMAN_MCCLURE, geman_mcclure_weight)]
)
def test_a_robust_fit_equals_reweighted_least_squares(loss, weigh):
    rng = np.random.default_rng(0)
    rows = rng.normal(size=(40, 2, 3))
    wanted = rows @ (1, -2, 3) + rng.standard_cauchy((40, 2))
    expected = np.ones(3)
    for scale in (4, 2, 1):
        weights = weigh(((rows @ expected - wanted) ** 2).sum(axis=1) / scale**2)
        weighted = (rows * weights[:, None, None]).reshape(-1, 3).T
        expected = np.linalg.solve(weighted @ rows.reshape(-1, 3) + np.eye(3) / 2, weighted @ wanted.ravel())
    found, misses = fit_robustly(rows, wanted, np.ones(3), (4, 2, 1), loss, ridge=0.5)
    np.testing.assert_allclose(found, expected)
    np.testing.assert_allclose(misses, ((rows @ expected - wanted) ** 2).sum(axis=1))


def test_the_epipolar_step_follows_the_slopes_of_the_distances_and_the_prior():
    rng = np.random.default_rng(0)
    first, second = (np.c_[rng.normal(0, 0.3, (9, 2)), np.ones(9)] for _ in range(2))
    translation, expected = np.array([0.6, 0, -0.8]), np.array([0.6, 0.001, -0.8])

    def evaluate(angles):
        rotation, misses = cv2.Rodrigues(angles)[0], np.empty(9)
        step = fitting_numba.fit_epipolar(
            first, second, 300.0, 2.0, np.full(3, 1e12), expected, rotation, translation, misses
        )
        return misses, step

    misses, step = evaluate(np.zeros(3))
    np.testing.assert_allclose(step[3:], expected - translation, atol=1e-8)
    slopes = np.array([(evaluate(1e-6 * axis)[0] - misses) / 1e-6 for axis in np.eye(3)])
    weighted = slopes / (4 + misses**2) / 9
    turn = -np.linalg.solve(weighted @ slopes.T + np.eye(3), weighted @ misses)
    np.testing.assert_allclose(step[:3], turn, atol=2e-3)
    assert np.abs(turn).max() > 0.05


def test_the_alignment_takes_the_steps_of_lucas_and_kanade_and_ignores_points_outside():
    rng = np.random.default_rng(0)
    gray = 8 * cv2.GaussianBlur(rng.normal(size=(40, 60)).astype(np.float32), (0, 0), 3)
    features = np.dstack([gray, *(4 * one for one in np.gradient(gray)[::-1]), gray])
    points = rng.uniform((-5, 0), (60, 39), (200, 2))
    terms = np.c_[np.ones(200), points / 30 - 1]

    def read(coefficients):
        x, y = points.T + coefficients @ terms.T
        maps = [ndimage.map_coordinates(features[..., at], (y, x), order=1) for at in range(3)]
        return *maps, (x >= 0) & (x <= 59) & (y >= 0) & (y <= 39)

    true, expected = np.array([[1.5, 0.4, 0], [-1, 0, 0.3]]), np.zeros((2, 3))
    wanted = read(true)[0]
    for _ in range(8):
        brightness, slope_x, slope_y, inside = read(expected)
        jacobian, misses = np.vstack([slope_x * terms.T, slope_y * terms.T]) / 4, wanted - brightness
        weighted = jacobian * inside / (1 + (misses / 0.3) ** 2)
        normal = weighted @ jacobian.T
        step = np.linalg.solve(normal + (1e-3 * np.trace(normal) / 6 + 1e-6) * np.eye(6), weighted @ misses)
        expected += step.reshape(2, 3)
        if np.abs(step).max() < 0.02:
            break
    fitting_numba.align_motion(features, wanted, terms, points.T.copy(), 4, found := np.zeros((2, 3)))
    np.testing.assert_allclose(found, expected, atol=1e-4)
    np.testing.assert_allclose(found, true, atol=0.1)


def test_a_group_grows_over_near_matches_with_one_motion():
    x, y = np.mgrid[:100:5, :20:5].reshape(2, -1).astype(np.float32)
    starts = np.stack([np.where(x > 70, x + 100, x), y])
    ends = starts * np.float32(1.05) + np.float32(3)
    ends[:, 5] += 20
    is_near = np.linalg.norm(starts[:, None] - starts[..., None], axis=0) < 25
    motion, group = np.array([[1.0, 0, 3], [0, 1, 3]]), x < 10
    assert fitting_numba.grow_group(starts, ends, is_near, 3.0, 6, motion, group)
    assert group.tolist() == ((x <= 70) & (np.arange(len(x)) != 5)).tolist()
    center, flow = starts[:, group].mean(axis=1), (ends - starts)[:, group]
    centered = starts[:, group] - center[:, None]
    gradient = np.linalg.solve(centered @ centered.T + 50 * np.eye(2), centered @ flow.T).T
    np.testing.assert_allclose(
        motion, np.c_[np.eye(2) + gradient, flow.mean(1) - gradient @ center], atol=1e-4
    )
    assert not fitting_numba.grow_group(starts, ends, is_near, 3.0, 70, motion, group)
