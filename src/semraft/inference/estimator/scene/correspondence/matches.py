"""The dense matches from which the geometry and the motions of objects are estimated."""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Int32

from semraft.inference.estimator.scene.correspondence.affinities import (
    Affinities,
    cut_outlines,
    find_affinities,
)
from semraft.inference.estimator.scene.correspondence.matching import (
    EVERYWHERE,
    NEUTRAL_COST,
    ImagePair,
    Map,
    Positions,
    Region,
    dilate,
    length,
    to_half_grid,
)
from semraft.ops.kernels.side_tasks import SideTask
from semraft.sample.geometry.bars import Box
from semraft.sample.geometry.derived import once_per_frame

type ObjectIds = Int32[np.ndarray, "_ _"]
"""An instance map with 0 for the background and 1 to N for the objects."""

MAX_TRUSTED_COST = 0.7
"""A match is trusted if its target is inside the image and its local matching cost is below this value."""
MIN_SLOPE = 0.6
"""The gradient along the difference of two flows, in gray levels per pixel, that distinguishes them."""
SLOW_PX = 6.0
"""Dirt and compression blocks match at a flow below this length."""
SLOW_SLOPE = 1.5
"""The gradient that such a flow needs instead."""
MIN_SINE = 0.3
"""An edge counts only if it crosses that difference. A lane mark runs along it, and matches anywhere."""
_BRIGHTENED = np.sqrt(255 * np.arange(256)).astype(np.uint8)
"""A tone curve under which an edge in the shade separates surfaces almost as well as an edge in the sun."""


class Matches(NamedTuple):
    """A match for each point of the half grid, with its reliability."""

    targets: Positions
    cost: Map
    usable: Region
    """The points that are neither fixed to the camera nor next to an outline, where matches mix surfaces."""
    trusted: Region
    """The usable points whose match is plausible."""
    textured: Region
    voters: Region
    """The trusted background points that match well and have texture, without which any flow matches."""
    objects: ObjectIds
    affinities: Affinities


def find_matches(
    pair: ImagePair, input_targets: Positions, dis: Positions, fixed: Region, min_texture: float
) -> Matches:
    """Take the better of two flows at each point. DIS cannot track a pixel that leaves the image."""
    objects = np.zeros(fixed.shape, np.int32)
    affinities = SideTask(lambda: find_affinities(smooth_colors(pair.image1)))
    targets = input_targets
    cost = pair.local_cost(input_targets)
    if dis is not input_targets:
        dis_cost = pair.local_cost(dis)
        is_better = pair.contains(input_targets) & (dis_cost < cost)
        targets = np.where(is_better, dis, input_targets)
        cost = np.where(is_better, dis_cost, cost)
    usable = ~dilate(fixed, 5)
    trusted = usable & ~dilate(~pair.contains(targets) | (cost > MAX_TRUSTED_COST), 3)
    textured = pair.texture > min_texture
    voters = trusted & textured & (cost < NEUTRAL_COST)
    return Matches(targets, cost, usable, trusted, textured, voters, objects, affinities.result())


def separate_objects(matches: Matches, objects: ObjectIds) -> Matches:
    """Return matches that know the outlines of objects."""
    outlines = cv2.morphologyEx(objects.astype(np.float32), cv2.MORPH_GRADIENT, np.ones((3, 3), np.uint8))
    is_inner = outlines == 0
    affinities = Affinities(*map(np.copy, matches.affinities))
    cut_outlines(affinities, objects)
    return matches._replace(
        usable=matches.usable & is_inner,
        trusted=matches.trusted & is_inner,
        voters=matches.voters & is_inner & (objects == 0),
        objects=objects,
        affinities=affinities,
    )


@once_per_frame
def smooth_colors(image: np.ndarray) -> np.ndarray:
    """Return the colors on the half grid whose edges separate surfaces."""
    return cv2.LUT(to_half_grid(cv2.GaussianBlur(image, (0, 0), 1.0)), _BRIGHTENED)


def compute_gradient(pair: ImagePair, box: Box = EVERYWHERE) -> Positions:
    """Return the gradient of image 1 in a box of the half grid, in gray levels per pixel."""
    gray = np.ascontiguousarray(pair.sources[box][..., 3])
    return np.stack(
        [cv2.Sobel(gray, -1, x, 1 - x, scale=1 / (16 * pair.levels.artifact_gain)) for x in (1, 0)]
    )


def can_distinguish(pair: ImagePair, targets: Positions, others: Positions, box: Box = EVERYWHERE) -> Region:
    """Return the points of a box whose texture can distinguish their targets from the other targets."""
    gradient = compute_gradient(pair, box)
    apart = targets - others
    slope = np.abs((gradient * apart).sum(axis=0)) / (length(apart) + np.float32(1e-3))
    is_slow = length(targets - pair.pixels[:, *box]) < SLOW_PX
    least = np.where(is_slow, np.float32(SLOW_SLOPE), np.float32(MIN_SLOPE))
    return np.asarray((slope > least) & (slope > MIN_SINE * length(gradient)))
