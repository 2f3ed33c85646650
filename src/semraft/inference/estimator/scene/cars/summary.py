"""The flow of a fitted car, as its matches correct it, and the uncertainty of that flow."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.scene.cars.car_state import SPEED, State
from semraft.inference.estimator.scene.cars.fit import GLASS_WEIGHT, RELIEF_STD_M, MatchTerm
from semraft.inference.estimator.scene.cars.hypotheses import Hypothesis
from semraft.inference.estimator.scene.cars.outline import Label
from semraft.inference.estimator.scene.cars.patch import Patch, resize_planes
from semraft.inference.estimator.scene.cars.view import RoadView
from semraft.inference.estimator.scene.correspondence.matching import Map, Positions
from semraft.inference.estimator.scene.ego_motion.robust import cauchy_weight, geman_mcclure_weight
from semraft.inference.estimator.scene.foreground.contradiction import outlier_limit
from semraft.sample.geometry.bars import Box

TEMPERATURE = 2.0
"""The costs are divided by this, because the errors of neighboring matches are not independent."""
DENT_STD_M, DENT_RADIUS_M = 0.05, 0.35
"""The typical depth and radius of a region in which the matches correct the shape."""
CHANCE_SUPPORT = 10.0
"""A fit with so many free values reaches about this weight of agreeing matches even if it is wrong."""
MIN_SPEED_M = 0.2
"""The motion per pair below which a car counts as parked."""


class CarFlow(NamedTuple):
    """A fitted car in a box of the half grid."""

    label: Label
    box: Box
    flow: Positions
    gaps_m: Map
    """How far each point lies outside the shape's outline."""
    std_px: Map
    """The standard deviation of the flow."""
    reliability: Map
    """The weight of a match, which is low on glass."""
    state: State
    support: float
    """The total weight of the matches that agree with the fit."""
    uncertainty: float
    """The median standard deviation of the flow, in units of `outlier_limit`."""

    @property
    def is_moving(self) -> bool:
        """Whether the car moves over the ground."""
        return bool(abs(self.state[SPEED]) >= MIN_SPEED_M)


def summarize_fit(view: RoadView, patch: Patch, cars: list[Hypothesis], corners: MatchTerm) -> CarFlow:
    """Average the flows of the hypotheses, which are sorted by their cost."""
    pixels = patch.grid.reshape(2, -1)
    rays = np.hstack([view.rays(pixels), corners.rays])
    on_grid = np.s_[..., : pixels.shape[1]]
    on_corners = np.s_[..., pixels.shape[1] :]
    odds = np.exp(np.array([cars[0].cost - car.cost for car in cars], np.float32) / TEMPERATURE)
    odds = odds[odds > 0.02]
    surfaces = [view.surface(car.state, rays) for car in cars[: len(odds)]]
    best = surfaces[0]
    each = np.stack([surface.targets for surface in surfaces])
    targets = np.average(each, axis=0, weights=odds)

    # Each match measures a dent, which a kernel regression spreads over the surface.
    errors = (corners.whitening * (corners.targets - targets[on_corners])).sum(axis=1)
    slopes = (corners.whitening[0] * best.relief[on_corners]).sum(axis=0)
    squared = (errors**2).sum(axis=0)
    weights = corners.weights * geman_mcclure_weight(squared / 4)
    points = rays * best.depths_m / np.float32(DENT_RADIUS_M)
    halves = (points**2).sum(axis=0) / 2
    exponents = points[on_grid].T @ points[on_corners] - halves[on_grid][:, None] - halves[on_corners]
    kernel = np.exp(exponents.clip(-20, 0))
    precisions = 1 + DENT_STD_M**2 * (kernel @ (weights * slopes**2))
    dents_m = DENT_STD_M**2 * (kernel @ (weights * slopes * errors[0])) / precisions
    flow = targets[on_grid] + best.relief[on_grid] * dents_m - pixels

    spread = (np.linalg.inv(cars[0].lower) * cars[0].std).astype(np.float32)
    of_state = ((spread @ best.derivatives) ** 2).sum(axis=(0, 1))[on_grid]
    of_choice = np.average(((each - targets) ** 2).sum(axis=1), axis=0, weights=odds)[on_grid]
    of_relief = RELIEF_STD_M**2 * (best.relief[on_grid] ** 2).sum(axis=0) / precisions
    support = float((corners.weights * cauchy_weight(squared)).sum())
    inflation = 1 + (CHANCE_SUPPORT / (support + 0.1)) ** 2
    std_px = np.sqrt((of_state + of_choice + of_relief) * inflation)

    mask = patch.label.mask[patch.box]
    gaps_m = best.gaps_m[on_grid]
    is_car = (cv2.resize(mask.view(np.uint8), patch.grid.shape[:0:-1]).ravel() > 0) & (gaps_m < 0)
    uncertainty = np.median((std_px / outlier_limit(flow))[is_car]) if is_car.any() else np.inf
    reliability = np.where(best.is_cabin[on_grid], np.float32(GLASS_WEIGHT), 1)
    coarse = np.vstack([flow, gaps_m, std_px, reliability]).reshape(5, *patch.grid.shape[1:])
    planes = resize_planes(coarse, mask.shape)
    return CarFlow(
        label=patch.label,
        box=patch.box,
        flow=planes[:2],
        gaps_m=planes[2],
        std_px=planes[3],
        reliability=planes[4],
        state=cars[0].state,
        support=support,
        uncertainty=float(uncertainty),
    )
