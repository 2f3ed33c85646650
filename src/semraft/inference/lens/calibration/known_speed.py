"""The option that gives a camera its scale from one reading of a speedometer."""

import math
from dataclasses import replace
from pathlib import Path

from semraft.inference.lens.calibration.footage import Footage
from semraft.inference.lens.calibration.scale import MeasuredSpeed, fit_known_speed, measure_speed
from semraft.sample import Mask
from semraft.sample.geometry.camera import MAX_SCALE_STD, Camera, Certainty
from semraft.system.notices import inform, option, warn

SPEED_RANGE_KM_H = (10.0, 300.0)
"""At a lower speed, neither the speedometer nor the estimate is accurate enough."""
MAX_DISAGREEMENT = 0.2
"""A known speed contradicts a stated camera if their speeds differ by more than this fraction."""


def scale_of(camera: Camera) -> float:
    """Return the product of the focal length and the height, to which the speeds are nearly proportional."""
    return float(camera.intrinsics[0, 0] * camera.height_m)


def check_known_speed(known_speed: tuple[float, float], footage: Footage, path: Path) -> None:
    """Raise a ValueError if a speed is implausible, or if its time is not in the footage of an input."""
    time_s, speed_km_h = known_speed
    name = option("known_speed")
    if not SPEED_RANGE_KM_H[0] <= speed_km_h <= SPEED_RANGE_KM_H[1]:
        low, high = SPEED_RANGE_KM_H
        raise ValueError(
            f"{name}: expected the time in seconds, and then {low:g} to {high:g} km/h, not {speed_km_h:g}"
        )
    times_s = footage.list_times()
    if times_s is None:
        raise ValueError(f"{name} needs the frame rate of {path}: pass {option('frames_per_s')}")
    start_s, end_s = times_s[[0, -1]].round(6)
    if not start_s <= time_s <= end_s:
        raise ValueError(f"{name}: {time_s:g} s is not in {path}, which spans {start_s:g} to {end_s:.1f} s")


def apply_known_speed(
    camera: Camera, footage: Footage, known_speed: tuple[float, float], fixed: Mask | None
) -> Camera | None:
    """Rescale a camera to a time in seconds and a speed in km/h. Return None if the scale is too uncertain.

    Raises:
        ValueError: No speed can be measured at that time, or it contradicts a stated lens and height.
    """
    time_s, speed_km_h = known_speed
    name = option("known_speed")
    measured = measure_speed(camera, footage, time_s, fixed)
    remedy = "choose a time at which the vehicle drives steadily on a straight, dry road with lane markings"
    if measured is None:
        raise ValueError(f"{name}: no speed can be measured at {time_s:g} s: {remedy}")
    if measured.scale_std <= MAX_SCALE_STD and not (
        camera.focal_certainty.std or camera.height_certainty.std
    ):
        return _correct_stated(camera, measured, speed_km_h)
    scaled = fit_known_speed(camera, footage, time_s, speed_km_h / 3.6, fixed, measured)
    if scaled is None:
        warn(f"{name} is not used, because the speed measured at {time_s:g} s is too uncertain: {remedy}")
        return None
    factor = scale_of(scaled) / scale_of(camera)
    inform(f"the known speed multiplies all speeds by {factor:.2f}")
    if abs(math.log(factor)) > 3 * math.hypot(camera.scale_std, scaled.scale_std):
        warn(f"{name} changes the speeds by a factor of {factor:.2f}: check its time, and that it is in km/h")
    return scaled


def _correct_stated(camera: Camera, measured: MeasuredSpeed, speed_km_h: float) -> Camera:
    """Correct a stated camera by a known speed.

    The height takes the correction, because the speeds are proportional to it and the flow hardly depends on
    it. The speed does not show which value was wrong, so both become as uncertain as the correction is large.
    """
    name = option("known_speed")
    measured_km_h = 3.6 * measured.speed_m_s
    conflict = f"{name} is {speed_km_h:g} km/h, but the stated lens and height give {measured_km_h:.0f} km/h"
    if abs(measured_km_h / speed_km_h - 1) > MAX_DISAGREEMENT:
        raise ValueError(f"{conflict} at that time: omit {name}, or the value that you know least")
    inform(f"{conflict}, so all speeds are scaled to the known speed")
    factor = speed_km_h / measured_km_h
    certainty = Certainty("stated", abs(math.log(factor)))
    return replace(
        camera,
        height_m=camera.height_m * factor,
        focal_certainty=certainty,
        height_certainty=certainty,
        measured_scale_std=measured.scale_std,
    )
