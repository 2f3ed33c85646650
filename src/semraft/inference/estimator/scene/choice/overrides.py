"""The places in which the images overrule the selector and the priors for streets.

The selector has learned from drives, so it erases small moving things in front of a stationary camera, and
continues the road over a hood. Each function changes the weights of the proposals in place.
"""

import numpy as np
from jaxtyping import Float32

from semraft.inference.estimator.scene.choice.proposals import Candidates, Proposals
from semraft.inference.estimator.scene.correspondence.matches import can_distinguish
from semraft.inference.estimator.scene.correspondence.matching import (
    MATCHED_COST,
    ImagePair,
    Map,
    Positions,
    Region,
    dilate,
    length,
    local_mean,
    sample,
)
from semraft.inference.estimator.scene.ego_motion.consistency import MOVING_PX
from semraft.inference.estimator.scene.ego_motion.stationary import HOOD_FRAC
from semraft.sample.instances import connected_parts

type Weights = Float32[np.ndarray, "_ _ lanes"]
"""The weights of the proposals at each point of the half grid, in the order of `Candidates`."""

STILL_GAIN = 4.0
"""The weight that decides a point that has not changed. The selector's weights add up to 1."""
NOISE_LEVELS = 2.0
"""The mean difference of gray levels that counts as no change."""
NOISE_COST = 0.05
"""The difference of two matching costs that noise explains."""
OUTLINE_LEVELS = 8.0
"""An outline moves if DIS explains this much of the change of its gray levels."""
MIN_OUTLINED_FRAC = 0.15
"""The fraction of a blank region's rim that must be such an outline. Edges along the motion do not change."""
MIN_TEXTURE = 3.0
"""The standard deviation of the gray levels above which the matching costs decide."""
MAX_COST = 0.6
"""They decide only if a dense flow has a lower cost, because an occluded point has no match."""
AGREE_PX = 8.0
MAX_LONE_COST = 0.25
"""The limit where the dense flows are farther apart than `AGREE_PX`."""
EXCESS_WEIGHT = 30.0
"""A proposal's logit falls by this multiple of the cost that it has above the better dense flow."""
DIS_WEIGHT = 0.2
"""The weight with which DIS enters that comparison, even if the selector has ruled it out."""
HOOD_GAIN = 2.0
"""The weight that DIS gains on a hood."""
MIN_HOOD_WIDTH_FRAC = 0.75
"""The fraction of the columns in which a hood has motionless texture. Compressed asphalt reaches a third."""
_INPUT, _DIS, _STATIC, _ROAD, _AFFINE, _NEAR = range(len(Candidates._fields))


def favor_agreement(weights: Weights, proposals: Proposals, costs: list[Map]) -> None:
    """Decide the unlabeled points of a stationary camera whose brightness has not changed.

    They are background, unless DIS finds a motion that matches too, as on a blank truck. DIS also invents one
    in a blank sky, so it needs a second witness: another dense flow, or else an outline that moves.
    """
    pair = proposals.pair
    input_targets, dis, _, still, *_ = proposals.candidates
    change = np.abs(sample(pair.features[1], still)[..., 3] - pair.sources[..., 3])
    is_unchanged = (local_mean(change, 3) < NOISE_LEVELS) & (proposals.objects == 0)
    flow_px = length(dis - still)
    is_stationary = (flow_px < MOVING_PX) | (local_mean(costs[_DIS] - costs[_ROAD], 5) > NOISE_COST)
    # The outline of a sequence's object is coarse, so its rim and surroundings are stationary if unchanged.
    is_unchanged &= dilate(~proposals.on_object, 7)
    is_stationary |= dilate(proposals.on_object, 17)
    moves = is_unchanged & ~is_stationary & (length(input_targets - dis) < flow_px / 2)
    # With labels, such a motion is the blur around an object.
    if not proposals.objects.any() and moves.any():
        if input_targets is dis:
            explained = change - np.abs(sample(pair.features[1], dis)[..., 3] - pair.sources[..., 3])
            moves = _keep_outlined(moves, local_mean(explained, 3) > OUTLINE_LEVELS)
        weights[..., _DIS] += np.float32(STILL_GAIN) * moves
    weights[..., _ROAD] += np.float32(STILL_GAIN) * (is_unchanged & is_stationary)
    _normalize(weights)


def _keep_outlined(blank: Region, outlines: Region) -> Region:
    """Return the connected parts of a mask whose rim lies largely along the outlines."""
    count, parts = connected_parts(blank)
    rim = blank & dilate(~blank, 3)
    rim_lengths = np.bincount(parts[rim], minlength=count)
    outlined = np.bincount(parts[rim & dilate(outlines, 7)], minlength=count)
    return np.asarray((outlined > MIN_OUTLINED_FRAC * rim_lengths)[parts])


def favor_hood(weights: Weights, proposals: Proposals) -> None:
    """Favor DIS on a strip along the bottom whose texture is stationary where the road would have to move."""
    hood = find_still_strip(proposals.pair, proposals.candidates.dis, proposals.candidates.road)
    if hood.any():
        weights[..., _DIS] += np.float32(HOOD_GAIN) * hood
        _normalize(weights)


def find_still_strip(pair: ImagePair, dis: Positions, road: Positions) -> Region:
    """Find a strip along the whole bottom whose texture is stationary where the road would have to move."""
    hood = np.zeros(pair.texture.shape, bool)
    box = slice(round((1 - HOOD_FRAC) * len(hood)), None), slice(None)
    pixels, dis, road = (positions[:, *box] for positions in (pair.pixels, dis, road))
    is_slow = 3 * np.maximum(length(dis - pixels), 1) < length(road - pixels)
    is_slow = local_mean(is_slow.astype(np.float32), 5) > 0.5
    strip = np.logical_and.accumulate(is_slow[::-1])[::-1]
    is_matched = pair.local_cost(pixels, 5, box) < MATCHED_COST
    is_stationary = strip & is_matched & can_distinguish(pair, pixels, road, box)
    if is_stationary.any(axis=0).mean() > MIN_HOOD_WIDTH_FRAC:
        # DIS is also slow on the flat asphalt above the hood's outline.
        outline = dilate(local_mean(is_stationary.astype(np.float32), 3) > 0.5, 1, 9)
        hood[box] = strip & np.logical_or.accumulate(outline)
    return hood


def favor_better_matches(weights: Weights, proposals: Proposals, costs: list[Map]) -> None:
    """On texture, weaken each proposal that matches worse than the input flow or DIS."""
    pair = proposals.pair
    costs = [local_mean(cost, 5) for cost in costs]
    dense = np.minimum(costs[_INPUT], costs[_DIS])
    input_targets, dis, _, still, *_ = proposals.candidates
    # Without an input flow, DIS has no second opinion, and only its small motions get the higher limit.
    agree = length((still if input_targets is dis else input_targets) - dis) < AGREE_PX
    is_confirmed = dense < np.where(agree, MAX_COST, MAX_LONE_COST)
    # If the selector prefers the input flow or an object's motion, their outlines are sharper than DIS's.
    object_weight = (weights[..., _AFFINE] + weights[..., _NEAR]) * proposals.has_object_motion
    sharper = weights[..., _INPUT] + object_weight
    decides = is_confirmed & (pair.texture > MIN_TEXTURE) & (sharper < 0.5)
    weights[..., _DIS] += np.float32(DIS_WEIGHT) * decides
    for index, (targets, cost) in enumerate(zip(proposals.candidates, costs, strict=True)):
        excess = (cost - dense).clip(0) * (decides & pair.contains(targets))
        weights[..., index] *= np.exp(-EXCESS_WEIGHT * excess)
    _normalize(weights)


def _normalize(weights: Weights) -> None:
    weights /= np.einsum("hwl->hw", weights)[..., None]  # `sum` is slow on a short axis.
