"""Separation of object and background inside box labels."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.affinities import Affinities, spread
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import (
    NEUTRAL_COST,
    ImagePair,
    Map,
    Positions,
    Region,
    length,
)
from semraft.inference.estimator.scene.foreground.objects import object_masks

MIN_FILLED_FRAC = 0.97
"""A label is a box if it fills this fraction of its bounding box, together with the labels that cover it."""
MAX_DIAGONAL_FRAC = 0.1
"""At most this fraction of the steps along the outline of a box are diagonal."""
SAME_PX = 1.0
PRIOR_WEIGHT = 0.1
"""The weight of the position prior, in units of the matching cost."""


def _is_box(labeled: Region, mask: Region) -> bool:
    """Return whether the label that has this mask within its bounding box is itself a box."""
    if labeled.mean() < MIN_FILLED_FRAC:
        return False
    # In a row of cars, the neighbors of a mask fill its bounding box too.
    contour = np.vstack(cv2.findContours(mask.astype(np.uint8), cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_NONE)[0])
    return bool(np.diff(contour[:, 0], axis=0).all(axis=1).sum() <= MAX_DIAGONAL_FRAC * len(contour))


def rate_boxes(objects: ObjectIds, labeled: Region) -> tuple[Region, Map]:
    """Return the points of the boxes, and how likely each is on its object, from 1 in the middle to -1.

    `labeled` marks all labels, including the parts that were removed from `objects`.
    """
    boxed = np.zeros(objects.shape, bool)
    prior = np.ones(objects.shape, np.float32)
    for box, mask in object_masks(objects):
        if _is_box(labeled[box], mask):
            y, x = (np.abs(np.linspace(-1, 1, side + 2)[1:-1]) ** 3 for side in mask.shape)
            # An object that the image's border cuts reaches that border.
            for distance, part, side in zip((y, x), box, objects.shape, strict=True):
                if part.start <= 1:
                    distance[: len(distance) // 2] = 0
                if part.stop >= side - 1:
                    distance[len(distance) // 2 :] = 0
            np.copyto(prior[box], (1 - 2 * (x + y[:, None])).clip(-1), "unsafe", mask)
            boxed[box] |= mask
    return boxed, prior


def find_background(
    pair: ImagePair, affinities: Affinities, boxed: Region, prior: Map, static: Positions, moved: Positions
) -> Region:
    """Return the points of the boxes that follow the static scene, and not the motion of their object."""
    # Background near the rim, which the object is about to cover, matches under neither motion.
    static_cost = np.minimum(pair.local_cost(static, 3), NEUTRAL_COST + prior.clip(0) / 4)
    gain = static_cost - pair.local_cost(moved, 3) + PRIOR_WEIGHT * prior
    # Oncoming traffic also fits the static scene, but with the flow of its own motion.
    differs = length(static - moved) > SAME_PX
    return np.asarray(boxed & differs & (spread(gain[None], boxed, affinities)[0] < 0))
