"""Detection of moving objects that have no label and that the input flow may have missed.

Flow methods often miss small, fast objects, such as a crossing car. Such an object is unexplained by the
static scene in both images. Patches are matched between these regions, and matches that agree propose a
motion.
"""

from collections.abc import Iterator
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.inference.estimator.scene.correspondence.matches import can_distinguish
from semraft.inference.estimator.scene.correspondence.matching import (
    CLEAR_GAIN,
    MATCHED_COST,
    NEUTRAL_COST,
    Features,
    ImagePair,
    Map,
    Positions,
    Region,
    dilate,
    fill_hull,
    length,
    local_mean,
    normalize_contrast,
)
from semraft.inference.estimator.scene.ego_motion.two_view import TwoView
from semraft.inference.estimator.scene.foreground.object_motion import (
    MAX_SEARCH_PX,
    Affine,
    Points,
    align,
    fit_affine,
    to_motion,
)
from semraft.inference.estimator.scene.kernels import matching_numba
from semraft.inference.estimator.scene.kernels.fitting_numba import grow_group
from semraft.ops.kernels.side_tasks import SideTask, map_side_by_side, split_rows
from semraft.sample.geometry.bars import Box
from semraft.sample.geometry.derived import once_per_frame

MIN_PATCH_CORRELATION = 0.7
MIN_MATCHES = 6
"""Minimum number of consistent matches for a motion proposal."""
MAX_PROPOSALS = 12
AGREE_PX = 3.0
"""Maximum flow difference between matches of one object."""
MAX_STRAIN = 0.2
"""The fraction of the matches' distance that is added to that difference."""
NEIGHBOR_PX = 80
ABOVE_HORIZON_FRAC = 0.15
"""Traffic has patches below this fraction of the image's height above the horizon."""
HULL_BONUS = 0.15
"""Where motions overlap, one is favored inside the convex hull of its matches."""

_PATCH = 9
"""The side of a patch on the half grid."""
_CORNERS = 800
"""The number of patches that are sampled in image 1."""
_CANDIDATES = 6000
"""The number of patches that are sampled in image 2."""
_FULL_POINTS = 115_000
"""A half grid with fewer points gets fewer patches, in proportion to its side."""
_BAND = 16
"""The patches of image 2 are sorted within bands of this many rows, so that a block of them is compact."""


class Discovery(NamedTuple):
    """The motion of an object without a label, in a box of the half grid."""

    box: Box
    hull: Region
    """The convex hull of its matches."""
    targets: Positions
    cost: Map
    is_confirmed: bool = False
    """Whether it is a moving object of a sequence. `hull` is then its outline."""
    remembered: Region | None = None
    """The region in which the preceding pair has seen it arrive."""


def find_unlabeled_objects(
    pair: ImagePair,
    geometry: TwoView,
    explained: Positions,
    dense: Positions,
    free: Region,
    is_road_known: bool,
) -> tuple[Discovery, ...]:
    """Propose affine motions where the scene has no match.

    Args:
        explained: The targets of the static scene.
        dense: The better of the input flow and DIS at each point.
        free: The points that may belong to an unlabeled object.
        is_road_known: Whether the road comes from a sequence, so that the sky need not be searched.
    """
    halves = [halve_brightness(features) for features in pair.features]
    unexplained1 = pair.local_cost(explained) > NEUTRAL_COST + 1e-3
    x, y = (explained / 2).astype(np.int32)
    reached = np.zeros_like(free)
    reached.ravel()[(y * free.shape[1] + x)[~unexplained1 & pair.contains(explained)]] = True
    top = 0
    if is_road_known and geometry.road is not None:
        top = max(int((geometry.road > 0).any(axis=1).argmax() - ABOVE_HORIZON_FRAC * len(free)), 0)
    starts, ends = _match_patches(halves, unexplained1 & free, dilate(~dilate(reached, 3), 3), top)
    x, y = (starts / 2).astype(np.intp)
    residual_flow = ends - explained[:, y, x]
    is_new = length(residual_flow) > AGREE_PX
    if geometry.status == "driving" and geometry.road is None:
        # The scene may not be a street, and repeated patterns match too, so only crossing traffic counts.
        is_new &= (np.abs(residual_flow[1]) < np.abs(residual_flow[0]) / 4) & (length(residual_flow) > _PATCH)
    groups = _propose_motions(starts[:, is_new], ends[:, is_new])
    return tuple(filter(None, map_side_by_side(lambda group: _fit_object(pair, dense, *group), groups)))


def _fit_object(pair: ImagePair, dense: Positions, affine: Affine, points: Points) -> Discovery | None:
    """Refine the motion of a group of matches. Return None if it leads to a look-alike."""
    around = (points[..., None] + np.mgrid[-4:5:2, -4:5:2].reshape(2, 1, -1)).reshape(2, -1)
    around = around.astype(np.float32)
    box, hull = _surroundings(points / 2, pair.texture.shape)
    motion = align(to_motion(affine, around), around, [pair.features])
    targets = motion.targets(pair.pixels[:, *box])
    cost = pair.cost(targets, box)
    x, y = (points / 2).astype(np.intp)
    is_distant = np.median(length(motion.targets(points) - dense[:, y, x])) > _PATCH
    if is_distant and _is_look_alike(pair, box, targets, local_mean(cost, 5), dense[:, *box]):
        return None
    return Discovery(box, hull, targets, local_mean(cost - np.float32(HULL_BONUS) * hull, 15))


def _is_look_alike(pair: ImagePair, box: Box, targets: Positions, cost: Map, dense: Positions) -> bool:
    """Return whether a motion contradicts a dense flow that matches, without being clearly better.

    Such a motion leads to another car of the same model, or to the next section of a tram.
    """
    claimed = (cost < MATCHED_COST) & pair.contains(dense) & can_distinguish(pair, targets, dense, box)
    is_as_good = pair.local_cost(dense, 5, box) < np.minimum(cost + CLEAR_GAIN, MATCHED_COST)
    disputed = claimed & is_as_good & (length(targets - dense) > _PATCH)
    return bool(2 * disputed.sum() > claimed.sum())


def _match_patches(images: list[Map], region1: Region, region2: Region, top: int) -> tuple[Points, Points]:
    """Match corners of image 1 with image 2 by mutual best correlation, in regions below the row `top`."""
    share = (1 - top / len(region1)) * min(region1.size / _FULL_POINTS, 1) ** 0.5
    region1 = region1[top:]
    region2 = region2[top:]
    image1, image2 = (image[top:] for image in images)
    responses = SideTask(cv2.cornerMinEigenVal, image2, 3)
    corners = cv2.goodFeaturesToTrack(image1, round(share * _CORNERS), 1e-3, 2, mask=region1.astype(np.uint8))
    # All textured pixels of image 2 are candidates, because a corner detector does not select the same points
    # twice.
    texture = (responses.result() * region2).ravel()
    places = np.flatnonzero(texture > 1e-4)
    if corners is None or len(places) == 0:
        return np.zeros((2, 0), np.float32), np.zeros((2, 0), np.float32)
    if len(places) > (count := round(share * _CANDIDATES)):
        places = places[texture[places] >= np.partition(texture[places], -count)[-count]]
    first = corners[:, 0].T.astype(np.int32)
    second = np.stack(np.divmod(places, image2.shape[1])[::-1])
    best = np.zeros(first.shape[1], np.intp)
    best_scores = np.zeros(first.shape[1], np.float32)
    reach = MAX_SEARCH_PX // 2, MAX_SEARCH_PX // 6
    second = second[:, np.lexsort((second[0], second[1] // _BAND))].astype(np.int32)
    second = np.pad(second, ((0, 0), (0, -len(places) % matching_numba.BLOCK)), "edge")
    first = first.copy()
    second = second.copy()
    patches1 = np.concatenate(_patches(image1, first).transpose(0, 2, 1))[: len(best)].copy()
    patches2 = _patches(image2, second)

    def match_some(some: slice) -> np.ndarray:
        rivals = np.zeros(second.shape[1], np.float32)
        outputs = best[some], best_scores[some], rivals
        starts = first[:, some].copy()
        matching_numba.best_correlations(patches1[some], patches2, starts, second, *reach, *outputs)
        return rivals

    rivals = np.max(map_side_by_side(match_some, split_rows(len(best))), axis=0)
    mutual = (best_scores > MIN_PATCH_CORRELATION) & (best_scores >= rivals[best])
    matched = np.stack([first[:, mutual], second[:, best[mutual]]]) + np.array([[0], [top]])
    starts, ends = 2 * matched.astype(np.float32)
    return starts, ends


@once_per_frame
def halve_brightness(features: Features) -> Map:
    """Return the normalized brightness on the half grid."""
    return normalize_contrast(cv2.GaussianBlur(features[::2, ::2, 3].copy(), (0, 0), 0.45), 15)


def _patches(image: Map, points: np.ndarray) -> Float32[np.ndarray, "blocks pixels block"]:
    """Extract a zero-mean, unit-norm patch around each point, so that dot products are correlations."""
    blocks = -(-points.shape[1] // matching_numba.BLOCK)
    patches = np.zeros((blocks, _PATCH**2, matching_numba.BLOCK), np.float32)
    matching_numba.unit_patches(np.pad(image, _PATCH // 2, "edge"), points, _PATCH, patches)
    return patches


def _propose_motions(starts: Points, ends: Points) -> Iterator[tuple[Affine, Points]]:
    """Yield the affine motions of groups of neighboring matches, the largest first, each with its matches."""
    starts = np.ascontiguousarray(starts)
    ends = np.ascontiguousarray(ends)
    apart_px, flows_apart_px = (
        length(vectors[:, None] - vectors[..., None]) for vectors in (starts, ends - starts)
    )
    agree = (apart_px < NEIGHBOR_PX) & (flows_apart_px < AGREE_PX + MAX_STRAIN * apart_px)
    is_near = apart_px < NEIGHBOR_PX / 2
    unused = np.ones(starts.shape[1], bool)
    for _ in range(MAX_PROPOSALS):
        support = np.count_nonzero(agree[unused], axis=0) * unused
        if support.max(initial=0) < MIN_MATCHES:
            return
        group = agree[support.argmax()] & unused
        unused &= ~group
        motion = fit_affine(starts[:, group], ends[:, group], AGREE_PX)
        if motion is not None and grow_group(starts, ends, is_near, AGREE_PX, MIN_MATCHES, motion, group):
            unused &= ~group
            yield motion, starts[:, group]


def _surroundings(points: Points, size: tuple[int, ...]) -> tuple[Box, Region]:
    """Return a box that holds the object around some points, and the convex hull of the points within it."""
    low, high = points.min(axis=1), points.max(axis=1)
    border = 0.7 * (high - low) + 10
    left, top = np.maximum(low - border, 0).astype(int).tolist()
    right, bottom = np.minimum(high + border, size[::-1]).astype(int).tolist()
    hull = fill_hull(points.T - [left, top], (bottom - top, right - left))
    return (slice(top, bottom), slice(left, right)), dilate(hull, 5)
