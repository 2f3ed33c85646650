"""The flow of the part of a moving object that something nearer hides in image 2.

Such a part has no match, so any flow beats the object's there. It looks just like the background that the
object is about to cover. Only a label or the preceding pair can tell the two apart.
"""

from collections.abc import Iterator

import cv2
import numpy as np

from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.correspondence.matching import (
    ImagePair,
    Positions,
    Region,
    close_gaps,
    dilate,
    length,
    sample,
)
from semraft.inference.estimator.scene.ego_motion.consistency import is_not_static
from semraft.inference.estimator.scene.foreground.contradiction import RELIABLE_COST, outlier_limit
from semraft.inference.estimator.scene.foreground.objects import object_masks
from semraft.sample.geometry.bars import Box

MIN_FOLLOWING_FRAC = 0.4
"""The fraction of an object's points that must already have its motion."""
MAX_CHANGE_LEVELS = 12.0
"""The largest change of a visible point's gray level."""
MIN_SIDE = 5
"""A hidden part holds a square of this many points. Narrower strips are the errors of an outline."""
APART_LIMITS = 2.0
"""The flow of what hides an object differs from the object's by this multiple of an outlier's error."""


def find_hidden_parts(proposals: Proposals, selected: Positions) -> tuple[Region, Positions]:
    """Return the points that become hidden, and the selected targets with their objects' motions there."""
    hidden = np.zeros(selected.shape[1:], bool)
    corrected = selected.copy()
    for box, region, targets in _list_objects(proposals):
        limit_px = outlier_limit(targets - proposals.pair.pixels[:, *box])
        is_lost = region & (length(selected[:, *box] - targets) > limit_px)
        if not _erode(is_lost).any() or is_lost[region].mean() > 1 - MIN_FOLLOWING_FRAC:
            continue
        if is_not_static(proposals.pair, proposals.geometry, targets, box)[region].mean() < 0.5:
            continue
        part = is_lost & _find_covered(proposals.pair, selected, box, region & ~is_lost, targets)
        part = is_lost & dilate(_erode(close_gaps(part, 3)), MIN_SIDE + 2)
        hidden[box] |= part
        # The margin keeps other flows out of the interpolation.
        np.copyto(corrected[:, *box], targets, where=dilate(part, 3))
    return hidden, corrected


def _erode(region: Region) -> Region:
    return ~dilate(~region, MIN_SIDE)


def _list_objects(proposals: Proposals) -> Iterator[tuple[Box, Region, Positions]]:
    """Yield the region and the targets of each remembered object and of each mask."""
    for discovery in proposals.discoveries:
        if discovery.remembered is not None:
            yield discovery.box, discovery.remembered, discovery.targets
    if proposals.objects.any():
        for box, mask in object_masks(proposals.objects * (proposals.has_object_motion & ~proposals.boxed)):
            yield box, mask, proposals.candidates.near[:, *box]


def _find_covered(
    pair: ImagePair, selected: Positions, box: Box, follows: Region, targets: Positions
) -> Region:
    """Return the points of a box that lack a match of their own, and whose targets show something else."""
    flow = np.median((targets - pair.pixels[:, *box])[:, follows], axis=1)[:, None, None]
    change = np.abs(sample(pair.features[1], selected)[..., 3] - pair.sources[..., 3])
    is_visible = (pair.local_cost(selected, 3) < RELIABLE_COST) & (change < MAX_CHANGE_LEVELS)
    shows_object = _mark_targets(pair, selected[:, *box], follows & is_visible[box])
    # On flat paint, a point also matches another part of its own object.
    is_visible[box] &= ~_look_up(shows_object, selected[:, *box])
    is_other = length(selected - pair.pixels - flow) > APART_LIMITS * outlier_limit(flow)
    shows_other = _mark_targets(pair, selected, is_visible & is_other)
    return np.asarray(_look_up(shows_other, targets) & ~is_visible[box])


def _mark_targets(pair: ImagePair, targets: Positions, region: Region) -> Region:
    """Mark the targets of a region on the half grid of image 2."""
    height, width = pair.texture.shape
    marked = np.zeros((height, width), bool)
    columns, rows = np.rint(targets[:, region] / 2).astype(np.intp)
    marked[rows.clip(0, height - 1), columns.clip(0, width - 1)] = True
    return close_gaps(marked, MIN_SIDE)


def _look_up(marked: Region, targets: Positions) -> Region:
    return np.asarray(cv2.remap(marked.view(np.uint8), targets[0] / 2, targets[1] / 2, cv2.INTER_NEAREST) > 0)
