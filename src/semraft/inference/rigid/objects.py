"""The motion of each labeled object."""

import numpy as np
from jaxtyping import Int32

from semraft.inference.rigid.affine import Points, align_affine, fit_affine, search_affine
from semraft.inference.rigid.links import Links, correct_model
from semraft.inference.rigid.matching import (
    NEUTRAL_COST,
    Box,
    ImagePair,
    Map,
    Positions,
    Region,
    contrast_features,
    feature_distance,
    is_inside,
    sample,
    transform,
)

ObjectIds = Int32[np.ndarray, "_ _"]
"""An instance map with 0 for the background and 1 to N for the objects."""

MIN_OBJECT_PIXELS = 150
"""Minimum size of an object for fitting six parameters. Smaller objects are treated as background."""
OWN_MOTION_MARGIN = 0.03
"""Minimum reduction in mean cost for an object to count as moving, so that parked cars stay static."""
_SCALES = (3.0, 21), (1.0, 9)
"""The blur and window size of the features at each level of the alignment, from coarse to fine."""
_FIT_PX, _MIN_MATCHES, _MAX_POINTS = 2.0, 30, 2000


def move_objects(
    pair: ImagePair,
    objects: ObjectIds,
    static: Positions,
    ends: Positions,
    trusted: Region,
    tolerance: Map,
    links: Links,
) -> tuple[Positions, Region]:
    """Assign an affine motion to each object for which it matches better than the static scene.

    Three initial motions are aligned to the images: a fit to the object's trusted flow, a fit to all its
    flow, and a search that ignores the flow. The best motion is combined with the trusted flow that is close
    to it.

    Args:
        pair: The images.
        objects: The object of each pixel.
        static: The endpoints of the static scene.
        ends: The endpoints of the given flow.
        trusted: Where the given flow matches well.
        tolerance: How far the trusted flow may be from the affine motion, in pixels.
        links: The links of image 1.

    Returns:
        The endpoints of all pixels, and the mask of the objects that were assigned a motion.
    """
    first, second = ([contrast_features(gray, *scale) for scale in _SCALES] for gray in pair.grays)
    scales = list(zip(first, second, strict=True))
    model, has_model = static.copy(), np.zeros(pair.size, bool)
    for box, mask in object_masks(objects):
        starts, flow_ends = pair.pixels[:, *box], ends[:, *box]
        candidates = [
            fit_affine(starts[:, part], flow_ends[:, part], _FIT_PX)
            for part in (mask & trusted[box], mask)
            if part.sum() >= _MIN_MATCHES
        ]
        candidates.append(search_affine(pair, box, mask))
        points = starts[:, mask]
        some = np.ascontiguousarray(points[:, :: -(-points.shape[1] // _MAX_POINTS)])
        motions = [align_affine(motion, some, scales) for motion in candidates if motion is not None]
        if motions:
            best = np.argmin([_mean_cost(pair, some, transform(motion, some)) for motion in motions])
            model[:, *box][:, mask] = transform(motions[best], points)
            has_model[box] |= mask
    own = correct_model(model, ends, trusted & has_model, tolerance, links)
    gain = mean_per_object(pair.cost(static) - pair.cost(own), objects)
    moves = has_model & (gain > OWN_MOTION_MARGIN)[objects]
    return np.where(moves, own, static), moves


def object_masks(objects: ObjectIds) -> list[tuple[Box, Region]]:
    """Return the bounding box of each object that is large enough, and its mask within the box."""
    from scipy import ndimage  # The import takes half a second, and only labeled frames need it.

    sizes = np.bincount(objects.ravel())
    boxes = enumerate(ndimage.find_objects(objects), start=1)
    return [(box, objects[box] == number) for number, box in boxes if sizes[number] >= MIN_OBJECT_PIXELS]


def mean_per_object(values: Map, objects: ObjectIds) -> np.ndarray:
    """Return the mean of `values` over each object, indexed by its number."""
    numbers = objects.ravel()
    return np.asarray(np.bincount(numbers, values.ravel()) / np.maximum(np.bincount(numbers), 1))


def _mean_cost(pair: ImagePair, starts: Points, ends: Points) -> float:
    features = sample(pair.features[0], starts[:, None]), sample(pair.features[1], ends[:, None])
    return float(np.where(is_inside(ends, pair.size), feature_distance(*features), NEUTRAL_COST).mean())
