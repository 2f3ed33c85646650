"""Whether the speed of the filter may be reported. The filter finds the best speed even if there is none."""

from dataclasses import dataclass, replace
from typing import Any

import cv2
import numpy as np

from semraft.inference.estimator.camera.measurements import Measurements
from semraft.inference.estimator.camera.odometry import CLEAR_PX, LINE_PX, MIN_TRACKS
from semraft.inference.estimator.camera.road import LEVELS
from semraft.inference.estimator.scene.correspondence.corners import GrayPair
from semraft.inference.estimator.scene.correspondence.matching import length
from semraft.inference.estimator.scene.ego_motion.camera import to_parallax_model
from semraft.inference.estimator.scene.ego_motion.support import count_support
from semraft.sample.geometry.types import CameraMotion

MIN_SUPPORT = 12
"""A camera has shown a drive after this many supporting corners."""
MISSING_SUPPORT, MAX_MISSING_SUPPORT = 3, 24
"""A pair without any counts as this many against a drive, up to a limit. Chance then does not add up."""
NIGHT_LEVEL = 50
"""A frame with a lower mean gray level shows too few corners to demand support."""
THUMBNAIL_PIXELS = 30_000
"""So does a frame with fewer pixels, even for a speed. A street of 160 x 96 pixels has about 20 tracks."""
WARP_FRAC = 0.2
"""A warp explains a track up to this fraction of its parallax, because a zoom biases the tracking."""
MIN_UNEXPLAINED_FRAC = 0.15
"""If one warp leaves a smaller fraction of the tracks with parallax, the rest are false tracks."""
RIVAL_RATIO = 2.3
"""A rival is a road that is this much faster than the filter's. A dropped frame only doubles the distance."""
RIVAL_CHANCE = 1.0
"""The evidence that a rival reaches by chance, in nats per pair."""
RIVAL_MEMORY_S = 2.0
MAX_RIVAL = 0.1
"""The largest mean evidence beyond chance that leaves a speed credible, in nats per pair."""
JUMP_M_S, JUMP_RATIO = 3.0, 1.5
"""No vehicle changes its speed by both of these before the filter has followed it."""
MAX_ACCELERATION = 10.0
"""While the speed is unknown, it may change by this much more in each second, in m/s."""
JUMP_RIVAL = 0.5
"""The rival that the speed before a jump counts as. It lasts about three seconds."""


@dataclass(frozen=True, slots=True)
class Credibility:
    """The evidence for a drive, and against its speed."""

    support: int = 0
    rival: float = 0.0
    """The recent evidence for a much faster road. A wet road's reflections seem slower than the road."""
    speed_m_s: float | None = None
    """The last speed that the filter has known."""
    unknown_s: float = 0.0
    """The time since then."""

    @property
    def has_support(self) -> bool:
        """Whether the camera has shown a drive. It then keeps its road where the corners show little."""
        return self.support >= MIN_SUPPORT

    @property
    def allows_speed(self) -> bool:
        """Whether the camera has shown a drive, and only one speed."""
        return self.has_support and self.rival < MAX_RIVAL

    def with_support(self, pair: GrayPair, measured: Measurements) -> Credibility:
        """Add the corners of a pair, until the camera has shown a drive."""
        if self.has_support or measured.road is None:
            return self
        if pair.grays[0].size < THUMBNAIL_PIXELS:
            return replace(self, support=MIN_SUPPORT)
        count = _count_corners(pair, measured.camera) or -MISSING_SUPPORT * could_show_support(pair)
        return replace(self, support=max(self.support + count, -MAX_MISSING_SUPPORT))

    def with_speed(
        self, measured: Measurements, speed_m_s: float, level: float, step_s: float
    ) -> Credibility:
        """Add a pair whose speed the filter knows. `level` is its distance in camera heights."""
        is_faster = level < LEVELS
        evidence = measured.evidence[is_faster].clip(0)
        # Only a separate peak counts, and not the flank of the filter's peak.
        peaks = (evidence - np.minimum.accumulate(evidence))[LEVELS[is_faster] > RIVAL_RATIO * level]
        keep = np.exp(-step_s / RIVAL_MEMORY_S)
        rival = keep * self.rival + (1 - keep) * (peaks.max(initial=RIVAL_CHANCE) - RIVAL_CHANCE)
        slower, faster = sorted((speed_m_s, self.speed_m_s or speed_m_s))
        reach_m_s = JUMP_M_S + MAX_ACCELERATION * self.unknown_s
        if faster > max(slower + reach_m_s, JUMP_RATIO * slower):  # The slower side was not measured.
            rival = 0.0 if speed_m_s == faster else JUMP_RIVAL
        return Credibility(self.support, float(rival), speed_m_s)

    def without_speed(self, step_s: float) -> Credibility:
        """Add a pair whose speed the filter does not know."""
        return replace(self, unknown_s=self.unknown_s + step_s)


def could_show_support(pair: GrayPair) -> bool:
    """Return whether a pair is bright enough for a lack of support to count."""
    return bool(pair.grays[0].mean() > NIGHT_LEVEL * pair.levels.without_amplified_artifacts().gain)


def _count_corners(pair: GrayPair, camera: CameraMotion) -> int:
    """Count the support among the tracks that no single warp of the image explains, as in a photograph."""
    starts, ends, _ = pair.tracks
    if len(starts) < MIN_TRACKS:
        return 0
    # OpenCV's annotations omit the None of a fit that fails.
    warp: Any = cv2.findHomography(starts, ends, cv2.RANSAC, CLEAR_PX, maxIters=100)[0]
    if warp is None:
        return 0
    pixels, targets, warped = (
        points.T[:, None] for points in (starts, ends, cv2.perspectiveTransform(starts[None], warp)[0])
    )
    model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    parallax, px_per_unit = model.parallax(targets)
    parallax_px = parallax * px_per_unit
    is_clear = parallax_px > np.maximum(3 * length(model.targets(parallax) - targets), CLEAR_PX)
    is_unexplained = is_clear & (length(warped - targets) > LINE_PX + WARP_FRAC * parallax_px)
    if is_unexplained.sum() < MIN_UNEXPLAINED_FRAC * is_clear.sum():
        return 0
    return count_support(model, pixels, targets, is_unexplained, pair.ignored.shape[1])
