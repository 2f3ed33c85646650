"""The camera's height from the usual size of cars, and the scale of all meters from a known speed."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from semraft.drive.objects.kinds import KINDS, kind_of
from semraft.drive.objects.tracks import is_whole
from semraft.geometry.body import Vector
from semraft.geometry.camera import Camera, Certainty
from semraft.geometry.types import Hints
from semraft.objects import Instances

MIN_CAR_RAD = 0.035
"""A car counts if it is this high, so that it is within about 40 m and the road is flat up to it."""
MIN_CAR_PX = 16
MIN_CARS = 5
"""The number of times that a car must be seen."""
FLEET_STD = 0.05
"""The cars of a region are higher or lower than usual by this fraction."""
SPEEDOMETER_STD = 0.03
"""The relative error of a known speed together with the measurement that it is compared with."""


def measure_heights(objects: Instances, hints: Hints, down: Vector) -> list[tuple[float, float]]:
    """Return the camera's height that each whole car of a pinhole's image gives, and the weight of each.

    A car's foot is below the horizon by the camera's height, at the scale at which the car has its usual
    height. The focal length cancels.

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
    """Give a camera the weighted median of `measure_heights`, or return None if the cars are too few."""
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
    """Multiply a camera's speeds by a factor, which its focal length and height share by their doubt."""
    variances = np.array([camera.focal_certainty.std, camera.height_certainty.std]) ** 2
    focal_factor, height_factor = factor ** (variances / variances.sum())
    intrinsics = camera.intrinsics.copy()
    intrinsics[[0, 1], [0, 1]] *= focal_factor
    return replace(
        camera, intrinsics=intrinsics, height_m=float(camera.height_m * height_factor), measured_scale_std=std
    )
