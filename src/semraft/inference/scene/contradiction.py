"""The rule by which reliable matches overrule a label, for an object's motion, its shape and its shadow.

Reflections and the edges of shadows match well at a wrong flow, so a lower matching cost alone proves little.
But they confirm only scattered points and small parts of an object. Another surface, such as the next car or
a barrier, is confirmed all over. The matches therefore vote on each connected area in which two flows differ.
"""

import cv2
import numpy as np

from semraft.inference.scene.matching import Box, ImagePair, Map, Positions, Region, length

RELIABLE_COST = 0.3
RELIABLE_GAIN = 0.08
"""A point votes for a flow whose local cost is below the first value, and lower by the second."""
AREA_FRAC = 0.4
"""A label loses an area if the majority against it exceeds this fraction of the area, or its own credit."""
MASK_CREDIT, BOX_CREDIT = 0.05, 0.01
"""The credit of a label in votes, per point of its object. A box says less about each point than a mask."""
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
    # The area also has the fringe of the outliers, which joins its parts.
    disputed = region & (length(claimed - earlier) > 2 / 3 * outlier_limit(claimed))
    if not disputed.any():
        return disputed
    new, old = (pair.pixels[:, *box] + flow for flow in (claimed, earlier))
    new_cost, old_cost = (pair.local_cost(targets, box=box) for targets in (new, old))
    is_reliable = (np.minimum(new_cost, old_cost) < RELIABLE_COST) & (
        abs(new_cost - old_cost) > RELIABLE_GAIN
    )
    votes = weights * np.sign(new_cost - old_cost) * (is_reliable & pair.contains(new) & pair.contains(old))
    count, areas = cv2.connectedComponents(disputed.view(np.uint8), connectivity=4)
    majorities = np.bincount(areas[disputed], votes[disputed], count)
    limits = CHANCE_VOTES + np.minimum(AREA_FRAC * np.bincount(areas[disputed], minlength=count), credit)
    return np.asarray((majorities > limits)[areas])
