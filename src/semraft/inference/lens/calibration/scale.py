"""The height of a camera from the cars in its footage, and its scale from a known speed."""

from itertools import chain
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.camera.follower import WARM_UP_PAIRS, CameraFollower
from semraft.inference.estimator.camera.road import ground_axes
from semraft.inference.estimator.hints import Hints
from semraft.inference.lens.calibration.footage import Footage
from semraft.inference.lens.measuring.height import SPEEDOMETER_STD, measure_heights, with_known_scale
from semraft.inference.lens.pinhole import Pinhole
from semraft.inference.objects.sources import ObjectSource
from semraft.sample import Mask
from semraft.sample.geometry.camera import MAX_SCALE_STD, Camera
from semraft.sample.geometry.sizes import resize_mask
from semraft.sample.geometry.types import CameraMotion

MAX_HEADING_STD = 0.012
"""The horizon is known if the heading has at most this standard deviation, in radians."""
LEAD_S = 3.0
"""The speed filter starts this long before the time of a known speed."""
READING_S = 0.5
"""A known speed is compared with the pairs within this time of it."""
MAX_ROUNDS = 3


class MeasuredSpeed(NamedTuple):
    """The camera's median speed around the time of a known speed."""

    speed_m_s: float
    std_m_s: float

    @property
    def scale_std(self) -> float:
        """The relative standard deviation of the scale that a known speed gives together with it."""
        return float(np.hypot(SPEEDOMETER_STD, self.std_m_s / self.speed_m_s))


def _warm_up(pinhole: Pinhole, footage: Footage, start: int) -> CameraFollower:
    follower = CameraFollower.of(pinhole)
    follower.warm_up(map(pinhole.rectify_pair, footage.read_pairs(start, WARM_UP_PAIRS)))
    return follower


def measure_cars(
    camera: Camera, footage: Footage, source: ObjectSource, frames: int, fixed: Mask | None
) -> list[tuple[float, float]]:
    """Return the result of `measure_heights` for this many frames, which are spread over the footage."""
    pinhole = Pinhole(camera, fixed)
    chosen = footage.chosen
    # The vehicle may be stationary at first.
    starts = chosen[:: max(len(chosen) // 3, WARM_UP_PAIRS)]
    states = (_warm_up(pinhole, footage, start).state for start in starts)
    state = next(
        (state for state in states if state is not None and state.heading.std < MAX_HEADING_STD), None
    )
    if state is None or state.mounting.has_fault:
        return []
    down = ground_axes(CameraMotion(np.eye(3), np.eye(3), -state.heading.direction), state.tilt)[:, 2]
    labeled = [index for index in chosen if footage.frame_of(index) not in source.skipped]
    indices = [labeled[round(at)] for at in np.linspace(0, len(labeled) - 1, min(frames, len(labeled)))]
    heights = []
    for pair in chain.from_iterable(footage.read_pairs(index, 1) for index in indices):
        if pair.image1.shape[:2] != camera.size:
            continue
        objects = pinhole.rectify_objects(source.instances(pair.source, pair.image1))
        hidden = resize_mask(state.parts.fixed, objects.ids.shape)
        if pinhole.hints.fixed is not None:
            hidden = hidden | pinhole.hints.fixed
        heights += measure_heights(objects, Hints(intrinsics=pinhole.hints.intrinsics, fixed=hidden), down)
    return heights


def fit_known_speed(
    camera: Camera,
    footage: Footage,
    time_s: float,
    speed_m_s: float,
    fixed: Mask | None,
    measured: MeasuredSpeed | None,
) -> Camera | None:
    """Rescale a camera so that its measured speed becomes the known one. Return None if it is uncertain."""
    for remaining in reversed(range(MAX_ROUNDS)):
        if measured is None or measured.scale_std > MAX_SCALE_STD:
            return None
        factor = speed_m_s / measured.speed_m_s
        camera = with_known_scale(camera, factor, measured.scale_std)
        if abs(factor - 1) < 0.02 or not remaining:
            break
        # The speed is only nearly proportional to the focal length and the height.
        measured = measure_speed(camera, footage, time_s, fixed)
    return camera


def measure_speed(
    camera: Camera, footage: Footage, time_s: float, fixed: Mask | None
) -> MeasuredSpeed | None:
    """Return the speed around a time, or None if the camera has none."""
    pinhole = Pinhole(camera, fixed)
    if (times_s := footage.list_times()) is None:
        return None
    started = int(np.searchsorted(times_s[:-1], time_s - LEAD_S, side="right"))
    start = footage.available.start + max(started - 1, 0)
    follower = _warm_up(pinhole, footage, start)
    speeds = []
    next_name = None
    for pair in map(pinhole.rectify_pair, footage.read_pairs(start, len(footage.available))):
        if pair.time_s is None or pair.time_s > time_s + READING_S:
            break
        follows = next_name in (None, pair.name)
        next_name = pair.name2
        travel = follower.observe(pair.image1, pair.image2, follows, pair.duration_s).travel
        if pair.time_s >= time_s - READING_S and travel.speed_m_s and travel.speed_std_m_s:
            speeds.append((travel.speed_m_s, travel.speed_std_m_s))
    return MeasuredSpeed(*np.median(speeds, axis=0).tolist()) if speeds else None
