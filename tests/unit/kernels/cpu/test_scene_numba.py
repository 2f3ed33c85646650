"""The kernels of the rigid-scene refinement, against slow NumPy references."""

import numpy as np
from scipy import ndimage

from semraft.kernels.cpu import scene_numba

HEIGHT, WIDTH, LEVELS = 5, 7, 16


def test_sweep_costs(rng):
    features1, features2 = rng.integers(0, 60, (2, HEIGHT, WIDTH, 4), np.uint8)
    far = np.stack([*np.indices((HEIGHT, WIDTH))[::-1] + 0.013, np.ones((HEIGHT, WIDTH))]).astype(np.float32)
    epipole, levels = np.array([4, -2, 0], np.float32), np.arange(LEVELS, dtype=np.float32) / 8
    costs = np.empty((HEIGHT, WIDTH, LEVELS), np.uint8)
    codes = (features.view(np.uint32)[..., 0] for features in (features1, features2))
    scene_numba.sweep_costs(*codes, far, epipole, levels, 33, 72, costs)
    x, y = far[:2, ..., None] + epipole[:2, None, None, None] * levels
    matches = features2[np.rint(y).astype(int).clip(0, HEIGHT - 1), np.rint(x).astype(int).clip(0, WIDTH - 1)]
    distance = np.abs(matches.astype(int) - features1[:, :, None])[..., :3].sum(axis=3)
    inside = (x >= 0) & (y >= 0) & (x <= WIDTH - 1) & (y <= HEIGHT - 1)
    np.testing.assert_array_equal(costs, np.where(inside, np.minimum(distance, 72), 33))


def test_average_and_priors(rng):
    costs = rng.integers(0, 72, (HEIGHT, WIDTH, LEVELS), np.uint8)
    levels, out = np.linspace(0, 1, LEVELS, dtype=np.float32), np.empty_like(costs)
    slope, expected, pull, lowest = (
        rng.random((4, HEIGHT, WIDTH), np.float32) * np.float32([5, 1, 9, 1])[:, None, None]
    )
    scene_numba.average_and_add_priors(costs, levels, slope, expected, pull, lowest, np.float32(14), out)
    reference = ndimage.uniform_filter(costs.astype(float), (3, 3, 1), mode="nearest")
    reference += pull[..., None] * np.minimum(np.abs(levels - expected[..., None]) * slope[..., None], 1)
    reference += 14 * np.clip((lowest[..., None] - levels) * slope[..., None], 0, 1)
    assert np.abs(out - reference).max() <= 0.501


def test_semi_global_costs_and_their_minimum(rng):
    costs = rng.integers(0, 100, (HEIGHT, WIDTH, LEVELS), np.uint8)
    jumps = [rng.integers(20, 200, shape, np.int16) for shape in ((HEIGHT, WIDTH - 1), (HEIGHT - 1, WIDTH))]
    total, reference = np.zeros(costs.shape, np.int16), np.zeros(costs.shape, int)
    scene_numba.semi_global_costs(costs, *jumps, np.int16(15), total)
    apart = np.abs(np.arange(LEVELS) - np.arange(LEVELS)[:, None])
    for axis, step in ((1, 1), (1, -1), (0, 1), (0, -1)):
        values, jump, sums = (
            np.moveaxis(array, axis, 0)[::step] for array in (costs, jumps[1 - axis], reference)
        )
        path = values[0].astype(int)
        sums[0] += path
        for index in range(1, len(values)):
            penalty = np.where(apart > 1, jump[index - 1, :, None, None], 15 * apart)
            path = values[index] + (path[:, None] + penalty).min(axis=2) - path.min(axis=1, keepdims=True)
            sums[index] += path
    np.testing.assert_array_equal(total, reference)
    best = np.empty((1, 1), np.float32)
    scene_numba.best_levels(np.rint(100 * (np.arange(LEVELS) - 6.3) ** 2).astype(np.int16)[None, None], best)
    assert abs(best[0, 0] - 6.3) < 0.01


def test_spreading_along_links(rng):
    values = rng.random((HEIGHT, WIDTH, 3))
    links = [rng.random(shape, np.float32) for shape in ((HEIGHT, WIDTH - 1), (HEIGHT - 1, WIDTH))]
    reference = values.copy()
    for axis, step in 2 * ((1, 1), (0, 1), (1, -1), (0, -1)):
        lines, link = (np.moveaxis(array, axis, 0)[::step] for array in (reference, links[1 - axis]))
        for index in range(1, len(lines)):
            lines[index] += link[index - 1, :, None] * (lines[index - 1] - lines[index])
    scene_numba.spread_along_links(values, *links)
    np.testing.assert_allclose(values, reference, rtol=1e-9)
