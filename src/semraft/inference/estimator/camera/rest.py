"""The test of a stop over half a second.

Within one pair, a slow drive, a narrow view, raindrops and repeated frames all look like a stop. Over half a
second, their motion adds up. The test only decides what is reported, so a crowd that fails it keeps its flow.
"""

from dataclasses import dataclass, replace

import cv2
import numpy as np

from semraft.inference.estimator.camera.stationary import KEPT_LANDMARKS, count_landmarks, fit_rotation
from semraft.inference.estimator.scene.correspondence.corners import GrayPair, Values, track_corners
from semraft.inference.estimator.scene.correspondence.matching import Gray

REST_S = 0.5
TEST_EVERY_S = 0.16
LEVEL_BANDS = 16
REST_PX = 1.0
MIN_RESTING_FRAC = 0.4
"""This fraction of the corners must stay within `REST_PX`. Traffic moves up to half of them at a stop."""


@dataclass(frozen=True, slots=True)
class Rest:
    """The results of the latest tests, and the frames for the next ones."""

    passes: int = 0
    """The number of tests that the camera has passed in a row."""
    frames: tuple[tuple[float, Gray], ...] = ()
    """Some frames of the last half second from the oldest on, each after its age in seconds."""

    @property
    def is_resting(self) -> bool:
        """Whether two tests agree. Raindrops before a truck that keeps pace pass one by chance."""
        return self.passes >= 2


def observe_rest(
    before: Rest, pair: GrayPair, elapsed_s: float, heading: Values, is_stationary: bool, has_driven: bool
) -> Rest:
    """Add a pair. `is_stationary` is the opinion of the speed's filter, without which no test is needed."""
    frames = tuple((age_s + elapsed_s, gray) for age_s, gray in before.frames or [(0.0, pair.grays[0])])
    if frames[-1][0] < TEST_EVERY_S:
        return replace(before, frames=frames)
    old = [gray for age_s, gray in frames if round(age_s, 3) >= REST_S]
    passes = before.passes
    if old and not (before.is_resting and pair.is_blocked):  # A crossing truck hides what has rested so far.
        has_rested = is_stationary and _has_rested(old[-1], pair, heading, before.is_resting, has_driven)
        passes = passes + (2 if has_driven else 1) if has_rested else 0
    return Rest(passes, (*frames[len(old) :], (0.0, pair.grays[1])))


def _has_rested(old: Gray, pair: GrayPair, heading: Values, was_resting: bool, has_driven: bool) -> bool:
    """Compare the end of a pair with an old frame. A vehicle that was seen to brake needs no landmarks."""
    new = pair.grays[1]
    # The exposure or the standard levels may have changed, so each band of gray levels gets its own offset.
    samples = np.stack([old[::4, ::4].ravel(), new[::4, ::4].ravel()]).astype(np.float32)
    samples[1] -= samples[0]
    bands = np.array_split(samples[:, samples[0].argsort()], LEVEL_BANDS, axis=1)
    levels, offsets = np.transpose([np.median(band, axis=1) for band in bands])
    old = cv2.LUT(old, cv2.convertScaleAbs(np.arange(256) + np.interp(np.arange(256), levels, offsets)))
    pair = pair._replace(grays=[old, new], tracks=track_corners(old, new, pair.ignored))
    rotation, residuals_px = fit_rotation(pair)
    landmarks = count_landmarks(pair, rotation, residuals_px, heading)
    if np.sum(residuals_px < REST_PX) <= MIN_RESTING_FRAC * pair.tracks.tried or landmarks.refute_stop:
        return False
    return has_driven or landmarks.prove_stop or (was_resting and landmarks.still >= KEPT_LANDMARKS)
