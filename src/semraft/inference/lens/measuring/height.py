"""Estimation of the camera's height from the size of cars, and of the metric scale from a known speed."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from semraft.inference.estimator.body import Vector
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.tracking.kinds import KINDS, kind_of
from semraft.inference.estimator.tracking.tracks import is_whole
from semraft.sample.geometry.camera import Camera, Certainty, scale_focal_length
from semraft.sample.instances import Instances

MIN_CAR_RAD = 0.035
"""The minimum angular height of a car. It selects cars within about 40 m, where the road is flat."""
MIN_CAR_PX = 16
MIN_CARS = 5
"""The minimum number of sightings of cars."""
FLEET_STD = 0.05
"""The relative standard deviation of the mean height of cars between regions."""
SPEEDOMETER_STD = 0.03
"""The combined relative error of a known speed and of the estimate that it is compared with."""


def measure_heights(objects: Instances, hints: Hints, down: Vector) -> list[tuple[float, float]]:
    """Return an estimate of the camera's height, and its weight, for each fully visible car.

    The distance from the horizon to the bottom of a car, divided by the car's height in the image, equals the
    camera's height divided by the car's true height. The focal length cancels.

    Args:
        hints: The pinhole's matrix, and its pixels that are fixed to the camera.
        down: The normal of the road.
    """
    assert hints.intrinsics is not None
    to_dip = down @ np.linalg.inv(hints.intrinsics)
    heights = []
    for at, box in enumerate(objects.boxes):
        left, top, right, bottom = box.tolist()
        mask = objects.ids[top:bottom, left:right] == at + 1
        name = objects.classes[at] if objects.classes else ""
        if kind_of(name, is_slender=False) != KINDS["car"] or not is_whole(
            objects.ids, box, mask, hints.fixed
        ):
            continue
        roof, foot = (to_dip @ ((left + right - 1) / 2, y - 0.5, 1) for y in (top, bottom))
        if foot - roof > MIN_CAR_RAD and bottom - top >= MIN_CAR_PX and foot > 0:
            heights.append((float(KINDS["car"].height_m * foot / (foot - roof)), float(foot - roof)))
    return heights


def with_measured_height(camera: Camera, heights: Sequence[tuple[float, float]]) -> Camera | None:
    """Set the height to the weighted median of `measure_heights`. Return None for too few cars."""
    if len(heights) < MIN_CARS:
        return None
    values, weights = np.array(sorted(heights)).T
    # The nearest cars show their roof and their side, so that their boxes are too high.
    weights = np.minimum(weights, 3 * MIN_CAR_RAD)
    height_m = float(values[np.searchsorted(np.cumsum(weights), weights.sum() / 2)])
    scatter = max(1.5 * float(np.median(np.abs(np.log(values / height_m)))), KINDS["car"].spread)
    # A car is seen several times, and the slope of the road is shared by the cars of a frame.
    std = float(np.hypot(FLEET_STD, scatter / (len(values) / 3) ** 0.5))
    if std > camera.height_certainty.std:
        return None
    return replace(
        camera, height_m=height_m, height_certainty=Certainty("measured", std), measured_scale_std=None
    )


def with_known_scale(camera: Camera, factor: float, std: float) -> Camera:
    """Rescale the camera so that estimated speeds change by `factor`.

    The correction is split between the focal length and the height in proportion to their relative variances.
    """
    variances = np.array([camera.focal_certainty.std, camera.height_certainty.std]) ** 2
    focal_factor, height_factor = factor ** (variances / variances.sum())
    camera = scale_focal_length(camera, float(focal_factor))
    return replace(camera, height_m=float(camera.height_m * height_factor), measured_scale_std=std)
