"""The motion of each labeled object."""

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.body import Body
from semraft.inference.estimator.scene.correspondence.matches import Matches, ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import (
    MATCHED_COST,
    Features,
    ImagePair,
    Positions,
    Region,
    contrast_features,
)
from semraft.inference.estimator.scene.ego_motion.consistency import is_not_static
from semraft.inference.estimator.scene.ego_motion.two_view import TwoView
from semraft.inference.estimator.scene.foreground.completion import complete_mask
from semraft.inference.estimator.scene.foreground.object_motion import (
    Motion,
    Points,
    align,
    fit_affine,
    search_affine,
    thin_out,
    to_motion,
)
from semraft.inference.estimator.scene.foreground.rigid_body import NEAR_POINTS, fit_rigid_body
from semraft.sample.geometry.bars import Box

_SCALES = (3.0, 21), (1.0, 9)
"""The blur and window size of the features at each level of the alignment, from coarse to fine."""
TRACK_BONUS = 0.04
"""Subtracted from the cost of a track's motion."""
LEAVING_BONUS = 0.3
"""A further bonus, multiplied by the fraction of the object that the track's motion moves out of the image.
For such points, any wrong motion within the image finds a better match."""
GOOD_COST = 0.3
"""No other motion is tried if the track's has less than this cost."""
MIN_INSIDE_FRAC = 0.8
"""The fraction of a parked car that must stay in the image for it to take the shape of the static scene."""
_FIT_PX = 2.0
_MIN_MATCHES = 10


class MovedObjects(NamedTuple):
    """The result of `move_objects`. Outside the objects, the targets follow the static scene."""

    affine: Positions
    near: Positions
    """The same, but with large objects as rigid bodies."""
    has_motion: Region
    ids: ObjectIds
    """The labels, with the masks of large moving objects completed."""


def move_objects(
    pair: ImagePair,
    matches: Matches,
    geometry: TwoView,
    static: Positions,
    near_objects: bool,
    bodies: tuple[Body | None, ...],
    core: Region,
    incomplete: Collection[int],
) -> MovedObjects:
    """Propose two motions for each object. Only `core` is fitted.

    In a sequence, `bodies` holds the motions of the tracks. The masks of the objects `incomplete` may grow.
    """
    first, second = ([contrast_features(gray, *scale) for scale in _SCALES] for gray in pair.grays)
    scales = list(zip(first, second, strict=True))
    moved_objects = MovedObjects(static.copy(), static.copy(), np.zeros_like(core), matches.objects.copy())
    matches = matches._replace(objects=moved_objects.ids)
    # The sweep also matches a car that drives along, but at a depth that no parked car could have.
    is_traffic = is_not_static(pair, geometry, static)
    for box, whole in list(object_masks(moved_objects.ids)):
        number = moved_objects.ids[box][whole][0]
        body = bodies[number - 1] if number <= len(bodies) else None
        is_stationary = body is not None and body.is_stationary
        mask = whole & core[box] if (whole & core[box]).sum() >= _MIN_MATCHES else whole
        is_near = mask.sum() >= NEAR_POINTS
        motion = _fit_motion(pair, matches, box, mask, body, scales)
        if motion is None:
            continue
        if number in incomplete and is_near and not is_stationary:
            box, whole = complete_mask(pair, matches, static, box, whole, motion)
            moved_objects.ids[box][whole] = number
            mask = whole
            motion = align(motion, thin_out(pair.pixels[:, *box][:, mask]), scales)
        proposed = motion.targets(pair.pixels[:, *box])
        np.copyto(moved_objects.affine[:, *box], proposed, where=whole)
        if near_objects and is_near:
            curved = motion.as_quadratic()
            if motion.base is None or is_stationary:
                curved = align(curved, thin_out(pair.pixels[:, *box][:, mask]), scales)
            usable = mask & matches.usable[box]
            proposed = fit_rigid_body(pair, geometry.camera, box, usable, curved, is_stationary)
            may_be_parked = is_stationary or (body is None and is_traffic[box][mask].mean() < 0.5)
            if may_be_parked and _is_static_better(pair, box, mask, proposed, static[:, *box]):
                proposed = static[:, *box]
        np.copyto(moved_objects.near[:, *box], proposed, where=whole)
        moved_objects.has_motion[box] |= whole
    return moved_objects


def _is_static_better(pair: ImagePair, box: Box, mask: Region, rigid: Positions, static: Positions) -> bool:
    """Return whether the static scene describes an object better than its rigid body does.

    The static scene has the corners of a parked car, but the smooth body extrapolates better.
    """
    if pair.contains(static)[mask].mean() < MIN_INSIDE_FRAC:
        return False
    return bool(pair.cost(static, box)[mask].mean() < pair.cost(rigid, box)[mask].mean())


def _fit_motion(
    pair: ImagePair,
    matches: Matches,
    box: Box,
    mask: Region,
    body: Body | None,
    scales: Sequence[tuple[Features, Features]],
) -> Motion | None:
    """Align several initial motions of an object to the images, and return the best one.

    They are the motion of its track, a fit to its trusted matches, a fit to all its matches, and a search
    that ignores them. The track is enough if it matches well, or if the object is stationary or is small.
    The others are tried in turn, until the images confirm one.
    """
    pixels = pair.pixels[:, *box]
    some = thin_out(pixels[:, mask])
    rated = []
    if body is not None:
        expected = to_motion(np.zeros((2, 3)), some)._replace(base=body)
        bonus = TRACK_BONUS + LEAVING_BONUS * (1 - pair.contains(expected.targets(some)).mean())
        for motion, share in ((expected, 1), (align(expected, some, scales), 0.8)):
            rated.append((mean_cost(pair, some, motion) - share * bonus, motion))
        cost, best = min(rated, key=itemgetter(0))
        if cost < GOOD_COST or body.is_stationary or mask.sum() < NEAR_POINTS:
            return best
    targets = matches.targets[:, *box]
    parts = (part for part in (matches.trusted[box] & mask, mask) if part.sum() >= _MIN_MATCHES)
    methods = [partial(fit_affine, pixels[:, part], targets[:, part], _FIT_PX) for part in parts]
    for find_start in (*methods, partial(search_affine, pair.grays, *_to_full_grid(box, mask))):
        if (start := find_start()) is not None:
            motion = align(to_motion(start, some), some, scales)
            rated.append((mean_cost(pair, some, motion), motion))
            if rated[-1][0] < MATCHED_COST:
                break
    return min(rated, key=itemgetter(0))[1] if rated else None


def object_masks(objects: ObjectIds) -> Iterator[tuple[Box, Region]]:
    """Yield the bounding box of each object, and its mask within the box."""
    if not objects.any():
        return
    from scipy import ndimage  # The import takes half a second, and only frames with objects need it.

    for number, box in enumerate(ndimage.find_objects(objects), start=1):
        if box is not None:
            yield box, objects[box] == number


def _to_full_grid(box: Box, mask: Region) -> tuple[Box, Region]:
    rows, columns = (slice(2 * axis.start, 2 * axis.stop - 1) for axis in box)
    return (rows, columns), mask.repeat(2, 0).repeat(2, 1)[:-1, :-1]


def mean_cost(pair: ImagePair, points: Points, motion: Motion) -> float:
    """Return the mean cost of matching some points along a motion."""
    return float(pair.cost_of_points(points[:, None], motion.targets(points)[:, None]).mean())
