"""The motion of one object in a pair, measured on its texture.

A label's outline jitters, and dense flow is smoothed toward the background, so neither resolves a subpixel
change of scale. Corners on the object do, once the expected motion is compensated.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.body import Body, Vector
from semraft.inference.estimator.scene.correspondence.corners import Points
from semraft.inference.estimator.scene.correspondence.patch_tracking import (
    NOTHING,
    sample_patch,
    track_corners,
)
from semraft.inference.estimator.scene.ego_motion.robust import geman_mcclure_weight
from semraft.inference.estimator.scene.foreground.object_motion import search_affine
from semraft.inference.estimator.tracking.shift_numba import MAX_STDS, fit_shift
from semraft.sample import Flow, Mask
from semraft.sample.geometry.camera import to_homogeneous
from semraft.sample.geometry.matrix import Matrix
from semraft.sample.geometry.sizes import read_at

PATCH_PX = 80
"""An object is matched in a patch of about this size."""
MARGIN_PX = 12
"""The margin around the object in its patch."""
MIN_POINTS = 5
"""The minimum number of matches for a measurement."""
MAX_POINTS = 60
"""The number of corners that are matched at most."""
POINT_NOISE_PX = 0.15
"""The error of a match."""
INDEPENDENT_POINTS = 10
"""The number of matches that count as independent, although their windows overlap."""
REACH_PX = 3
"""A guess finds the matches within this distance in the patch, so a nearer guess is not tried."""
RELIEF_M = 0.6
"""The typical deviation of a point's depth from the shape of the `Body`."""


class Shift(NamedTuple):
    """A measured shift, and the number of matches that agree with it."""

    mean: Vector
    covariance: Matrix
    support: float


def measure_shift(
    pyramids: list[list[np.ndarray]], box: np.ndarray, mask: Mask, body: Body, guesses: Iterable[Vector]
) -> Shift | None:
    """Match an object's corners near each guess, and return the shift that most of them agree with.

    Args:
        pyramids: Both gray images, each at its size and repeatedly halved.
        box: The object's left, top, right and bottom edge.
        mask: Its pixels within the box.
        guesses: Expected shifts. The later ones are tried only if the earlier ones match poorly.
    """
    step = max(mask.size**0.5 / PATCH_PX, 0.7)
    level = min(round(np.log2(max(step, 1))), len(pyramids[0]) - 1)
    x, y = (
        np.arange(box[at] - MARGIN_PX * step, box[at + 2] + MARGIN_PX * step, step, dtype="f4")
        for at in (0, 1)
    )
    grid = np.empty((len(y), len(x), 2), np.float32)
    grid[..., 0] = x
    grid[..., 1] = y[:, None]
    inside = cv2.remap(mask.view(np.uint8), grid - box[:2].astype(np.float32), NOTHING, cv2.INTER_NEAREST)
    # Near the outline, and most of all in the corners of a box, a window also shows the background.
    rim = cv2.distanceTransform(inside, cv2.DIST_L2, 3)
    first = sample_patch(pyramids[0][level], grid / 2**level)
    corners = cv2.goodFeaturesToTrack(first, MAX_POINTS, 0.03, 4, mask=(rim > rim.max() / 10).view(np.uint8))
    if corners is None or len(corners) < MIN_POINTS:
        return None
    starts = grid[0, 0] + step * corners[:, 0]
    best = None
    for guess in _skip_similar(guesses, box, body, REACH_PX * step):
        body = body._replace(shift=guess)
        expected = cv2.merge(list(body.targets(x, y[:, None])))
        second = sample_patch(pyramids[1][level], expected / 2**level)
        ends, kept, _ = track_corners(first, second, corners[:, 0])
        targets = body.targets(*(grid[0, 0] + step * ends).T).T
        kept &= (np.minimum(targets, pyramids[1][0].shape[::-1] - targets) > 2 * step).all(axis=1)
        if kept.sum() >= MIN_POINTS:
            shift = _fit_shift(body, starts[kept], targets[kept], POINT_NOISE_PX * max(step, 1))
            if shift.support >= max(MIN_POINTS, len(corners) / 8, best.support if best else 0):
                best = shift
        if best and best.support > len(corners) / 2:
            break
    if best is None:
        return None
    # A motion that few of the corners follow may belong to a reflection or to the background.
    return best._replace(covariance=best.covariance * max(len(corners) / best.support / 2, 1) ** 4)


def _skip_similar(
    guesses: Iterable[Vector], box: np.ndarray, body: Body, reach_px: float
) -> Iterator[Vector]:
    """Leave out the guesses that move the corners of a box almost as an earlier guess does."""
    corners = box.reshape(2, 2)
    tried: list[np.ndarray] = []
    for guess in guesses:
        motion = body.intrinsics[:2] @ guess - corners * guess[2]
        if all(np.abs(motion - earlier).max() > reach_px for earlier in tried):
            tried.append(motion)
            yield guess


def shift_of_flow(flow: Flow, size: tuple[int, ...], box: np.ndarray, mask: np.ndarray, body: Body) -> Vector:
    """Return the shift that fits the flow of an object's pixels, in an image of this size."""
    places = np.flatnonzero(mask)
    pixels = np.transpose(np.divmod(places[:: 1 + len(places) // MAX_POINTS], mask.shape[1])[::-1]) + box[:2]
    return _fit_shift(body, pixels.astype(float), pixels + read_at(flow, size, *pixels.T), 1.0).mean


def search_shift(grays: list[np.ndarray], box: np.ndarray, mask: Mask, body: Body) -> Iterator[Vector]:
    """Yield the shift at which an object correlates best, if there is one. It finds crossing traffic."""
    if (motion := search_affine(grays, np.s_[box[1] : box[3], box[0] : box[2]], mask)) is not None:
        corners = box[[[0, 1], [2, 1], [2, 3], [0, 3]]].astype(float)
        yield _fit_shift(body, corners, to_homogeneous(corners) @ motion.T, 3.0).mean


def _fit_shift(body: Body, starts: Points, targets: Points, noise_px: float) -> Shift:
    """Fit a shift to matches whose error is `noise_px`."""
    center = body.intrinsics[:2, 2]
    focal_px = body.intrinsics.diagonal()[:2]
    rays = (starts - center) / focal_px @ body.rotation[:, :2].T + body.rotation[:, 2]
    ends = np.ascontiguousarray((targets - center) / focal_px)
    nearness = body.nearness(starts[:, 0]).astype(float)
    relief = min(RELIEF_M / body.depth_m, 0.15)
    shift = np.zeros(3)
    normal = np.eye(3)
    misses = np.empty(len(rays))
    fit_shift(rays, ends, nearness, noise_px / focal_px[0], relief, shift, normal, misses)
    weights = geman_mcclure_weight(misses / MAX_STDS**2)
    scatter = max(weights @ misses / weights.sum(), 0.3) * max(weights.sum() / INDEPENDENT_POINTS, 1)
    return Shift(shift, scatter * np.linalg.inv(normal), float(np.count_nonzero(misses < MAX_STDS**2)))
