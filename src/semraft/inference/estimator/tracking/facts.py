"""The camera's calibration and ego-motion, as input to the object tracks."""

from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.body import Vector
from semraft.inference.estimator.camera.repeats import ASSUMED_STEP_S
from semraft.inference.estimator.camera.travel import Travel
from semraft.sample import Mask
from semraft.sample.geometry.matrix import Matrix


class Outlook(NamedTuple):
    """The camera's state at a frame, and its motion in the pair that the frame starts."""

    duration_s: float
    focus: tuple[float, float] | None = None
    """The x and y toward which the camera drives, if it does."""
    turn_px: float = 0.0
    """How far the camera's turn moves the image."""
    fixed: Mask | None = None


class CameraFacts(NamedTuple):
    """The calibration and the ego-motion of the camera in one pair."""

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
    carried: frozenset[int] = frozenset()
    """The ids whose masks were propagated from earlier frames. A truncated mask can then look complete."""
    is_brief: bool = False
    """Whether the pair lies between two solved pairs of a fast video, so that less is measured."""

    @property
    def duration_s(self) -> float:
        """The measured duration, or the default if it is unknown."""
        return self.travel.duration_s or ASSUMED_STEP_S

    @property
    def outlook(self) -> Outlook:
        """The parts of the ego-motion that guide the detector."""
        camera = self.travel.camera
        if camera is None or self.is_repeated:
            return Outlook(self.frame_s or self.duration_s, fixed=self.fixed)
        focus = None if self.travel.distance_m == 0 else camera.focus_of_expansion
        if focus is not None and self.down is not None:
            # The horizon still holds for a camera that looks aside, whose focus lies outside the image.
            horizon = np.linalg.solve(self.intrinsics.T, self.down)
            focus = focus[0], float(-(horizon[0] * self.intrinsics[0, 2] + horizon[2]) / horizon[1])
        turn_px = abs(camera.rotation[0, 2]) * self.intrinsics[0, 0]
        return Outlook(self.frame_s or self.duration_s, focus, float(turn_px), self.fixed)

    @property
    def translation_m(self) -> Vector | None:
        """The translation of the static scene relative to the camera."""
        camera = self.travel.camera
        distance_m = self.travel.distance_m
        if distance_m == 0:
            return np.zeros(3)
        return None if camera is None or distance_m is None else distance_m * camera.translation
