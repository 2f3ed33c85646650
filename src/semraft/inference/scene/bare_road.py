"""Detection of textureless road that has wrongly received the flow of something else.

Any flow matches flat asphalt, so it easily gets the flow of a nearby car or the zero flow of a watermark. If
the road is known from a sequence, a point keeps a non-static flow only if it belongs to an object whose
texture contradicts the road's flow.
"""

import cv2
import numpy as np

from semraft.inference.scene.affinities import spread
from semraft.inference.scene.consistency import is_not_static
from semraft.inference.scene.matches import can_distinguish
from semraft.inference.scene.matching import (
    Box,
    ImagePair,
    Map,
    Positions,
    Region,
    dilate,
    local_mean,
    sample,
)
from semraft.inference.scene.objects import object_masks
from semraft.inference.scene.proposals import Proposals
from semraft.ops.kernels.side_tasks import SideTask, map_side_by_side

MIN_GAIN = 2.0
"""The gray levels by which a point's own flow must match better than the road's."""
MIN_DENSITY = 0.25
"""The fraction of a point's neighbors that must be evidence too. It excludes noise and thin cracks."""
MAX_GAP_HEIGHTS = 1.0
"""The largest flat part of a vehicle, such as a door, as a multiple of the camera's height."""
MIN_OBJECT_FRAC = 0.25
"""A flat point belongs to an object if this fraction of its similar neighbors does."""


def find_bare_road(proposals: Proposals, road: Map, targets: Positions) -> Region:
    """Find the unlabeled points below the horizon that have non-static flow but belong to no object."""
    gray2 = SideTask(cv2.extractChannel, proposals.pair.features[1], 3)
    is_distinct = SideTask(can_distinguish, proposals.pair, targets, proposals.candidates.road)
    unlabeled = proposals.objects == 0
    suspect = is_not_static(proposals.pair, proposals.geometry, targets) & unlabeled
    if not (suspect & (road > 0)).any():
        return np.zeros_like(suspect)
    evidence = suspect & _contradicts(proposals.pair, gray2.result(), targets, proposals.candidates.road)
    evidence &= is_distinct.result()
    evidence &= local_mean(evidence.astype(np.float32), 5) > MIN_DENSITY
    _, parts = cv2.connectedComponents(suspect.view(np.uint8))
    has_evidence = np.bincount(parts[evidence], minlength=parts.max() + 1) > 0
    per_row = float(road[-1].mean() - road[-2].mean())
    on_object = np.zeros_like(suspect)
    for box, mask in object_masks(np.where(has_evidence[parts], parts, 0)):
        own = evidence[box] & mask
        # At the bottom of an object, the camera's height spans the rows up to the horizon.
        height = max(float(road[box][own].max()), 0) / max(per_row, 1e-9)
        on_object[box] |= _close_gaps(own, min(MAX_GAP_HEIGHTS * height, len(road)), box, road.shape)
    inner = ~dilate(~on_object, 3)
    on_object = dilate(on_object, 3)
    if inner.any():  # A flat part at an object's edge has the object's color, and not the road's.
        share = spread(inner[None].astype(np.float32), np.ones_like(inner), proposals.affinities)[0]
        on_object |= share > MIN_OBJECT_FRAC
    return np.asarray(suspect & (road > 0) & ~on_object)


def _contradicts(pair: ImagePair, gray2: Map, targets: Positions, others: Positions) -> Region:
    """Return the points that match at their targets, and clearly worse at the others."""
    gray1 = np.ascontiguousarray(pair.sources[..., 3])
    own, other = map_side_by_side(lambda one: _mismatch(sample(gray2, one) - gray1), (targets, others))
    return np.asarray(other - own > MIN_GAIN)


def _mismatch(difference: Map) -> Map:
    return local_mean(np.abs(difference - local_mean(difference, 7)), 3)


def _close_gaps(mask: Region, gap: float, box: Box, size: tuple[int, ...]) -> Region:
    """Fill the gaps of a mask in a box of the grid. An object may continue beyond the grid's border."""
    reach = int(gap / 2) + 1
    margins = [
        (reach * (part.start > 0), reach * (part.stop < side)) for part, side in zip(box, size, strict=True)
    ]
    closed = ~dilate(~dilate(np.pad(mask, margins), 2 * reach + 1), 2 * reach + 1)
    return closed[margins[0][0] :, margins[1][0] :][: mask.shape[0], : mask.shape[1]]
