"""The motion of each labeled object."""

from collections.abc import Iterator

import numpy as np

from semraft.geometry.body import Body
from semraft.scene.camera import Camera
from semraft.scene.matches import Matches, ObjectIds
from semraft.scene.matching import Box, ImagePair, Positions, Region, contrast_features
from semraft.scene.object_motion import Motion, Points, align, fit_affine, search_affine, to_motion
from semraft.scene.rigid_body import NEAR_POINTS, fit_rigid_body

_SCALES = (3.0, 21), (1.0, 9)
"""The blur and window size of the features at each level of the alignment, from coarse to fine."""
TRACK_BONUS = 0.04
"""Subtracted from the cost of a track's motion."""
LEAVING_BONUS = 0.3
"""Also subtracted, times the share of the object that the track's motion moves out of the image. For such
points, any wrong motion within the image finds a better match."""
_FIT_PX = 2.0
_MIN_MATCHES = 10
_MAX_POINTS = 2000


def move_objects(
    pair: ImagePair,
    matches: Matches,
    camera: Camera,
    static: Positions,
    near_objects: bool,
    bodies: tuple[Body | None, ...],
    core: Region,
) -> tuple[Positions, Positions, Region]:
    """Propose two motions for each object.

    Three initial motions are aligned to the images: a fit to the object's trusted matches, a fit to all its
    matches, and a search that ignores them. The best one is the start of the rigid body. In a
    sequence, the motion of the object's track in `bodies` competes with them. Only `core` is fitted.

    Returns:
        The targets under the affine motions and as rigid bodies, which equal `static` outside
        the objects, and the mask of the objects that have a motion.
    """
    first, second = ([contrast_features(gray, *scale) for scale in _SCALES] for gray in pair.grays)
    scales = list(zip(first, second, strict=True))
    affine = static.copy()
    near = static.copy()
    has_motion = np.zeros(static.shape[1:], bool)
    for box, whole in object_masks(matches.objects):
        mask = whole & core[box] if (whole & core[box]).sum() >= _MIN_MATCHES else whole
        pixels = pair.pixels[:, *box]
        targets = matches.targets[:, *box]
        trusted = matches.trusted[box] & mask
        number = matches.objects[box][mask][0]
        body = bodies[number - 1] if number <= len(bodies) else None
        stands = body is not None and body.stands
        starts = []
        if not stands:
            parts = (part for part in (trusted, mask) if part.sum() >= _MIN_MATCHES)
            starts = [fit_affine(pixels[:, part], targets[:, part], _FIT_PX) for part in parts]
            starts.append(search_affine(pair, *_to_full_grid(box, mask)))
        points = pixels[:, mask]
        some = np.ascontiguousarray(points[:, :: -(-points.shape[1] // _MAX_POINTS)])
        motions = [align(to_motion(start, some), some, scales) for start in starts if start is not None]
        costs = [_mean_cost(pair, some, motion) for motion in motions]
        if body is not None:
            expected = to_motion(np.zeros((2, 3)), some)._replace(base=body)
            bonus = TRACK_BONUS + LEAVING_BONUS * (1 - pair.contains(expected.targets(some)).mean())
            for motion, share in ((expected, 1), (align(expected, some, scales), 0.8)):
                motions.append(motion)
                costs.append(_mean_cost(pair, some, motion) - share * bonus)
        if not motions:
            continue
        motion = motions[np.argmin(costs)]
        proposed = motion.targets(pixels)
        np.copyto(affine[:, *box], proposed, where=whole)
        if near_objects and mask.sum() >= NEAR_POINTS:
            curved = motion.as_quadratic()
            if motion.base is None or stands:
                curved = align(curved, some, scales)
            proposed = fit_rigid_body(pair, camera, box, mask & matches.usable[box], curved, stands)
        np.copyto(near[:, *box], proposed, where=whole)
        has_motion[box] |= whole
    return affine, near, has_motion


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


def _mean_cost(pair: ImagePair, points: Points, motion: Motion) -> float:
    return float(pair.cost_of_points(points[:, None], motion.targets(points)[:, None]).mean())
