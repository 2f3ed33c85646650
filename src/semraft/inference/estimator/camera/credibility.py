"""Whether the speed of the filter may be reported. The filter finds the best speed even if there is none."""

from dataclasses import dataclass, replace
from typing import Any

import cv2
import numpy as np

from semraft.inference.estimator.camera.measurements import Measurements
from semraft.inference.estimator.camera.odometry import CLEAR_PX, MIN_TRACKS
from semraft.inference.estimator.camera.road import LEVELS, NOISE
from semraft.inference.estimator.scene.correspondence.corners import GrayPair
from semraft.inference.estimator.scene.correspondence.matching import length, sample, transform
from semraft.inference.estimator.scene.ego_motion.camera import to_parallax_model, to_pixels
from semraft.inference.estimator.scene.ego_motion.support import count_support
from semraft.sample.geometry.types import CameraMotion

CHANCE_PCT = 1.0
"""The percentage of a pair's tracks that support a drive by chance."""
FULL_PCT = 6.0
"""The percentage beyond which more tracks do not count, so that one pair does not decide."""
MIN_SUPPORT = 6.0
"""A camera has shown a drive if the percentages beyond chance sum to this value, which takes two pairs."""
LOWEST_SUPPORT = -12.0
"""The sum falls no lower, so that a drive after a long wait is soon recognized."""
AMPLE_TRACKS = 3 * MIN_TRACKS
"""With so many tracks by day, a pair without odometry counts against a drive."""
NIGHT_LEVEL = 50
"""A frame with a lower mean gray level shows too few corners for their lack to count against a drive."""
PATCH = np.mgrid[-4:5, -4:5].reshape(2, 1, -1).astype(np.float32)
WARP_RATIO = 2.0
"""A warp explains a corner unless its squared error is this multiple of the track's error and the noise."""
RIVAL_RATIO = 3.0
"""A rival is this much faster than the filter's road. Oncoming traffic and dropped frames are slower."""
RIVAL_CHANCE = 1.0
"""The evidence that a rival reaches by chance, in nats per pair."""
RIVAL_MEMORY_S = 2.0
MAX_RIVAL = 0.1
"""The largest mean evidence beyond chance that leaves a speed credible, in nats per pair."""
JUMP_M_S = 3.0
"""No vehicle changes its speed by this and by `RIVAL_RATIO` before the filter has followed it."""
MAX_ACCELERATION = 10.0
"""While the speed is unknown, it may change by this much more in each second, in m/s."""
JUMP_RIVAL = 0.5
"""The rival that the speed before a jump counts as. It lasts about three seconds."""


@dataclass(frozen=True, slots=True)
class Credibility:
    """The evidence for a drive, and against its speed."""

    support: float = 0.0
    rival: float = 0.0
    """The recent evidence for a much faster road. A wet road's reflections seem slower than the road."""
    speed_m_s: float | None = None
    """The last speed that the filter has known."""
    unknown_s: float = 0.0
    """The time since then. It is infinite if that speed had no support, so that it contradicts no other."""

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
        expects_odometry = len(pair.tracks.starts) >= AMPLE_TRACKS and could_show_support(pair)
        if expects_odometry and measured.odometry is None:
            change = -FULL_PCT
        else:
            change = min(_measure_support(pair, measured.camera), FULL_PCT) - CHANCE_PCT
        return replace(self, support=max(self.support + change, LOWEST_SUPPORT))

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
        if faster > max(slower + reach_m_s, RIVAL_RATIO * slower):  # The slower side was not measured.
            rival = 0.0 if speed_m_s == faster else JUMP_RIVAL
        return Credibility(self.support, float(rival), speed_m_s, 0.0 if self.has_support else np.inf)

    def without_speed(self, step_s: float) -> Credibility:
        """Add a pair whose speed the filter does not know."""
        return replace(self, unknown_s=self.unknown_s + step_s)


def could_show_support(pair: GrayPair) -> bool:
    """Return whether a pair is bright enough for a lack of support to count."""
    return bool(pair.grays[0].mean() > NIGHT_LEVEL * pair.levels.without_amplified_artifacts().gain)


def _measure_support(pair: GrayPair, camera: CameraMotion) -> float:
    """Return the percentage of the tracks that support a drive, and that no warp of the image explains."""
    starts, ends, _ = pair.tracks
    if len(starts) < MIN_TRACKS:
        return 0.0
    # OpenCV's annotations omit the None of a fit that fails.
    warp: Any = cv2.findHomography(starts, ends, cv2.RANSAC, CLEAR_PX, maxIters=100)[0]
    if warp is None:
        return 0.0
    pixels, targets = starts.T[..., None], ends.T[..., None]
    warped = to_pixels(transform(warp, pixels + PATCH))
    # A track can slide along an edge, so the images decide whether it differs from the warp.
    first, second = (gray.astype(np.float32) for gray in pair.grays)
    tracked_error, warped_error = (
        (sample(second, places) - sample(first, pixels + PATCH)).var(axis=1, keepdims=True)
        for places in (targets + PATCH, warped)
    )
    is_unexplained = warped_error > WARP_RATIO * (tracked_error + NOISE**2)
    model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    parallax, px_per_unit = model.parallax(targets)
    is_clear = parallax * px_per_unit > np.maximum(3 * length(model.targets(parallax) - targets), CLEAR_PX)
    count = count_support(model, pixels, targets, is_clear & is_unexplained, pair.ignored.shape[1])
    return 100 * count / len(starts)
