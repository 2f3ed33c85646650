"""Completion of masks that cover only a part of a near vehicle.

A mask that is propagated from an earlier frame lacks what has come into view since, and a model leaves holes
in dark paint. The selector trusts the labels, so these parts would get the flow of the static scene.
"""

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.affinities import find_affinities, spread
from semraft.inference.estimator.scene.correspondence.matches import Matches, can_distinguish, smooth_colors
from semraft.inference.estimator.scene.correspondence.matching import (
    NEUTRAL_COST,
    ImagePair,
    Map,
    Positions,
    Region,
    dilate,
    length,
)
from semraft.inference.estimator.scene.foreground.object_motion import Motion
from semraft.sample.geometry.bars import Box
from semraft.sample.instances import connected_parts

REACH_FRAC = 0.6
"""A mask may grow by this fraction of its box on each side."""
APART_PX = 3.0
"""It grows only where the object's flow differs from the static flow by this much."""
MIN_FLOW_PX = 8.0
"""Only an object with this much flow grows where its motion matches."""
SIMILAR_FRAC = 0.25
"""A dense match within this fraction of that difference from the object's flow counts for the object."""
MASK_GAIN = 0.1
"""The bonus for a point of the mask, in units of the matching cost. It spreads to points of similar color."""
FLAT_LOSS = 0.01
"""The minimum penalty for adding a flat point to the object, because any flow matches such a point."""
MIN_GAIN = 0.02
"""The mean difference by which the object's motion must match better than the static scene."""
MAX_GAP_FRAC = 0.5
"""Gaps up to this fraction of a vehicle's height are filled, because a spinning wheel follows no motion."""


def complete_mask(
    pair: ImagePair, matches: Matches, static: Positions, box: Box, mask: Region, motion: Motion
) -> tuple[Box, Region]:
    """Add the unlabeled points beside a mask that follow its motion, and return the new box and mask."""
    height, width = mask.shape
    around = _widen(box[0], static.shape[1]), _widen(box[1], static.shape[2])
    margins = [(old.start - new.start, new.stop - old.stop) for old, new in zip(box, around, strict=True)]
    mask = np.pad(mask, margins)
    moved = motion.targets(pair.pixels[:, *around])
    free = (matches.objects[around] == 0) & (length(moved - static[:, *around]) > APART_PX)
    whole = mask.copy()
    # Flat road matches at the flow of a car that keeps its distance, of which nothing new comes into view.
    if np.median(length(moved - pair.pixels[:, *around])[mask]) > MIN_FLOW_PX:
        gain = np.where(mask, np.float32(MASK_GAIN), _matching_gain(pair, matches, around, moved, static))
        affinities = find_affinities(smooth_colors(pair.image1)[around])
        follows = spread(gain[None], np.ones_like(mask), affinities)[0] > MIN_GAIN
        whole |= dilate(~dilate(~(mask | follows), 3), 3) & free
        count, parts = connected_parts(dilate(whole, 5))
        whole &= (np.bincount(parts[mask], minlength=count) > 0)[parts]
    if 2 * width > height:  # A person has true gaps.
        reach = round(MAX_GAP_FRAC * height / 2) + 1
        closed = ~dilate(~dilate(np.pad(whole, reach), 2 * reach + 1), 2 * reach + 1)
        whole |= closed[reach:-reach, reach:-reach] & free
        # The roof mirrors the sky, so masks end just below its edge.
        whole[:-1] |= whole[1:] & free[:-1]
    left, top, width, height = cv2.boundingRect(whole.view(np.uint8))
    rows = slice(around[0].start + top, around[0].start + top + height)
    columns = slice(around[1].start + left, around[1].start + left + width)
    return (rows, columns), whole[top : top + height, left : left + width]


def _matching_gain(pair: ImagePair, matches: Matches, box: Box, moved: Positions, static: Positions) -> Map:
    """Return by how much each point of a box matches better with the object than with the static scene."""
    static = static[:, *box]
    cost = pair.local_cost(moved, 3, box)
    # The rear of a vehicle does not continue the motion of its side, but the dense matches may cover it.
    matched = matches.targets[:, *box]
    is_similar = length(matched - moved) < SIMILAR_FRAC * length(moved - static)
    cost = np.where(is_similar, np.minimum(cost, pair.local_cost(matched, 3, box)), cost)
    gain = np.minimum(pair.local_cost(static, 3, box), NEUTRAL_COST) - cost
    return np.asarray(np.where(can_distinguish(pair, moved, static, box), gain, np.minimum(gain, -FLAT_LOSS)))


def _widen(part: slice, side: int) -> slice:
    reach = round(REACH_FRAC * (part.stop - part.start))
    return slice(max(part.start - reach, 0), min(part.stop + reach, side))
