"""The kernels of features and patches, against slow NumPy references."""

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from scipy import ndimage

from semraft.inference.estimator.scene.kernels import matching_numba
from semraft.inference.estimator.scene.kernels.matching_numba import BLOCK


def test_normalized_contrast(rng):
    padded, out = 255 * rng.random((12, 27), np.float32), np.empty((8, 23), np.float32)
    matching_numba.normalize_contrast(padded, 5, np.float32(4), out)
    windows = sliding_window_view(padded.astype(float), (5, 5))
    reference = (padded[2:-2, 2:-2] - windows.mean(axis=(2, 3))) / (windows.std(axis=(2, 3)) + 4)
    np.testing.assert_allclose(out, reference, atol=1e-4)


def test_match_costs_and_their_sums_in_cells(rng):
    sources, features = (2 * rng.random((*size, 4), np.float32) for size in ((5, 7), (9, 13)))
    x, y = targets = (rng.random((2, 5, 7)) * [[[16]], [[11]]] - 1.5).astype(np.float32)
    targets[:, 0, :2] = [[12, 1e30], [8, -1e30]]
    is_open = (rng.random((9, 13)) < 0.8).view(np.uint8)
    costs, cells = np.empty((5, 7), np.float32), np.zeros((2, 3, 5), np.float32)
    matching_numba.match_costs(sources, features, is_open, targets, np.float32(0.45), costs, cells)
    at = y.clip(0, 8), x.clip(0, 12)
    inside = (at[0] == y) & (at[1] == x) & (is_open[*np.rint(at).astype(int)] > 0)
    matches = [ndimage.map_coordinates(features[..., k], at, order=1, mode="nearest") for k in range(4)]
    apart = np.abs(np.dstack(matches) - sources)
    np.testing.assert_allclose(
        costs, np.where(inside, apart[..., :3].mean(axis=2).clip(0, 1), 0.45), atol=1e-5
    )
    sums = np.dstack([apart, inside])[:4, :6].reshape(2, 2, 3, 2, 5).sum(axis=(1, 3))
    np.testing.assert_allclose(cells, sums, atol=1e-5)


def test_best_correlations_within_reach(rng):
    image = rng.random((22, 42), np.float32)
    first, second = (rng.integers(0, [[40], [20]], (2, count), np.int32) for count in (9, 2 * BLOCK))
    patches1, patches2 = (sliding_window_view(image, (3, 3))[y, x].reshape(-1, 9) for x, y in (first, second))
    patches2 = patches2 - patches2.mean(axis=1, keepdims=True)
    patches2 /= np.linalg.norm(patches2, axis=1, keepdims=True) + 1e-3
    blocks = np.zeros((2, 9, BLOCK), np.float32)
    matching_numba.unit_patches(image, second, 3, blocks)
    np.testing.assert_allclose(np.concatenate(blocks.transpose(0, 2, 1)), patches2, atol=1e-5)

    best, best_scores, rivals = np.zeros(9, np.intp), np.zeros(9, np.float32), np.zeros(2 * BLOCK, np.float32)
    matching_numba.best_correlations(patches1, blocks, first, second, 15, 6, best, best_scores, rivals)
    apart = np.abs(first[..., None] - second[:, None])
    scores = (patches1 @ patches2.T).clip(0) * (apart[0] <= 15) * (apart[1] <= 6)
    np.testing.assert_allclose(scores[np.arange(9), best], scores.max(axis=1), atol=1e-5)
    np.testing.assert_allclose(best_scores, scores.max(axis=1), atol=1e-5)
    np.testing.assert_allclose(rivals, scores.max(axis=0), atol=1e-5)
