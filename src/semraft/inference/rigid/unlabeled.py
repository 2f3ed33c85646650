"""Detection of moving objects that have no label and that the given flow may have missed.

Flow methods often miss small, fast objects, such as a crossing car. Such an object is unexplained by the
static scene in both images. Patches are matched between these regions, and matches that agree propose a
motion.
"""

from collections.abc import Iterator

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.inference.rigid.affine import MAX_SEARCH_PX, Affine, Points, align_affine, fit_affine
from semraft.inference.rigid.links import HALF, find_links
from semraft.inference.rigid.matching import (
    NEUTRAL_COST,
    Box,
    ImagePair,
    Map,
    Positions,
    Region,
    contrast_features,
    dilate,
    length,
    local_mean,
    transform,
)
from semraft.inference.rigid.selection import choose_regions, reached_in_image2

MIN_CORRELATION = 0.7
MIN_MATCHES = 6
"""Minimum number of consistent matches for a motion proposal."""
MAX_PROPOSALS = 12
AGREE_PX, MAX_STRAIN = 3.0, 0.2
"""Maximum flow difference between matches of one object: a constant, plus a fraction of their distance."""
NEIGHBOR_PX = 80
MAX_CROSSING_SLOPE = 0.25
HULL_BONUS, OUTSIDE_MARGIN = 0.1, 0.05
"""A proposal is favored inside the convex hull of its matches, because reflections on a car make per-pixel
costs unreliable. Outside the hull, it must match better by the margin."""

_PATCH, _CORNERS, _CANDIDATES = 9, 800, 6000
"""The patch size on the half grid, and the numbers of patches that are sampled in image 1 and image 2."""


def add_unlabeled_objects(
    pair: ImagePair, ends: Positions, scene: Positions, free: Region, crossing_only: bool
) -> tuple[Positions, Region]:
    """Replace the given flow where a proposed motion matches better.

    Args:
        pair: The images.
        ends: The endpoints of the given flow.
        scene: The endpoints of the static scene and of the labeled objects.
        free: The pixels that may belong to an unlabeled object.
        crossing_only: Propose only large, horizontal motions. Without a road,
            nothing else indicates that a moving region is a compact, rigid vehicle.

    Returns:
        The new endpoints, and the cores of the objects that were found.
    """
    scene_cost = pair.cost(scene)
    unexplained1 = local_mean(scene_cost, 11) > NEUTRAL_COST + 1e-3
    unexplained2 = ~reached_in_image2(scene, ~unexplained1, 6)
    starts, match_ends = _match_patches(pair, (unexplained1 & free)[HALF], unexplained2)
    x, y = starts.astype(np.intp)
    own_motion = match_ends - scene[:, y, x]
    is_new = length(own_motion) > AGREE_PX
    if crossing_only:
        is_new &= (np.abs(own_motion[1]) < MAX_CROSSING_SLOPE * np.abs(own_motion[0])) & (
            length(own_motion) > _PATCH
        )
    ends, cost, cores = ends.copy(), pair.cost(ends), np.zeros(pair.size, bool)
    for motion, points in _propose_motions(starts[:, is_new], match_ends[:, is_new]):
        around = (points[..., None] + np.mgrid[-4:5:2, -4:5:2].reshape(2, 1, -1)).reshape(2, -1)
        motion = align_affine(motion, around.astype(np.float32), [pair.features])
        box, hull = _surroundings(points, pair.size)
        proposed = transform(motion, pair.pixels[:, *box])
        proposed_cost = pair.cost(proposed, box)
        bonus = np.where(hull, np.float32(HULL_BONUS), np.float32(-OUTSIDE_MARGIN))
        taken = choose_regions(cost[box] - proposed_cost + bonus, find_links(pair.image1[box])) & free[box]
        cores[box] |= taken & hull & (length(proposed - scene[:, *box]) > AGREE_PX)
        taken &= length(proposed - ends[:, *box]) > AGREE_PX  # Where they agree, the given flow is finer.
        np.copyto(ends[:, *box], proposed, where=taken)
        np.copyto(cost[box], proposed_cost, where=taken)
    return ends, cores


def _match_patches(pair: ImagePair, region1: Region, region2: Region) -> tuple[Points, Points]:
    """Match corners of image 1 with image 2 by mutual best correlation, within regions of the half grid."""
    halves = (np.ascontiguousarray(cv2.GaussianBlur(gray, (0, 0), 1.0)[HALF]) for gray in pair.grays)
    image1, image2 = (np.ascontiguousarray(contrast_features(half, 0.3, 15)[..., 0]) for half in halves)
    corners = cv2.goodFeaturesToTrack(image1, _CORNERS, 1e-3, 2, mask=region1.astype(np.uint8))
    # All textured pixels of image 2 are candidates, because a corner detector does not select the same points
    # twice.
    texture = (cv2.cornerMinEigenVal(image2, 3) * region2).ravel()
    places = np.flatnonzero(texture > 1e-4)
    if corners is None or len(places) == 0:
        return np.zeros((2, 0), np.float32), np.zeros((2, 0), np.float32)
    places = places[np.argsort(-texture[places], kind="stable")[:_CANDIDATES]]
    first = corners[:, 0].T.astype(np.int16)
    second = np.stack(np.divmod(places, image2.shape[1])[::-1]).astype(np.int16)
    scores = _patches(image1, first) @ _patches(image2, second).T
    for axis, reach in enumerate((MAX_SEARCH_PX // 2, MAX_SEARCH_PX // 6)):
        scores *= np.abs(first[axis, :, None] - second[axis]) <= reach
    best = scores.argmax(axis=1)
    best_scores = scores[np.arange(len(best)), best]
    mutual = (best_scores > MIN_CORRELATION) & (best_scores >= scores.max(axis=0)[best])
    return 2 * first[:, mutual].astype(np.float32), 2 * second[:, best[mutual]].astype(np.float32)


def _patches(image: Map, points: np.ndarray) -> Float32[np.ndarray, "N pixels"]:
    """Extract a zero-mean, unit-norm patch around each point, so that dot products are correlations."""
    windows = np.lib.stride_tricks.sliding_window_view(np.pad(image, _PATCH // 2, "edge"), (_PATCH, _PATCH))
    patches = windows[points[1], points[0]].reshape(-1, _PATCH**2)
    patches = patches - patches.mean(axis=1, keepdims=True)
    return np.asarray(patches / (np.linalg.norm(patches, axis=1, keepdims=True) + 1e-3))


def _propose_motions(starts: Points, ends: Points) -> Iterator[tuple[Affine, Points]]:
    """Yield the affine motions of groups of neighboring matches, the largest first, each with its matches."""
    flow = ends - starts
    apart_px = length(starts[:, None] - starts[..., None])
    agree = (apart_px < NEIGHBOR_PX) & (
        length(flow[:, None] - flow[..., None]) < AGREE_PX + MAX_STRAIN * apart_px
    )
    unused = np.ones(starts.shape[1], bool)
    for _ in range(MAX_PROPOSALS):
        support = (agree & unused).sum(axis=1) * unused
        if support.max(initial=0) < MIN_MATCHES:
            return
        group = agree[support.argmax()] & unused
        unused &= ~group
        motion = fit_affine(starts[:, group], ends[:, group], AGREE_PX)
        for _ in range(4):  # The group grows over the whole object.
            if motion is not None:
                fits = length(transform(motion, starts) - ends) < AGREE_PX
                group = fits & (apart_px[:, group & fits] < NEIGHBOR_PX / 2).any(axis=1)
                motion = (
                    _least_squares(starts[:, group], flow[:, group]) if group.sum() >= MIN_MATCHES else None
                )
        if motion is not None:
            unused &= ~group
            yield motion, starts[:, group]


def _least_squares(starts: Points, flow: Points) -> Affine:
    """Fit an affine motion, regularized toward a translation where the matches span only a few pixels."""
    center = starts.mean(axis=1)
    centered = (starts - center[:, None]).astype(np.float64)
    gradient = np.linalg.solve(centered @ centered.T + 50 * np.eye(2), centered @ flow.T).T
    return np.column_stack([np.eye(2) + gradient, flow.mean(axis=1) - gradient @ center])


def _surroundings(points: Points, size: tuple[int, ...]) -> tuple[Box, Region]:
    """Return a box that holds the object around some points, and the convex hull of the points within it."""
    low, high = points.min(axis=1), points.max(axis=1)
    border = 0.7 * (high - low) + 20
    left, top = np.maximum(low - border, 0).astype(int).tolist()
    right, bottom = np.minimum(high + border, size[::-1]).astype(int).tolist()
    hull = np.zeros((bottom - top, right - left), np.uint8)
    cv2.fillConvexPoly(hull, cv2.convexHull((points.T - [left, top]).astype(np.int32)), 1)
    return (slice(top, bottom), slice(left, right)), dilate(hull > 0, 9)
