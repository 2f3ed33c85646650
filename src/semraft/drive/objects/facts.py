"""What the tracks of the objects need to know about the camera."""

from typing import NamedTuple

import numpy as np

from semraft.drive.camera.repeats import ASSUMED_STEP_S
from semraft.drive.camera.travel import Travel
from semraft.geometry.body import Vector
from semraft.geometry.sizes import Matrix
from semraft.sample import Mask


class CameraFacts(NamedTuple):
    """What is known about the camera in one pair."""

    travel: Travel
    intrinsics: Matrix
    down: Vector | None
    """The normal of the road."""
    height_m: float
    is_height_stated: bool
    fixed: Mask | None = None
    is_repeated: bool = False
    frame_s: float | None = None
    """The time between the two frames of the input. After a repeated frame, the travel lasts longer."""
    is_carried: bool = False
    """Whether the outlines were only carried along the flow. One that the border had cut then looks whole."""

    @property
    def duration_s(self) -> float:
        """The measured or else the usual duration."""
        return self.travel.duration_s or ASSUMED_STEP_S

    @property
    def translation_m(self) -> Vector | None:
        """The translation of the static scene relative to the camera."""
        camera, distance_m = self.travel.camera, self.travel.distance_m
        if distance_m == 0:
            return np.zeros(3)
        return None if camera is None or distance_m is None else distance_m * camera.translation
