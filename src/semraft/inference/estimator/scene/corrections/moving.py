"""Detection of independently moving pixels."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import (
    CLEAR_GAIN,
    Map,
    Positions,
    Region,
    close_gaps,
    dilate,
)
from semraft.inference.estimator.scene.ego_motion.consistency import FOOT_FRAC, MOVING_PX, is_not_static
from semraft.inference.estimator.scene.ego_motion.road import static_matches
from semraft.inference.estimator.scene.foreground.objects import object_masks
from semraft.sample.geometry.bars import Box
from semraft.sample.instances import connected_parts

MIN_PROBABILITY = {"standing": 0.35, "driving": 0.8}
"""A moving camera needs more evidence, because errors of the flow and the road also look like motion."""
MIN_GROUNDED_FRAC = 0.1
"""The fraction of a moving region that must lie below the horizon, or off its epipolar lines."""
MAX_SUNKEN_FRAC = 1 / 3
"""Slower traffic covers a smaller fraction of a row of the road."""
PROVEN_COST = 0.25
"""The mean matching cost below which a region has its true match."""
_MIN_REGION = 3
_MAX_GAP = 7


def find_moving(proposals: Proposals, targets: Positions, probability: Map) -> Region:
    """Find the points whose flow is inconsistent with a static scene, if the selector confirms it.

    A labeled object is marked as a whole. Traffic that drives parallel to the camera stays on its epipolar
    lines and looks like a static object at another distance. It is found if it would lie below the road, or
    if it is labeled and its contact with the road is visible.
    """
    road = proposals.geometry.road
    objects = proposals.objects
    parallax, px_per_unit = proposals.geometry.camera.parallax(targets)
    deviates = is_not_static(proposals.pair, proposals.geometry, targets)
    unlabeled = deviates & (probability > MIN_PROBABILITY[proposals.geometry.status]) & (objects == 0)
    if road is not None and unlabeled.any():
        visible = proposals.geometry._replace(road=_cut_at_crest(proposals, targets, road))
        unlabeled &= is_not_static(proposals.pair, visible, targets)
    if proposals.geometry.status == "standing":  # Windows and poles leave gaps in a crossing car.
        unlabeled = close_gaps(unlabeled, _MAX_GAP)
    moving = dilate(~dilate(~unlabeled, _MIN_REGION), _MIN_REGION) & (objects == 0)
    if road is not None and moving.any():
        moving = _drop_beyond_sky(proposals, targets, moving, road)
        moving = _drop_unproven(proposals, targets, moving)
    for box, mask in object_masks(objects):
        moves = deviates[box][mask].mean() > 0.5
        if not moves and road is not None:
            moves = _is_off_the_road(box, mask, parallax, px_per_unit, road, objects)
        if moves:
            moving[box] |= mask
    return np.asarray(moving)


def _cut_at_crest(proposals: Proposals, targets: Positions, road: Map) -> Map:
    """Return the road's parallax, with 0 from the row upward in which the flow contradicts its plane.

    What stands beyond a crest lies below the plane, as slower traffic does, but it has no road beside it.
    """
    parallax, px_per_unit, on_line = static_matches(proposals.pair.pixels, proposals.geometry.camera, targets)
    flow_px = parallax * px_per_unit
    ground_px = (1 - FOOT_FRAC) * road * px_per_unit
    is_measurable = (ground_px > 1.5 * MOVING_PX) & ~proposals.fixed
    is_sunken = is_measurable & on_line & (flow_px > -MOVING_PX) & (flow_px < ground_px - MOVING_PX)
    is_contradicted = is_sunken.sum(axis=1) > MAX_SUNKEN_FRAC * is_measurable.sum(axis=1)
    is_beyond = np.logical_or.accumulate(is_contradicted[::-1])[::-1]
    return np.where(is_beyond[:, None], np.float32(0), road)


def _drop_beyond_sky(proposals: Proposals, targets: Positions, moving: Region, road: Map) -> Region:
    """Unmark the regions above the horizon whose only fault is to seem farther than infinite depth.

    A jolt of a rolling shutter moves distant trees in that way. Receding traffic also reaches the road.
    """
    _, _, on_line = static_matches(proposals.pair.pixels, proposals.geometry.camera, targets)
    count, parts = connected_parts(moving)
    grounded = np.bincount(parts[moving & ((road > 0) | ~on_line)], minlength=count)
    return np.asarray((grounded > MIN_GROUNDED_FRAC * np.bincount(parts[moving], minlength=count))[parts])


def _drop_unproven(proposals: Proposals, targets: Positions, moving: Region) -> Region:
    """Unmark the regions that match neither well, nor clearly better than the static scene.

    The posts of a railing also resemble their neighbors, which gives them the flow of slower traffic.
    """
    count, parts = connected_parts(moving)
    areas = np.maximum(np.bincount(parts[moving], minlength=count), 1)
    own, static = (
        np.bincount(parts[moving], proposals.pair.cost(ends)[moving], count) / areas
        for ends in (targets, proposals.candidates.static)
    )
    return np.asarray(moving & ((own < PROVEN_COST) | (static - own > CLEAR_GAIN))[parts])


def static_parallax(proposals: Proposals, targets: Positions, moving: Region) -> Map:
    """Return the parallax of the flow. A moving object gets the parallax of the road at its lowest row."""
    parallax = proposals.geometry.camera.parallax(targets)[0]
    road = proposals.geometry.road
    if road is not None and moving.any():
        count, regions = cv2.connectedComponents((moving & (proposals.objects == 0)).astype(np.uint8))
        regions = np.where(moving & (proposals.objects > 0), count + proposals.objects, regions)
        for box, mask in object_masks(regions):
            parallax[box][mask] = road[box][-1].mean()
    return np.asarray(parallax.clip(0))


def _is_off_the_road(
    box: Box, mask: Region, parallax: Map, px_per_unit: Map, road: Map, objects: ObjectIds
) -> bool:
    """Return whether an object would float above the road or sink into it if it were static."""
    rows, columns = box
    foot = mask & (np.arange(len(mask)) >= 0.75 * len(mask))[:, None]
    expected = float(np.median(road[rows.stop - 1, columns]))
    if not foot.any() or expected <= 0:
        return False
    excess = float(np.median(parallax[box][foot])) - expected
    if abs(excess) < FOOT_FRAC * expected + MOVING_PX / 2 / float(np.median(px_per_unit[box][foot])):
        return False
    # A static object also seems to float if the image border or something else hides its lowest part.
    below = np.s_[rows.stop + 2 : rows.stop + 4, columns]  # The rows above still take on its flow.
    is_hidden = objects[below].size == 0 or (objects[below] > 0).mean() > 0.5
    is_hidden = is_hidden or np.median(parallax[below] - road[below]) > FOOT_FRAC * expected
    return excess < 0 or not is_hidden
