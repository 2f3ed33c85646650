"""The road's plane in a drive, fitted to the images of several pairs.

The camera travels parallel to the road, so the plane has two unknowns: its tilt about the line of travel, and
the speed in camera heights per pair. Seen from above, the road of image 2 is that of image 1 shifted by the
speed, so one correlation tests all speeds. The correlations are summed over the pairs, which carries the
speed through those in which the asphalt shows nothing.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.drive.odometry import Odometry, Values
from semraft.geometry.sizes import Matrix
from semraft.geometry.types import CameraMotion, RoadMotion

Map = Float32[np.ndarray, "_ _"]

SPEEDS = np.geomspace(0.3, 4.3, 128) - 0.3
TILTS = np.radians(np.arange(-6, 6.1, 2))
STEP, LATERAL_SAMPLES = 0.03, 96
"""The spacing of the samples along the road in camera heights, and their number across it."""
CONTRAST = 3.0
"""Differences of gray levels saturate at about this value, so that one bright object does not decide."""
MEMORY = 0.8
"""The weight that the sum of the correlations keeps from one pair to the next."""
TILT_EVERY = 8
"""All tilts are tried in one of this many pairs, and in the first pairs."""
LOYALTY = 2.5
"""The factor on a peak at the last speed, which outweighs the side of a passing truck."""
LANES, OWN_LANE = (1.8, 4), (1.6, 12)
"""The distance to the side in camera heights at which the road's weight is halved, and its steepness."""
COAST_PAIRS = 12
"""The last speed is kept for this many pairs in which none stands out, unless the drive is only assumed."""
MIN_FORWARD_COSINE = 0.8
"""A side camera sees little road and much traffic and paint, so its road is left to the fit of each pair."""
MIN_CORRELATION, MIN_PROMINENCE = 0.03, 1.6
"""A road needs this mean correlation, and this multiple of the correlation of any other peak."""
ASSUMED_CORRELATION = 0.1
"""The mean correlation that a road needs to prove by itself that the camera drives."""


@dataclass(frozen=True, slots=True)
class RoadEvidence:
    """The correlations of the pairs so far, for each of `SPEEDS` and of `TILTS`."""

    speeds: Values
    tilts: Values
    weight: float = 0.0
    """The sum of the weights of the pairs in `speeds`."""
    pairs: int = 0
    speed: float = 0.0
    """The last speed that stood out, or 0."""
    misses: int = 0
    """The number of pairs since then."""

    def rescaled(self, ratio: float, keep: float = 1.0) -> "RoadEvidence":
        """Return the evidence for a pair that is `ratio` times as fast, weighted by `keep`."""
        speeds = keep * np.interp(SPEEDS / ratio, SPEEDS, self.speeds, right=0)
        return replace(self, speeds=speeds, weight=keep * self.weight, speed=ratio * self.speed)


NO_EVIDENCE = RoadEvidence(np.zeros_like(SPEEDS), np.zeros_like(TILTS))


def fit_road(
    changes: Sequence[Map], odometry: Odometry, before: RoadEvidence, is_assumed: bool = False
) -> tuple[RoadMotion | None, RoadEvidence]:
    """Add a pair to the evidence, and return the road if one speed stands out.

    Args:
        changes: Both images minus the mean image of the drive, and NaN where they are fixed to the camera.
        is_assumed: No tracks show that the camera drives. Then only its own lane counts, because traffic that
            passes a standing camera also looks like a moving road.
    """
    camera, tilts = odometry.camera, before.tilts
    if abs(camera.translation[2]) < MIN_FORWARD_COSINE:
        return None, before
    if before.pairs == 0:  # Two images minus their own mean correlate equally in both directions.
        return None, replace(before, pairs=1)
    # Hardly anything static is nearer to the line of travel than the road. Slower peaks are other traffic.
    slowest = max(0.05, 0.7 * float(np.quantile(odometry.nearness, 0.75)) if len(odometry.nearness) else 0)
    possible = slowest < SPEEDS
    lane = OWN_LANE if is_assumed else LANES
    if not is_assumed and (before.pairs < TILT_EVERY // 2 or before.pairs % TILT_EVERY == 0):
        heights = [(_correlate(changes, camera, tilt, lane) * possible).max() for tilt in TILTS]
        tilts = 0.9 * tilts + np.square(heights)
    # One line of dashes fits any tilt, but cameras are mounted nearly level.
    tilt = _peak((tilts + 1e-6) * np.exp(-50 * TILTS**2), TILTS)
    speeds = MEMORY * np.convolve(before.speeds, (0.15, 0.7, 0.15), "same") + _correlate(
        changes, camera, tilt, lane
    )
    evidence = RoadEvidence(speeds, tilts, MEMORY * before.weight + 1, before.pairs + 1, before.speed)
    is_peak = np.r_[False, (speeds[1:-1] > speeds[:-2]) & (speeds[1:-1] >= speeds[2:]), False] & possible
    peaks = speeds * is_peak * np.where(_is_near(before.speed) & (before.pairs > 3), LOYALTY, 1)
    best = int(peaks.argmax())
    rival = peaks[~_is_near(SPEEDS[best])].max()
    least = ASSUMED_CORRELATION if is_assumed else MIN_CORRELATION
    if peaks[best] >= max(least * evidence.weight**0.5, MIN_PROMINENCE * rival):
        evidence = replace(evidence, speed=_peak(speeds[best - 1 : best + 2], SPEEDS[best - 1 : best + 2]))
    else:
        evidence = replace(evidence, misses=before.misses + 1)
        if is_assumed or not evidence.speed or evidence.misses > COAST_PAIRS:
            return None, evidence
    return RoadMotion(camera, evidence.speed * _ground_axes(camera, tilt)[:, 2]), evidence


def _is_near(speed: float) -> np.ndarray:
    return np.asarray(np.abs(SPEEDS - speed) < 0.05 + 0.2 * speed)


def road_homography(road: RoadMotion) -> Matrix:
    """Return the map of the road's pixels from image 1 to image 2."""
    camera = road.camera
    motion = camera.rotation + np.outer(camera.translation, road.plane)
    return np.asarray(camera.intrinsics @ motion @ np.linalg.inv(camera.intrinsics))


def _peak(scores: Values, places: Values) -> float:
    """Locate the maximum between the places with a parabola."""
    best = int(np.clip(scores.argmax(), 1, len(scores) - 2))
    left, middle, right = scores[best - 1 : best + 2]
    offset = np.clip((right - left) / max(4 * middle - 2 * left - 2 * right, 1e-9), -1, 1)
    return float(np.interp(best + offset, np.arange(len(places)), places))


def _ground_axes(camera: CameraMotion, tilt: float) -> Matrix:
    """Return the directions ahead, sideways and down as the columns of a matrix."""
    ahead = -camera.rotation.T @ camera.translation
    side = np.cross((0, 1, 0), ahead)
    side /= np.linalg.norm(side) + 1e-9
    down = np.cos(tilt) * np.cross(ahead, side) + np.sin(tilt) * side
    return np.stack([ahead, np.cross(down, ahead), down], axis=1)


def _correlate(changes: Sequence[Map], camera: CameraMotion, tilt: float, lane: tuple[float, int]) -> Values:
    """Correlate the nearest part of the road in both images, for each of `SPEEDS`."""
    axes = _ground_axes(camera, tilt)
    rows, columns = np.nonzero(np.isfinite(changes[0][::8, ::8]))
    rays = axes.T @ np.linalg.solve(camera.intrinsics, np.stack([8 * columns, 8 * rows, np.ones(len(rows))]))
    ground = rays[:2, rays[2] > 0.05] / rays[2, rays[2] > 0.05]
    if not ground.size:
        return np.zeros_like(SPEEDS)
    distance, lateral = np.hypot(*ground), np.abs(ground[1])
    near = ground[:, (distance < distance.min() + 8) & (lateral < lateral[distance.argmin()] + 3)]
    low, extent = near.min(axis=1), np.ptp(near, axis=1)
    length = int(extent[0] / STEP) + 8
    grid = axes @ np.array([[STEP, 0, low[0]], [0, extent[1] / LATERAL_SAMPLES, low[1]], [0, 0, 1]])
    padded = cv2.getOptimalDFTSize(length + int(SPEEDS[-1] / STEP) + 2)
    lines = np.arange(LATERAL_SAMPLES)
    # Other lanes hold traffic, so the lane of the camera counts most.
    aside = np.abs(low[1] + lines * extent[1] / LATERAL_SAMPLES) - np.abs(near[1]).min()
    weights = (1 / (1 + (aside[:, None] / lane[0]) ** lane[1])).astype(np.float32)
    spectra, energy = [], 1.0
    for image, points in zip(changes, (grid, camera.rotation @ grid), strict=True):
        above = cv2.warpPerspective(
            image,
            camera.intrinsics @ points,
            (length, LATERAL_SAMPLES),
            flags=cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP,
            borderValue=(np.nan,),
        )
        # The difference along the road removes solid lines, which match at any speed.
        steps = np.zeros((LATERAL_SAMPLES, padded), np.float32)
        steps[:, : length - 4] = cv2.patchNaNs(above[:, 4:] - above[:, :-4], 0)
        steps /= np.abs(steps) + np.float32(CONTRAST)
        steps[:, :length] *= (
            np.add.outer(points[2, 1] * lines, points[2, 0] * np.arange(length)) > -points[2, 2]
        )
        steps *= weights
        energy *= cv2.norm(steps, cv2.NORM_L2SQR) + 10
        spectra.append(cv2.dft(steps, flags=cv2.DFT_ROWS))
    product = cv2.mulSpectrums(spectra[0], spectra[1], cv2.DFT_ROWS, conjB=True).sum(axis=0, keepdims=True)
    shifts = cv2.idft(product, flags=cv2.DFT_ROWS | cv2.DFT_SCALE | cv2.DFT_REAL_OUTPUT)[0]
    # A plane gives a sharp peak, and an upright surface a broad one.
    shifts -= np.convolve(np.r_[shifts[-12:], shifts, shifts[:12]], np.hanning(25) / 12, "valid")
    ahead, back = (
        np.interp(SPEEDS / STEP, np.arange(padded), row) for row in (shifts, np.roll(shifts[::-1], 1))
    )
    # What is left of a reflection correlates equally in both directions, and so does a slow road.
    return np.asarray((ahead - np.clip(5 * SPEEDS - 1, 0, 1) * back) / energy**0.5)
