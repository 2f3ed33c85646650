"""The robust fits recover a known geometry from noisy matches with outliers."""

import cv2
import numpy as np
import pytest

from semraft.inference.estimator.scene.correspondence.matching import prepare_pair
from semraft.inference.estimator.scene.ego_motion.camera import decompose, to_parallax_model
from semraft.inference.estimator.scene.ego_motion.epipolar import fit_fundamental, sampson_distances
from semraft.inference.estimator.scene.ego_motion.road import find_road
from semraft.inference.estimator.scene.ego_motion.robust import cauchy_weight, geman_mcclure_weight
from semraft.inference.estimator.scene.ego_motion.shutter import fit_row_shift, row_terms
from semraft.inference.estimator.scene.foreground.rigid_body import _fit_epipole
from semraft.sample.geometry.camera import to_homogeneous

INTRINSICS = np.array([[200.0, 0, 160], [0, 200, 60], [0, 0, 1]])
ROTATION = cv2.Rodrigues(np.array([0.004, -0.02, 0.002]))[0]
NOISE_PX = 0.1
TOLERANCE = 0.5 / 200


@pytest.mark.parametrize(
    ("weigh", "loss"), [(cauchy_weight, np.log1p), (geman_mcclure_weight, lambda s: s / (1 + s))]
)
def test_a_weight_is_the_slope_of_its_loss(weigh, loss):
    squared = np.array([0, 0.3, 1, 20])
    slopes = (loss(squared + 1e-5) - loss(squared - 1e-5)) / 2e-5
    np.testing.assert_allclose(weigh(squared), slopes, rtol=1e-6)


def corrupt(targets):
    """Add noise to positions (2, ...), and move a fifth of them far to one side."""
    rng = np.random.default_rng(1)
    is_outlier = rng.random(targets.shape[1:]) < 0.2
    return targets + rng.normal(0, NOISE_PX, targets.shape) + is_outlier * rng.uniform(3, 15, targets.shape)


def match_points(rotation, translation):
    """Return the pixels (2, N) of random points, and their corrupted pixels after a motion."""
    rng = np.random.default_rng(0)
    starts = rng.uniform((0, 0), (320, 120), (600, 2))
    points = np.linalg.solve(INTRINSICS, to_homogeneous(starts).T) * rng.uniform(4, 20, 600)
    moved = INTRINSICS @ (rotation @ points + translation[:, None])
    return starts.T, corrupt(moved[:2] / moved[2])


@pytest.mark.parametrize("direction", [(0.28, 0, -0.96), (0, -0.28, 0.96)], ids=["forward", "backward"])
def test_the_motion_of_the_camera(direction):
    matches = match_points(ROTATION, np.array(direction))
    first, second = (np.linalg.solve(INTRINSICS, to_homogeneous(xy.T).T) for xy in matches)
    fit = fit_fundamental(first, second, TOLERANCE)
    rotation, translation = decompose(fit.matrix, first, second)
    np.testing.assert_allclose(rotation, ROTATION, atol=2e-3)
    np.testing.assert_allclose(translation, direction, atol=5e-3)
    assert fit.inlier_frac == pytest.approx(0.8, abs=0.05)


def draw_rays(rng):
    """Return the exact rays (3, N) of a forward motion."""
    first = np.linalg.solve(INTRINSICS, to_homogeneous(rng.uniform((0, 0), (320, 120), (600, 2))).T)
    moved = ROTATION @ (first * rng.uniform(4, 20, 600)) + [[0.1], [0], [-1]]
    return first, moved / moved[2]


@pytest.mark.extended
def test_the_motion_is_found_among_few_inliers():
    failures = 0
    for seed in range(20):
        rng = np.random.default_rng(seed)
        first, exact = draw_rays(rng)
        second = exact.copy()
        second[:2] += rng.normal(0, np.where(rng.random(600) < 0.4, NOISE_PX, 25), (2, 600)) / 200
        fit = fit_fundamental(first, second, TOLERANCE)
        failures += sampson_distances(fit.matrix[None], first, exact)[0].mean() > TOLERANCE
    assert failures <= 1


@pytest.mark.parametrize("shake_px", [0, 1.5])
def test_the_rows_are_shifted_only_under_a_rolling_shutter(shake_px):
    rng = np.random.default_rng(0)
    first, second = draw_rays(rng)
    second[:2] = corrupt(200 * second[:2]) / 200
    first[1] += shake_px / 200 * np.sin(9 * first[1] + 1)
    rigid = fit_fundamental(first, second, TOLERANCE)
    fit, shift = fit_row_shift(first, second, row_terms(200 * first[1] + 60, 120), 200.0, rigid)
    assert (shift is None) == (shake_px == 0)
    assert (rigid.inlier_frac > 0.75) == (shake_px == 0)
    assert fit.inlier_frac > 0.75


@pytest.mark.extended
def test_a_bouncing_bus_is_rarely_taken_for_a_rolling_shutter():
    """It fills more than half of its rows, so a shift of those rows does lower the cost."""
    mistakes = 0
    for seed in range(30):
        rng = np.random.default_rng(seed)
        first, second = draw_rays(rng)
        second[:2] += rng.normal(0, NOISE_PX, (2, 600)) / 200
        on_bus = (np.abs(first[1] - 0.05) < 0.1) & (first[0] > -0.15)
        second[1, on_bus] += 1 / 200
        rigid = fit_fundamental(first, second, TOLERANCE)
        _, shift = fit_row_shift(first, second, row_terms(200 * first[1] + 60, 120), 200.0, rigid)
        mistakes += shift is not None
    assert mistakes <= 4


def test_the_epipole_of_a_body():
    epipole = _fit_epipole(*match_points(np.eye(3), np.array([0.3, -0.05, -1])))
    np.testing.assert_allclose(epipole[:2] / epipole[2], (100, 70), atol=1)


def find_road_in(parallax_at, rows=slice(None)):
    """Return the road that these rows of a scene give, and the scene's true parallax."""
    image = np.zeros((120, 320, 3), np.uint8)
    pair = prepare_pair(image, image)
    camera = to_parallax_model(INTRINSICS, ROTATION, np.array([0, 0, -1.0]), pair.pixels)
    truth = parallax_at(*pair.pixels)
    parallax = truth.clip(0)
    parallax[:, :30] = 0.25  # A wall's matches lie on their epipolar lines, so only the loss rejects them.
    voters = np.zeros(truth.shape, bool)
    voters[rows] = True
    return find_road(pair, camera, corrupt(camera.targets(parallax)).astype(np.float32), voters), truth


def test_the_plane_of_a_banked_road():
    road, truth = find_road_in(lambda x, y: (y - 60 + 0.03 * (x - 160)) / 330)
    np.testing.assert_allclose(road[30:], truth[30:], atol=5e-4)


def test_a_wall_ahead_is_not_a_road():
    assert find_road_in(lambda x, y: np.full_like(x, 0.1))[0] is None


def test_one_row_of_matches_does_not_give_a_road():
    assert find_road_in(lambda x, y: (y - 60) / 330, rows=50)[0] is None
