"""Selection of the better of two flows in each region of the image."""

import cv2
import numpy as np

from semraft.inference.rigid.links import HALF, Links, smooth_costs, to_full_grid
from semraft.inference.rigid.matching import (
    ImagePair,
    Map,
    Positions,
    Region,
    dilate,
    is_inside,
    length,
    local_mean,
)

CUT_COST, LINKED_COST = 0.6, 3.6
"""The penalties for switching flows between unlinked neighbors and between fully linked neighbors."""
CLEAR_MATCH_COST = 0.35
"""The cost below which a match is confident. It also caps the cost of static pixels that it occludes."""
DIFFERENT_PX = 3.0
"""Minimum difference at which two flows count as different motions."""
_UNIT = 100


def choose_regions(gain: Map, links: Links) -> Region:
    """Find the regions in which the total `gain` is positive, preferring borders at image edges."""
    half_size = links.columns.shape[1], links.rows.shape[0]
    half = cv2.resize(gain, half_size, interpolation=cv2.INTER_AREA) * _UNIT
    costs = np.rint(np.dstack([half, -half]).clip(0, 255)).astype(np.uint8)
    total = smooth_costs(costs, links, LINKED_COST * _UNIT, CUT_COST * _UNIT, LINKED_COST * _UNIT)
    return to_full_grid(total[..., 1] < total[..., 0], gain.shape)


def reached_in_image2(ends: Positions, region: Region, gap_px: int) -> Region:
    """Warp the mask `region` forward to the half grid of image 2, and close gaps of up to `gap_px`."""
    use = (region & is_inside(ends, region.shape))[HALF]
    x, y = (ends[:, ::2, ::2][:, use] / 2).astype(np.int32)
    reached = np.zeros(use.shape, bool)
    reached[y, x] = True
    return ~dilate(~dilate(reached, gap_px // 2), gap_px // 2)


def choose_non_static(
    pair: ImagePair, static: Positions, other: Positions, margin: Map, links: Links
) -> Region:
    """Return the regions in which another flow matches better than the static scene by `margin`.

    Background that a moving object covers in image 2 has no match at all, and a wrong flow often looks
    better there than the correct flow. The static cost of such pixels is therefore capped.
    """
    static_cost, other_cost = pair.cost(static), pair.cost(other)
    static_mean, other_mean = local_mean(static_cost, 7), local_mean(other_cost, 7)
    moves = (length(other - static) > DIFFERENT_PX) & (other_mean < np.minimum(static_mean, CLEAR_MATCH_COST))
    in_front = reached_in_image2(other, moves, 14).astype(np.uint8)
    covered = cv2.remap(in_front, static[0] / 2, static[1] / 2, cv2.INTER_NEAREST) > 0
    static_cost = np.where(covered & ~moves, np.minimum(static_cost, CLEAR_MATCH_COST), static_cost)
    both_visible = is_inside(static, pair.size) & is_inside(other, pair.size)
    return choose_regions((static_cost - other_cost) * both_visible - margin, links)
