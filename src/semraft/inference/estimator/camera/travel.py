"""The ego-motion of one pair of a drive, in meters and seconds."""

import math
from dataclasses import dataclass, replace
from typing import Literal

import numpy as np
from jaxtyping import Float32

from semraft.sample.geometry.sizes import scaling
from semraft.sample.geometry.types import CameraMotion, Scene

type CameraState = Literal["driving", "standing", "unknown"]

MAX_DEPTH_M = 200.0
"""Farther points have too little parallax to be measured."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Travel:
    """The camera's motion in one pair. None means that a value is not known, and never that it is zero."""

    camera: CameraMotion | None = None
    """The rotation and the direction, in the pixels of the full frames."""
    distance_m: float | None = None
    """The distance that the camera has moved, which is exactly 0 if it is stationary."""
    distance_std_m: float | None = None
    """Its standard deviation, if the lens and the camera's height are right."""
    duration_s: float | None = None
    """The time between the two exposures, including dropped frames that the timestamps do not show."""
    scale_std: float = 0.0
    """The relative standard deviation of the distance that is due to the lens and the height."""
    state: CameraState = "unknown"
    """The state that is reported. While it is unknown, so are the camera and the distance."""

    @property
    def speed_m_s(self) -> float | None:
        """The camera's speed."""
        return None if self.distance_m is None or not self.duration_s else self.distance_m / self.duration_s

    @property
    def speed_std_m_s(self) -> float | None:
        """The standard deviation of the speed, including the uncertainty of the lens and the height."""
        if self.distance_m is None or self.distance_std_m is None or not self.duration_s:
            return None
        return math.hypot(self.distance_std_m, self.scale_std * self.distance_m) / self.duration_s

    def resized(self, old: tuple[int, ...], new: tuple[int, ...]) -> Travel:
        """Return the travel for images that are resized from one height and width to another."""
        return replace(self, camera=self.camera and self.camera.warped(scaling(old, new)))


def metric_depth(scene: Scene, distance_m: float | None) -> Float32[np.ndarray, "_ _"]:
    """Return the depth of image 1 in meters. It is NaN where it is unknown or beyond `MAX_DEPTH_M`."""
    depth = np.full(scene.moving.shape, np.nan, np.float32)
    if scene.inverse_depth is not None and distance_m:
        is_measured = scene.inverse_depth > distance_m / MAX_DEPTH_M
        np.divide(distance_m, scene.inverse_depth, out=depth, where=is_measured)
    return depth
