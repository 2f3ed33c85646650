"""The road of a sequence where it has too little texture for any flow, or shows mainly reflections."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.correspondence.matches import can_distinguish
from semraft.inference.estimator.scene.correspondence.matching import (
    HALF,
    MATCHED_COST,
    Positions,
    Region,
    from_half_grid,
    local_mean,
)
from semraft.inference.estimator.scene.draft import Draft, Proposed, targets_to_flow
from semraft.inference.estimator.scene.ego_motion.consistency import is_not_static
from semraft.inference.estimator.scene.ego_motion.lag import is_lagging
from semraft.sample import required
from semraft.sample.geometry.sizes import resize_mask

BARE_FRAC = 0.2
"""Road whose flow lags and that has a smaller fraction of texture is bare."""
MIN_LOST_FRAC = 0.2
"""A flow that lags on a smaller fraction of the ground has its road, and shows the blank parts of cars."""


def replace_lost_road(proposed: Proposed) -> Proposed:
    """Give the input flow the road and the sky that it has lost, before the selector rates it.

    The selector rates the input flow as a whole. A strong network often loses only the blank regions that an
    encoder has copied, and would be distrusted on its walls and poles too. A trial's flow is weak everywhere.
    """
    picture, proposals, dense_flow = proposed
    inputs = picture.full
    if inputs.flow is None or inputs.hints.is_trial or not proposals.is_road_known:
        return proposed
    pair = proposals.pair
    candidates = proposals.candidates
    is_background = ~proposals.on_object
    if inputs.objects is not None:
        is_background &= resize_mask(inputs.objects, pair.size)[HALF] == 0
    # The flow also lags on the lane marks, but unlike a car's texture, they then do not match.
    is_matched = pair.local_cost(candidates.input, 3) < MATCHED_COST
    is_lost = _find_bare(proposals, candidates.input, is_background, is_matched)
    is_ground = required(proposals.geometry.road) > 0
    if np.count_nonzero(is_lost & is_ground) <= MIN_LOST_FRAC * np.count_nonzero(is_ground):
        return proposed
    lost_pixels = from_half_grid(np.uint8(255) * is_lost, pair, inputs.size) > 127
    road_flow = targets_to_flow(candidates.road, pair, inputs.size)
    flow = cv2.copyTo(road_flow, lost_pixels.view(np.uint8), inputs.flow.copy())
    candidates = candidates._replace(input=np.where(is_lost, candidates.road, candidates.input))
    picture = picture._replace(full=inputs._replace(flow=np.asarray(flow)))
    return Proposed(picture, proposals._replace(candidates=candidates), dense_flow)


def restore_bare_road(draft: Draft) -> Draft:
    """Give the road's flow to bare road and to reflections, which both match without moving."""
    proposals = draft.proposals
    if not proposals.is_road_known:
        return draft
    pair = proposals.pair
    size = draft.flow.shape[:2]
    is_ground = (required(proposals.geometry.road) > 0) & ~proposals.on_object
    is_bare = _find_bare(proposals, draft.targets, is_ground)
    is_road = from_half_grid(np.uint8(255) * is_bare, pair, size) > 50
    if (reflections := draft.picture.full.hints.veiled) is not None:
        is_road |= resize_mask(reflections, size)
    if draft.objects is not None:
        is_road &= (draft.objects == 0) | resize_mask(proposals.box_background, size)
    if not is_road.any():
        return draft
    cv2.copyTo(targets_to_flow(proposals.candidates.road, pair, size), is_road.view(np.uint8), draft.flow)
    return draft.with_flow(draft.flow)


def _find_bare(
    proposals: Proposals, targets: Positions, region: Region, witnesses: Region | None = None
) -> Region:
    """Return the points of a region that lag behind the road's proposal, without texture to justify it.

    If `witnesses` are given, only the texture of these points counts.
    """
    pair = proposals.pair
    is_bare = region.copy()
    # The margin above the region covers the windows of the filters.
    box = slice(max(int(is_bare.any(axis=1).argmax()) - 3, 0), None), slice(None)
    targets, road, pixels = (
        positions[:, *box] for positions in (targets, proposals.candidates.road, pair.pixels)
    )
    is_bare[box] &= is_lagging(targets - pixels, road - pixels)
    is_bare[box] &= is_not_static(pair, proposals.geometry, targets, box)
    if is_bare.any():
        is_textured = can_distinguish(pair, targets, road, box)
        if witnesses is not None:
            is_textured &= witnesses[box]
        is_bare[box] &= local_mean(is_textured.astype(np.float32), 5) < BARE_FRAC
    return np.asarray(is_bare)
