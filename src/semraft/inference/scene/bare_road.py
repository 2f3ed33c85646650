"""The road of a sequence where it has too little texture for any flow, or shows mainly reflections."""

import cv2
import numpy as np

from semraft.imaging.sizes import resize_mask
from semraft.inference.scene.choice.proposals import Proposals
from semraft.inference.scene.correspondence.matches import can_distinguish
from semraft.inference.scene.correspondence.matching import Positions, Region, from_half_grid, local_mean
from semraft.inference.scene.draft import Draft, targets_to_flow
from semraft.inference.scene.ego_motion.consistency import is_lagging, is_not_static
from semraft.sample import required

BARE_FRAC = 0.2
"""Road whose flow lags and that has a smaller fraction of texture is bare."""


def restore_bare_road(draft: Draft, reflections: Region | None) -> Draft:
    """Give the road's flow to bare road and to reflections, which both match without moving."""
    proposals = draft.proposals
    if not proposals.is_road_known:
        return draft
    pair = proposals.pair
    size = draft.flow.shape[:2]
    is_bare = _find_bare_road(proposals, draft.targets)
    is_road = from_half_grid(np.uint8(255) * is_bare, pair, size) > 50
    if reflections is not None:
        is_road |= resize_mask(reflections, size)
    if draft.objects is not None:
        is_road &= (draft.objects == 0) | resize_mask(proposals.box_background, size)
    if not is_road.any():
        return draft
    cv2.copyTo(targets_to_flow(proposals.candidates.road, pair, size), is_road.view(np.uint8), draft.flow)
    return draft.with_flow(draft.flow)


def _find_bare_road(proposals: Proposals, targets: Positions) -> Region:
    """Return the points of the road whose flow lags, and that have no texture to justify it."""
    pair = proposals.pair
    is_bare = (required(proposals.geometry.road) > 0) & ~proposals.on_object
    # The margin above the horizon covers the windows of the filters.
    box = slice(max(int(is_bare.any(axis=1).argmax()) - 3, 0), None), slice(None)
    targets, road, pixels = (
        positions[:, *box] for positions in (targets, proposals.candidates.road, pair.pixels)
    )
    is_bare[box] &= is_lagging(targets - pixels, road - pixels)
    is_bare[box] &= is_not_static(pair, proposals.geometry, targets, box)
    if is_bare.any():
        is_textured = can_distinguish(pair, targets, road, box)
        is_bare[box] &= local_mean(is_textured.astype(np.float32), 5) < BARE_FRAC
    return np.asarray(is_bare)
