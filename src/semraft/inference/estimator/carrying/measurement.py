"""The measurement of what moves otherwise than a carried flow predicts, such as a car that brakes."""

import cv2
import numpy as np

from semraft.inference.estimator.carrying.camera_fit import LAGGING_FRAC
from semraft.inference.estimator.carrying.static_scene import ExpectedScene
from semraft.inference.estimator.scene.correspondence.matching import (
    EVERYWHERE,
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
from semraft.sample.geometry.bars import Box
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
MARGIN = 8
"""The fine search covers this much around a region."""
MIN_REGION_POINTS = 30


def measure_changes(
    prediction: ExpectedScene, pixels: Positions, grays: tuple[Gray, Gray], fixed: Region
) -> tuple[Flow, Region]:
    """Search the images around a predicted flow. Return the found flow, and where it matches better."""
    scene = prediction.scene
    predicted_match = _match(grays, pixels + scene.flow.transpose(2, 0, 1))
    flow = _search(grays, pixels, scene.flow, is_fine=False)
    is_changed = _find_better(flow, prediction, predicted_match, pixels, grays, fixed)

    # The search of the whole image is too coarse for the outline and the exact motion of an object.
    boxes = _find_boxes(is_changed | scene.moving)
    if not boxes:
        return flow, is_changed
    flow = np.asarray(cv2.copyTo(flow, is_changed.view(np.uint8), scene.flow.copy()))
    for box in boxes:
        flow[box] = _search(grays, pixels, flow, is_fine=True, box=box)
    return flow, _find_better(flow, prediction, predicted_match, pixels, grays, fixed)


def _search(
    grays: tuple[Gray, Gray], pixels: Positions, start: Flow, is_fine: bool, box: Box = EVERYWHERE
) -> Flow:
    """Return the flow of a box, from a search around `start`."""
    points = pixels[:, *box]
    warped = sample(grays[1], points + start[box].transpose(2, 0, 1))
    residual = search_residual(np.ascontiguousarray(grays[0][box]), warped, is_fine)
    return np.asarray(residual + sample(start, points + residual.transpose(2, 0, 1)))


def _find_boxes(region: Region) -> list[Box]:
    """Return the box around each part of a region. Near parts share a box."""
    side = 2 * MARGIN + 1
    count, parts, stats, _ = cv2.connectedComponentsWithStats(dilate(region, side).view(np.uint8))
    is_large = np.bincount(parts[region], minlength=count) >= MIN_REGION_POINTS
    is_large &= stats[:, 2:4].min(axis=1) >= side  # The border may have cut it below the size that DIS needs.
    return [np.s_[top : top + height, left : left + width] for left, top, width, height, _ in stats[is_large]]


def _find_better(
    flow: Flow,
    prediction: ExpectedScene,
    predicted_match: tuple[Map, Map],
    pixels: Positions,
    grays: tuple[Gray, Gray],
    fixed: Region,
) -> Region:
    """Return the regions in which a flow matches the images clearly better than the prediction."""
    scene, on_road, _ = prediction
    predicted, measured = (np.ascontiguousarray(field.transpose(2, 0, 1)) for field in (scene.flow, flow))
    predicted_cost, predicted_difference = predicted_match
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
