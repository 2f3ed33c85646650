"""The kernels of filtering and selection, against slow NumPy references."""

import cv2
import numpy as np
import pytest

from semraft.inference.estimator.scene.kernels import scene_numba
from semraft.inference.estimator.scene.kernels.scene_numba import LANES

HEIGHT, WIDTH = 5, 7


@pytest.mark.parametrize("channels", [2, 9])
def test_spreading_along_links(rng, channels):
    values = rng.random((HEIGHT, WIDTH, channels))
    links = [rng.random(shape, np.float32) for shape in ((HEIGHT, WIDTH - 1), (HEIGHT - 1, WIDTH))]
    reference = values.copy()
    for axis, step in 2 * ((1, 1), (0, 1), (1, -1), (0, -1)):
        lines, link = (np.moveaxis(array, axis, 0)[::step] for array in (reference, links[1 - axis]))
        for index in range(1, len(lines)):
            lines[index] += link[index - 1, :, None] * (lines[index - 1] - lines[index])
    scene_numba.spread_along_links(values, *links, (0,) * channels)
    np.testing.assert_allclose(values, reference, rtol=1e-6)


def test_the_weights_of_cells_are_interpolated_and_normalized(rng):
    cells, fits = (rng.random((*size, LANES), np.float32) for size in ((2, 3), (HEIGHT, WIDTH)))
    weights = np.empty_like(fits)
    scene_numba.weigh_proposals(cells, fits, weights)
    reference = fits * np.pad(cv2.resize(cells, None, fx=2, fy=2), ((0, 1), (0, 1), (0, 0)), "edge")
    np.testing.assert_allclose(weights, reference / reference.sum(axis=2, keepdims=True), rtol=1e-5)


def test_the_targets_of_a_parallax_are_divided_by_a_limited_depth(rng):
    far, parallax, out = (
        rng.random((3, 9), np.float32),
        rng.random(9, np.float32),
        np.empty((2, 9), np.float32),
    )
    scene_numba.targets_of_parallax(
        far, epipole := np.float32([30, -20, -0.5]), parallax, np.float32(0.3), out
    )
    is_limited = (far[2] + parallax * epipole[2] < 0.3) & (far[2] > 0.3)
    assert 0 < is_limited.mean() < 1
    points = far + np.where(is_limited, (0.3 - far[2]) / epipole[2], parallax) * epipole[:, None]
    np.testing.assert_allclose(out, points[:2] / points[2].clip(0.3), rtol=1e-5)


def test_the_parallax_of_targets_is_the_least_squares_solution(rng):
    far, targets, out = (rng.random((rows, 9), np.float32) + 1 for rows in (3, 2, 2))
    epipole = np.float32([30, -20, 0.5])
    scene_numba.parallax_of_targets(far, epipole, targets, out)
    along, offset = targets * epipole[2] - epipole[:2, None], far[:2] - targets * far[2]
    parallax = [
        np.linalg.lstsq(one[:, None], other)[0][0] for one, other in zip(along.T, offset.T, strict=True)
    ]
    np.testing.assert_allclose(out, [parallax, np.hypot(*along)], rtol=1e-3, atol=1e-6)
