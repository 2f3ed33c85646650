"""The measurement of what moves otherwise than a carried flow predicts, such as a car that brakes."""

import cv2
import numpy as np

from semraft.inference.estimator.carrying.camera_fit import LAGGING_FRAC
from semraft.inference.estimator.carrying.static_scene import ExpectedScene
from semraft.inference.estimator.scene.correspondence.matching import (
    MATCHED_COST,
    Gray,
    Map,
    Positions,
    dilate,
    length,
    local_mean,
    point_costs,
    sample,
    sharp_features,
)
from semraft.ops.classical_flow import search_residual
from semraft.sample import Flow
from semraft.sample.geometry.types import Region

WINDOW = 7
"""The side of the square over which the matching costs are averaged."""
MIN_GAIN = 0.03
CLEAR_GAIN = 0.15
"""Unless a region is marked as moving, it needs a core of `CORE_SIDE` whose cost falls by this much."""
CORE_SIDE = 5
ROAD_GAIN_LEVELS = 5
"""Faint asphalt has many false matches, so on the road the gray levels must also match this much better."""
MIN_CHANGE = 0.3
"""A smaller change of the flow, in steps of the grid, is below the precision of the search."""


def measure_changes(
    prediction: ExpectedScene, pixels: Positions, grays: tuple[Gray, Gray], fixed: Region
) -> tuple[Flow, Region]:
    """Search the images around a predicted flow. Return the found flow, and where it matches better.

    The search is coarse, because `follow_texture` finds the exact motion.
    """
    start = prediction.scene.flow
    residual = search_residual(grays[0], sample(grays[1], pixels + start.transpose(2, 0, 1)))
    flow = residual + sample(start, pixels + residual.transpose(2, 0, 1))
    return flow, _find_better(flow, prediction, pixels, grays, fixed)


def _find_better(
    flow: Flow, prediction: ExpectedScene, pixels: Positions, grays: tuple[Gray, Gray], fixed: Region
) -> Region:
    """Return the regions in which a flow matches the images clearly better than the prediction."""
    scene, on_road, _ = prediction
    predicted, measured = (np.ascontiguousarray(field.transpose(2, 0, 1)) for field in (scene.flow, flow))
    predicted_cost, predicted_difference = _match(grays, pixels + predicted)
    cost, difference = _match(grays, pixels + measured)
    gain = predicted_cost - cost
    # A point that leaves the view has no true match.
    targets = pixels + predicted
    is_visible = cv2.remap((~fixed).view(np.uint8), targets[0], targets[1], cv2.INTER_NEAREST) > 0
    is_better = is_visible & ~fixed & (gain > MIN_GAIN) & (cost < MATCHED_COST)
    is_better &= ~on_road | (predicted_difference - difference > ROAD_GAIN_LEVELS)
    is_better &= length(measured - predicted) > MIN_CHANGE
    is_better &= scene.moving | (length(measured) > LAGGING_FRAC * length(predicted))

    cores = ~dilate(~(is_better & (gain > CLEAR_GAIN)), CORE_SIDE)
    count, parts = cv2.connectedComponents(is_better.view(np.uint8))
    has_core = np.bincount(parts[cores], minlength=count) > 0
    return np.asarray(has_core.take(parts) | (is_better & scene.moving))


def _match(grays: tuple[Gray, Gray], targets: Positions) -> tuple[Map, Map]:
    """Return the local matching cost, and the local difference of the gray levels."""
    first, second = sharp_features(grays[0]), sample(sharp_features(grays[1]), targets)
    difference = np.abs(first[..., 3] - second[..., 3])
    return local_mean(point_costs(first, second), WINDOW), local_mean(difference, WINDOW)
