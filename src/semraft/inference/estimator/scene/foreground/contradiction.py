"""The rule by which reliable matches overrule a label, for an object's motion, its shape and its shadow.

Reflections and the edges of shadows match well at a wrong flow, so a lower matching cost alone proves little.
But they confirm only scattered points and small parts of an object. Another surface, such as the next car or
a barrier, is confirmed all over. The matches therefore vote on each connected area in which two flows differ.
"""

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import (
    ImagePair,
    Map,
    Positions,
    Region,
    length,
)
from semraft.sample.geometry.bars import Box

RELIABLE_COST = 0.3
RELIABLE_GAIN = 0.08
"""A point votes for a flow whose local cost is below the first value, and lower by the second."""
AREA_FRAC = 0.4
"""A label loses an area if the majority against it exceeds this fraction of the area, or its own credit."""
MASK_CREDIT, BOX_CREDIT = 0.05, 0.01
"""The credit of a label in votes, per point of its object. A box says less about each point than a mask."""
WINDOW_SIDE_FRAC = 0.25
"""The side of a region's voting window, as a fraction of the square root of its area."""
WINDOW_FRAC = 0.3
"""A region loses a point if the majority against it exceeds this fraction of the window's possible votes."""
CHANCE_VOTES = 5


def outlier_limit(flow: np.ndarray) -> np.ndarray:
    """Return the error in pixels above which a flow (2, ...) is an outlier."""
    return np.asarray(np.maximum(3, 0.05 * length(flow)))


def rate_label(mask: Region, is_box: bool) -> float:
    """Return the number of votes that a label withstands."""
    return (BOX_CREDIT if is_box else MASK_CREDIT) * np.count_nonzero(mask)


def find_contradicted(
    pair: ImagePair,
    box: Box,
    region: Region,
    claimed: Positions,
    earlier: Positions,
    credit: float,
    weights: Map | float = 1.0,
) -> Region:
    """Return the points of a region in which the matches confirm an earlier flow against a label's flow.

    Args:
        box: The part of the half grid that the region and both flows cover.
        credit: The result of `rate_label` for the label that claims the flow.
        weights: The weight of each point's vote, which is low where the label expects reflections.
    """
    disputed = _find_disputed(region, claimed, earlier)
    if not disputed.any():
        return disputed
    votes = weights * _cast_votes(pair, box, claimed, earlier)[0]
    count, areas = cv2.connectedComponents(disputed.view(np.uint8), connectivity=4)
    majorities = np.bincount(areas[disputed], votes[disputed], count)
    limits = CHANCE_VOTES + np.minimum(AREA_FRAC * np.bincount(areas[disputed], minlength=count), credit)
    return np.asarray((majorities > limits)[areas])


def find_contradicted_parts(
    pair: ImagePair,
    box: Box,
    region: Region,
    claimed: Positions,
    earlier: Positions,
    weights: Map | float = 1.0,
) -> Region:
    """Return the contradicted points of a label that may hold several objects.

    One area can then span two cars, so the votes are counted in a window around each point.
    """
    disputed = _find_disputed(region, claimed, earlier)
    votes, is_visible = _cast_votes(pair, box, claimed, earlier)
    side = int(WINDOW_SIDE_FRAC * np.count_nonzero(region) ** 0.5) | 1
    excess = (weights * votes - WINDOW_FRAC * is_visible) * disputed
    majorities = cv2.boxFilter(excess, -1, (side, side), normalize=False, borderType=cv2.BORDER_CONSTANT)
    return np.asarray(disputed & (majorities > CHANCE_VOTES))


def _find_disputed(region: Region, claimed: Positions, earlier: Positions) -> Region:
    """Return the points at which two flows differ. The fringe of the outliers counts too, and joins them."""
    return np.asarray(region & (length(claimed - earlier) > 2 / 3 * outlier_limit(claimed)))


def _cast_votes(pair: ImagePair, box: Box, claimed: Positions, earlier: Positions) -> tuple[Map, Region]:
    """Return the votes, with 1 for the earlier flow, and the points that both flows keep in the image."""
    new, old = (pair.pixels[:, *box] + flow for flow in (claimed, earlier))
    new_cost, old_cost = (pair.local_cost(targets, box=box) for targets in (new, old))
    is_visible = pair.contains(new) & pair.contains(old)
    is_matched = np.minimum(new_cost, old_cost) < RELIABLE_COST
    is_clear = abs(new_cost - old_cost) > RELIABLE_GAIN
    return np.sign(new_cost - old_cost) * (is_visible & is_matched & is_clear), is_visible
