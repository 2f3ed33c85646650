"""Detection of repeated frames, and their effect on the duration of the other pairs."""

from dataclasses import dataclass, replace
from itertools import repeat

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.corners import CornerTracks, track_corners
from semraft.inference.estimator.scene.correspondence.matching import Gray
from semraft.sample import Image
from semraft.sample.geometry.derived import to_gray

ASSUMED_STEP_S = 1 / 15
"""The duration that is assumed for a pair without timestamps. It only scales the allowed accelerations."""
SAME_LEVELS = 2
"""Two images are copies if no gray level differs by more."""
MIN_CHANGE = 8.0
"""A lossy copy is recognized only after a pair with at least this change, in gray levels."""
REPEAT_FRAC = 0.25
"""A lossy copy has at most this fraction of that change."""
NOISE_PX = 0.3
"""Three quarters of the tracks of a lossy copy are shorter than this."""
SHIFT_PX = 0.06
"""The median of their flow is shorter than this."""
PEAK_RATIO = 3.0
"""No window of a lossy copy differs by this multiple of the copy's change."""
FADE_S = 0.3
MEMORY_S = 4.0
"""The time over which the fraction of the padding frames is averaged."""


@dataclass(frozen=True, slots=True)
class Repeats:
    """The timing statistics of the pairs so far."""

    change: float = 2 * MIN_CHANGE
    """The result of `measure_change` for the last pair that was no repeat. A clip may begin with copies."""
    frozen_s: float = 0.0
    """The time of the repeats since then."""
    used_s: float = 0.0
    """The recent time of the pairs with motion."""
    padded_s: float = 0.0
    """The recent time of the repeats that no later pair has made up for."""

    @property
    def stretch(self) -> float:
        """The ratio of a pair's true duration to its timestamp interval, if the frame rate was padded."""
        return 1 + self.padded_s / max(self.used_s, 1e-9)

    def repeat(self, step_s: float) -> Repeats:
        """Count a repeat. The change fades, so that a scene that stops moving is not taken as frozen."""
        change = self.change * float(np.exp(-step_s / FADE_S))
        return replace(self, change=change, frozen_s=self.frozen_s + step_s)

    def advance(self, change: float, step_s: float, duration_s: float) -> Repeats:
        """Count a pair that is not a repeat, and whose motion took `duration_s`."""
        keep = float(np.exp(-step_s / MEMORY_S))
        # Padding comes in single frames. A longer freeze has lost its time.
        padded_s = self.frozen_s if duration_s == step_s and self.frozen_s < 1.5 * step_s else 0.0
        return Repeats(change, 0.0, keep * self.used_s + duration_s, keep * self.padded_s + padded_s)


def measure_change(gray1: Gray, gray2: Gray) -> float:
    """Return the mean difference of gray levels in the small windows in which two images differ most."""
    differences = _compare_windows(gray1, gray2)
    rank = len(differences) - 1 - len(differences) // 200
    return float(np.partition(differences, rank)[rank])


def _compare_windows(gray1: Gray, gray2: Gray) -> np.ndarray:
    small1, small2 = (cv2.pyrDown(gray).astype(np.float32) for gray in (gray1, gray2))
    return cv2.blur(cv2.absdiff(small1, small2), (5, 5))[::2, ::2].ravel()


def is_repeat(
    grays: list[Gray], tracks: CornerTracks, change: float, usual_change: float, is_stationary: bool = False
) -> bool:
    """Return whether image 2 is a copy of image 1. Equal images of a stationary camera are not copies.

    The changes are the results of `measure_change` for this pair, and for a neighbor that is not a repeat.
    """
    if not is_stationary and cv2.norm(grays[0], grays[1], cv2.NORM_INF) <= SAME_LEVELS:
        return True
    strictness = 4 if is_stationary else 1  # Traffic that leaves the image also ends the change.
    was_changing = usual_change > strictness * MIN_CHANGE
    is_frozen = strictness * change < REPEAT_FRAC * usual_change
    flow = tracks.ends - tracks.starts
    if not (was_changing and is_frozen) or 4 * np.sum(np.linalg.norm(flow, axis=1) > NOISE_PX) > len(flow):
        return False
    # An encoder's noise neither shifts the image nor changes one place far more than the others.
    has_shifted = len(flow) > 0 and np.linalg.norm(np.median(flow, axis=0)) > SHIFT_PX
    return not has_shifted and bool(_compare_windows(*grays).max() < max(MIN_CHANGE, PEAK_RATIO * change))


def find_repeats(pairs: list[tuple[Image, Image]]) -> np.ndarray:
    """Mark the repeats among reduced pairs from all over a video."""
    grays = [list(map(to_gray, images)) for images in pairs]
    changes = [measure_change(*pair) for pair in grays]
    tracks = (track_corners(first, second, np.zeros(first.shape, bool)) for first, second in grays)
    return np.fromiter(map(is_repeat, grays, tracks, changes, repeat(max(changes, default=0))), bool)
