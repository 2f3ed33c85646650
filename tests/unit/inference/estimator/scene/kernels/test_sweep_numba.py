"""The kernels of the plane sweep, against slow NumPy references."""

import numpy as np
import pytest
from scipy import ndimage

from semraft.inference.estimator.scene.kernels import sweep_numba

HEIGHT, WIDTH, LEVELS = 5, 7, 48


def test_sweep_costs(rng):
    features1, features2 = rng.integers(0, 60, (2, HEIGHT, WIDTH, 4), np.uint8)
    far = np.stack([*np.indices((HEIGHT, WIDTH))[::-1] + 0.013, np.ones((HEIGHT, WIDTH))]).astype(np.float32)
    epipole, levels = np.array([4, -2, 0], np.float32), np.arange(LEVELS, dtype=np.float32) / 32
    costs = np.empty((HEIGHT, WIDTH, LEVELS), np.uint8)
    codes = (features.view(np.uint32)[..., 0] for features in (features1, features2))
    sweep_numba.sweep_costs(*codes, far, epipole, levels, 33, 72, costs)
    x, y = far[:2, ..., None] + epipole[:2, None, None, None] * levels
    matches = features2[np.rint(y).astype(int).clip(0, HEIGHT - 1), np.rint(x).astype(int).clip(0, WIDTH - 1)]
    distance = np.abs(matches.astype(int) - features1[:, :, None])[..., :3].sum(axis=3)
    inside = (x >= 0) & (y >= 0) & (x <= WIDTH - 1) & (y <= HEIGHT - 1) & (matches[..., 3] > 0)
    np.testing.assert_array_equal(costs, np.where(inside, np.minimum(distance, 72), 33))


def test_average_and_priors(rng):
    costs = rng.integers(0, 72, (HEIGHT, WIDTH, LEVELS), np.uint8)
    levels, out = np.arange(LEVELS), costs.copy()
    slope, expected, pull, lowest = (
        rng.random((4, HEIGHT, WIDTH), np.float32) * np.float32([0.5, LEVELS, 9, LEVELS])[:, None, None]
    )
    sweep_numba.average_and_add_priors(out, slope, expected, pull, lowest, np.float32(14))
    reference = ndimage.uniform_filter(costs.astype(float), (3, 3, 1), mode="nearest")
    reference += pull[..., None] * np.minimum(np.abs(levels - expected[..., None]) * slope[..., None], 1)
    reference += 14 * np.clip((lowest[..., None] - levels) * slope[..., None], 0, 1)
    assert np.abs(out - reference).max() <= 1.1  # Two roundings, and a division in fixed point.


@pytest.mark.parametrize("spare_threads", [0, 1])
def test_semi_global_costs_and_their_minimum(rng, monkeypatch, spare_threads):
    monkeypatch.setattr(sweep_numba, "count_spare_threads", lambda: spare_threads)
    costs = rng.integers(0, 100, (HEIGHT, WIDTH, LEVELS), np.uint8)
    jumps = [rng.integers(20, 200, shape, np.int16) for shape in ((HEIGHT, WIDTH - 1), (HEIGHT - 1, WIDTH))]
    reference = np.zeros(costs.shape, int)
    # The kernel halves a sum of two paths, which is exact for even numbers.
    costs, jumps = costs & 254, [jump & 254 for jump in jumps]
    steps = [2 * rng.integers(1, 20, (2, side), np.int16) for side in (WIDTH, HEIGHT)]
    best = sweep_numba.semi_global_levels(costs, (*jumps, *steps))
    change = np.arange(LEVELS)[:, None] - np.arange(LEVELS)
    for axis, step in ((1, 1), (1, -1), (0, 1), (0, -1)):
        values, jump, sums = (
            np.moveaxis(array, axis, 0)[::step] for array in (costs, jumps[1 - axis], reference)
        )
        rise, fall = steps[1 - axis][:, :-1][::step, ::step]
        path = values[0].astype(int)
        sums[0] += path
        for index in range(1, len(values)):
            small = np.select(
                [change == 0, change == 1, change == -1], [0, rise[index - 1], fall[index - 1]], 999
            )
            penalty = np.minimum(jump[index - 1, :, None, None], small)
            path = values[index] + (path[:, None] + penalty).min(axis=2) - path.min(axis=1, keepdims=True)
            sums[index] += path
    level = reference.argmin(axis=2).clip(1, LEVELS - 2)
    left, middle, right = (np.take_along_axis(reference, level[..., None] + k, 2)[..., 0] for k in (-1, 0, 1))
    shift = (left - right) / np.maximum(2 * (left + right - 2 * middle), 1e-6)
    np.testing.assert_allclose(best, level + shift.clip(-1, 1), atol=1e-4)


def test_the_best_match_wins_a_shared_target(rng):
    values, cost = rng.random((2, HEIGHT, WIDTH), np.float32)
    targets, use = 2 * rng.integers(0, 3, (2, HEIGHT, WIDTH)).astype(np.float32), cost < 0.8
    best = np.empty_like(values)
    sweep_numba.best_at_same_target(values, targets + np.float32(0.3), cost, use, best)
    for at in np.ndindex(use.shape):
        rivals = use & (targets == targets[:, *at, None, None]).all(axis=0)
        assert best[at] == (values[rivals][cost[rivals].argmin()] if use[at] else values[at])
