"""The replacement of a pair's flow by the flow of its fitted cars."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.scene.cars import car_state as at
from semraft.inference.estimator.scene.cars.fit import OUTLINE_STD_M
from semraft.inference.estimator.scene.cars.shape import DIMENSIONS_M, HALF_WIDTH_M
from semraft.inference.estimator.scene.cars.summary import CarFlow
from semraft.inference.estimator.scene.cars.view import RoadView
from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import (
    Map,
    Positions,
    Region,
    length,
    local_mean,
)
from semraft.inference.estimator.scene.foreground.contradiction import (
    find_contradicted,
    find_contradicted_parts,
    outlier_limit,
    rate_label,
)
from semraft.sample import Flow
from semraft.sample.geometry.bars import Box
from semraft.sample.geometry.sizes import scaling

KEPT_STDS = 0.5
"""The earlier flow is moved only until it lies within this many standard deviations of the shape's."""
BOX_RIM_M = 0.04
"""In a box, the outline of a parked car is uncertain by this distance, so its rim keeps the static scene."""
GAIN_M = 0.6
"""That outline moves by this distance for each unit of matching cost that this saves."""
MAX_GAP_M = 0.12
"""A larger distance from that outline does not count, so that the images can reveal a pole before the car."""
TRUSTED_LIMITS = 4.0
"""A fully trusted flow keeps differences from the shape of about this many times an outlier's error."""
REFLECTION_FRAC = 0.5
"""A reflection has less than this fraction of its car's parallax. A nearer match may show the next car."""
REGION_RIM_M = 0.1
"""Within this distance of the outline, a distant match may show the background instead of a reflection."""
SHADOW_M = 1.5
"""How far a car's shadow is taken to reach beyond it."""


class Canvas(NamedTuple):
    """A flow that is changed in place, together with its proposals' `objects` and `box_background`."""

    flow: Flow
    objects: ObjectIds
    """The labels at the size of the flow."""
    proposals: Proposals
    earlier: Positions
    """The unchanged flow on the half grid."""
    trust: float
    """The typical weight that the selector gave to the input flow. It is high only for a strong network."""


def paint_car(canvas: Canvas, car: CarFlow) -> Region:
    """Give a car its flow, and return its points in `car.box`."""
    label = car.label
    difference = canvas.earlier[:, *car.box] - car.flow
    flow = car.flow + difference * (KEPT_STDS * car.std_px / (length(difference) + 1e-6)).clip(max=1)
    label_mask = label.mask[car.box]
    if not label.is_box:
        if label.number in canvas.proposals.regions:
            is_car = _find_car_in_region(canvas, car, flow)
        else:
            is_car = ~_find_contradicted(canvas, car, car.box, flow, label_mask, car.reliability)
        _paint(canvas, car.box, flow, is_car, label.number)
        _paint(canvas, car.box, flow, is_car & label_mask & canvas.proposals.added[car.box], 0)
        return np.asarray(is_car & label_mask)

    # The car may also lie in the box of a farther object, or in the background of a nearer one.
    ids = canvas.proposals.objects[car.box]
    box_background = canvas.proposals.box_background[car.box]
    saved_cost = _saved_cost(canvas, car.box, car.flow)
    rim_m = 0 if car.is_moving else BOX_RIM_M
    is_car = (car.gaps_m + rim_m).clip(-MAX_GAP_M) < GAIN_M * saved_cost
    is_car &= np.where(
        label.nearer[car.box], box_background & (saved_cost > 0.01), box_background | (ids > 0)
    )
    # What looks like its glass may be another object, so all matches count.
    is_car &= ~_find_contradicted(canvas, car, car.box, flow, is_car)
    _paint(canvas, car.box, flow, is_car)
    ids[is_car & label_mask] = label.number
    box_background[is_car & label_mask] = False
    return np.asarray(is_car)


def _find_car_in_region(canvas: Canvas, car: CarFlow, flow: Positions) -> Region:
    """Return the points that the shape covers, and at which the matches do not contradict its flow.

    A region can spill over the car's outline, and can include a part of the next car.
    """
    pair = canvas.proposals.pair
    label_mask = car.label.mask[car.box]
    earlier = canvas.earlier[:, *car.box]
    at_infinity = canvas.proposals.geometry.camera.targets(np.zeros_like(pair.texture))
    rotation = (at_infinity - pair.pixels)[:, *car.box]
    is_distant = length(earlier - rotation) < REFLECTION_FRAC * length(flow - rotation)
    weights = np.where(is_distant & (car.gaps_m < -REGION_RIM_M), car.reliability, 1)
    is_other = find_contradicted_parts(pair, car.box, label_mask, flow, earlier, weights)
    # The votes of the next car must not reject this one too, so a whole area needs a clear majority.
    is_other |= find_contradicted(pair, car.box, label_mask, flow, earlier, np.inf, car.reliability)
    return np.asarray((car.gaps_m < OUTLINE_STD_M) & ~is_other)


def paint_shadow(canvas: Canvas, view: RoadView, car: CarFlow) -> None:
    """Give the road's flow to the ground around a moving car, where the flow has followed its shadow."""
    if not view.travel or not car.is_moving:
        return
    proposals = canvas.proposals
    rows, columns = car.box
    reach = (rows.stop - rows.start) // 2
    box = np.s_[rows.start + reach : rows.stop + reach, max(columns.start - reach, 0) : columns.stop + reach]
    pixels = proposals.pair.pixels[:, *box]
    rays = view.rays(pixels.reshape(2, -1))
    ground = rays * (float(car.state[at.Y]) / rays[1].clip(1e-3))
    (right, _, ahead), moved, _ = view.transform(car.state, ground)
    is_near = abs(right) < HALF_WIDTH_M + SHADOW_M
    is_near &= abs(ahead) < DIMENSIONS_M["half of the length"][0] + SHADOW_M

    shadow = (moved[:2] / moved[2].clip(0.1)).reshape(pixels.shape) - pixels
    road = proposals.candidates.road[:, *box] - pixels
    earlier = canvas.earlier[:, *box]
    apart_px = length(road - shadow)
    follows = length(earlier - shadow) < apart_px - 1
    # A flow that mixes the shadow with the road lies between them, unlike the flow of a pole or a cyclist.
    follows &= length(earlier - shadow) + length(earlier - road) < 1.2 * apart_px + 2
    follows &= is_near.reshape(follows.shape) & (proposals.objects[box] == 0) & ~proposals.on_object[box]
    follows &= ~_find_contradicted(canvas, car, box, road, follows)
    _paint(canvas, box, road, follows, 0)
    _paint(canvas, box, road, follows & proposals.box_background[box], car.label.number)


def _find_contradicted(
    canvas: Canvas, car: CarFlow, box: Box, flow: Positions, region: Region, weights: Map | float = 1.0
) -> Region:
    credit = rate_label(car.label.mask, car.label.is_box)
    return find_contradicted(
        canvas.proposals.pair, box, region, flow, canvas.earlier[:, *box], credit, weights
    )


def _saved_cost(canvas: Canvas, box: Box, flow: Positions) -> Map:
    """Return the local matching cost that a new flow saves. It is zero where either flow leaves the image."""
    pair = canvas.proposals.pair
    new, old = (pair.pixels[:, *box] + displacement for displacement in (flow, canvas.earlier[:, *box]))
    saved = pair.cost(old, box) - pair.cost(new, box)
    return local_mean(saved * (pair.contains(new) & pair.contains(old)), 5)


def _paint(canvas: Canvas, box: Box, flow: Positions, region: Region, number: int | None = None) -> None:
    """Copy a region of a flow from a box of the half grid, optionally only to the pixels of one label."""
    if not region.any():
        return
    to_grid = scaling(canvas.flow.shape, canvas.proposals.pair.size)[:2] / 2
    steps = to_grid.diagonal().tolist()
    rows, columns = (
        slice(round(part.start / step), round(part.stop / step))
        for part, step in zip(box, steps[::-1], strict=True)
    )
    to_grid[:, 2] += steps[0] * columns.start - box[1].start, steps[1] * rows.start - box[0].start
    old = canvas.flow[rows, columns]

    def enlarge(plane: np.ndarray) -> np.ndarray:
        flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
        return cv2.warpAffine(plane, to_grid, old.shape[1::-1], None, flags, cv2.BORDER_REPLICATE)

    kept_px = TRUSTED_LIMITS * canvas.trust * outlier_limit(flow) + 1e-6
    weights = enlarge((2 * length(flow - canvas.earlier[:, *box]) / kept_px - 1).clip(0, 1))
    weights *= enlarge(region * np.uint8(255)) > 127
    if number is not None:
        weights *= canvas.objects[rows, columns] == number
    new = cv2.merge([enlarge(axis / (2 * step)) for axis, step in zip(flow, steps, strict=True)])
    old += (new - old) * cv2.merge([weights, weights])
