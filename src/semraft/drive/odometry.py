"""The camera's motion in a drive, from tracked corners and from the heading of the preceding pairs."""

from dataclasses import dataclass
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Float, UInt8

from semraft.geometry.sizes import Matrix
from semraft.geometry.types import CameraMotion

Gray = UInt8[np.ndarray, "_ _"]
Points = Float[np.ndarray, "_ 2"]
Values = Float[np.ndarray, " _"]

CELL_PX = 16
"""One corner is tracked in each square of this side, so that foliage does not outvote the rest."""
FAINT_CORNER, DISTINCT_CORNER = 2e-5, 3e-4
"""The strengths from which a corner is tracked, and from which it can show that the camera stands."""
STILL_PX, CLEAR_PX = 0.15, 0.4
"""The motion below which a track may be fixed to the camera, and the parallax above which it is not noise."""
LINE_PX = 0.3
"""The scale of the robust cost of a track's distance from its epipolar line."""
MIN_TRACKS = 12
MIN_DRIVING_FRAC = 0.55
"""The fraction of the image's regions with tracks that must show the camera's motion."""
HEADING_DRIFT, DRIFT_PER_TURN = 0.002, 1.0
"""The change of the heading in a pair in radians: a constant, plus a multiple of the camera's rotation."""


class Tracks(NamedTuple):
    """The corners that were followed from image 1 to image 2 and back, and the number of those tried."""

    starts: Points
    ends: Points
    is_distinct: Bool[np.ndarray, " _"]
    """Which corners have so much contrast that compression cannot have frozen them."""
    tried: int

    @property
    def moves(self) -> Bool[np.ndarray, " _"]:
        """Which tracks are not still."""
        return np.asarray(np.linalg.norm(self.ends - self.starts, axis=1) > STILL_PX)


@dataclass(frozen=True, slots=True)
class Odometry:
    """The motion of one pair of a drive.

    Attributes:
        variance: The covariance of the translation's direction, given all pairs so far.
        points: The positions in image 2 of the tracks that fit the motion and have clear parallax.
        nearness: The distance driven, divided by each of those points' distance from the line of travel.
    """

    camera: CameraMotion
    variance: Matrix
    points: Points
    nearness: Values


def track_corners(gray1: Gray, gray2: Gray, ignored: Bool[np.ndarray, "_ _"]) -> Tracks:
    """Follow the strongest corner of each cell with the Lucas-Kanade method."""
    strength = cv2.cornerMinEigenVal(gray1, 5)
    strength[cv2.dilate(ignored.view(np.uint8), np.ones((11, 11), np.uint8)) > 0] = 0
    rows, columns = ((side - 8) // CELL_PX for side in gray1.shape)
    squares = strength[4 : 4 + rows * CELL_PX, 4 : 4 + columns * CELL_PX].reshape(
        rows, CELL_PX, columns, CELL_PX
    )
    cells = squares.transpose(0, 2, 1, 3).reshape(rows, columns, -1)
    best = cells.max(axis=2)
    row, column = np.nonzero(best > max(FAINT_CORNER, np.quantile(best, 0.35)))
    y, x = np.divmod(cells.argmax(axis=2)[row, column], CELL_PX)
    starts = np.stack([4 + column * CELL_PX + x, 4 + row * CELL_PX + y], axis=1).astype(np.float32)
    if not len(starts):
        return Tracks(starts, starts, np.zeros(0, bool), 0)
    ends, found = _follow(gray1, gray2, starts)
    back, found_back = _follow(gray2, gray1, ends)
    keep = found & found_back & (np.linalg.norm(back - starts, axis=1) < 0.5)
    return Tracks(starts[keep], ends[keep], best[row, column][keep] > DISTINCT_CORNER, len(starts))


def _follow(gray1: Gray, gray2: Gray, points: Points) -> tuple[Points, Bool[np.ndarray, " _"]]:
    stop = (cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, 10, 0.02)
    ends, found, _ = cv2.calcOpticalFlowPyrLK(
        gray1, gray2, points, points.copy(), winSize=(12, 12), maxLevel=3, criteria=stop
    )
    return ends, found[:, 0] > 0


def fit_odometry(
    tracks: Tracks, size: tuple[int, ...], intrinsics: Matrix, before: Odometry | None, was_driving: bool
) -> Odometry | None:
    """Fit the motion of a pair, or return None unless tracks all over the image show that the camera drives.

    One pair confuses a turn with a change of the heading. The heading is nearly fixed on a vehicle, so it is
    filtered over the pairs, while each pair has its own rotation.
    """
    moves, focal_px = tracks.moves, float(intrinsics[0, 0])
    if moves.sum() < MIN_TRACKS:
        return None
    first, second = (
        np.c_[xy[moves], np.ones(moves.sum())] @ np.linalg.inv(intrinsics).T for xy in tracks[:2]
    )
    fit = None
    if before is not None:
        drift = HEADING_DRIFT + DRIFT_PER_TURN * abs(before.camera.rotation[0, 2])
        precision = np.linalg.inv(before.variance + drift**2 * np.eye(3))
        fit = _refine(first, second, focal_px, before.camera.translation, precision, loyalty=0.7)
    if fit is None or fit.fits.mean() < 0.7:
        fresh = _refine(
            first, second, focal_px, _search_heading(first, second, focal_px), np.diag([4.0, 30, 4])
        )
        is_reversed = fit is not None and fresh.translation @ fit.translation < -0.9
        if fit is None or (fresh.fits.sum() > 1.5 * fit.fits.sum() and not is_reversed):
            fit = fresh
    parallax_px = (
        focal_px * np.abs(fit.inverse_depth) * np.linalg.norm(_along(second, fit.translation), axis=1)
    )
    shows = fit.fits & (parallax_px > CLEAR_PX)
    if shows.sum() < MIN_TRACKS or not _drives(
        tracks, size, shows, first[shows], fit.translation, was_driving
    ):
        return None
    off_axis = np.linalg.norm(np.cross(first, fit.rotation.T @ fit.translation), axis=1)
    nearness = fit.inverse_depth[shows] / off_axis[shows]
    camera = CameraMotion(intrinsics, fit.rotation, fit.translation)
    return Odometry(camera, fit.variance, tracks.ends[moves][shows], nearness)


def _drives(
    tracks: Tracks,
    size: tuple[int, ...],
    shows: np.ndarray,
    rays: np.ndarray,
    translation: Values,
    was_driving: bool,
) -> bool:
    """Tell a drive from traffic in front of a standing camera, which also fits a translation.

    `shows` selects the moving tracks that have clear parallax under that translation, and `rays` are theirs.
    """
    regions = ((tracks.starts // (size[1] / 10, size[0] / 6)) @ (1, 10)).astype(int)
    still = regions[~tracks.moves]
    votes = np.bincount(regions[tracks.moves][shows], minlength=60) - np.bincount(still, minlength=60)
    if (votes > 0).sum() >= MIN_DRIVING_FRAC * (votes != 0).sum():
        return True
    if translation[2] > -0.8:
        return False
    # Reflections in a windshield can outvote the street. But traffic seldom comes on both sides and above.
    x, y = (rays[:, :2] - translation[:2] / translation[2]).T
    above = (y < -0.03).sum()
    if was_driving:
        return bool(above >= MIN_TRACKS // 2)
    return bool(min((x < -0.1).sum(), (x > 0.1).sum()) >= 4 and above > max(10, 0.12 * len(still)))


def speed_ratio(before: Odometry, now: Odometry, tracks: Tracks) -> float:
    """Estimate the distance driven in a pair, relative to the pair before. A dropped frame makes it 2."""
    if not len(before.points) or not len(now.points):
        return 1.0
    starts = tracks.starts[_nearest(now.points, tracks.ends)[0]]
    partners, distances = _nearest(starts, before.points)
    ratios = (now.nearness / before.nearness[partners])[distances < 3]
    ratio = float(np.clip(np.median(ratios), 0.2, 5)) if len(ratios) >= 6 else 1.0
    # No vehicle changes its speed by half within a frame, so such a step is a whole number of frames.
    return float(round(ratio) if ratio > 1.5 else 1 / round(1 / ratio) if ratio < 1 / 1.5 else ratio)


def _nearest(points: Points, others: Points) -> tuple[np.ndarray, Values]:
    distances = np.hypot(points[:, :1] - others[:, 0], points[:, 1:] - others[:, 1])
    return distances.argmin(axis=1), distances.min(axis=1)


class _Fit(NamedTuple):
    rotation: Matrix
    translation: Values
    variance: Matrix
    inverse_depth: Values
    fits: Bool[np.ndarray, " _"]


def _along(rays: np.ndarray, translation: np.ndarray) -> np.ndarray:
    """Return the direction in which parallax moves each point of the normalized image."""
    return np.asarray(translation[..., None, :2] - rays[:, :2] * translation[..., None, 2:])


def _off_line(
    turned: np.ndarray, second: np.ndarray, translation: np.ndarray, focal_px: float
) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Compute the distances from the epipolar lines, their slopes in the rotation, and their scale."""
    scale = focal_px / (np.linalg.norm(_along(second, translation), axis=-1) + 0.02)
    lines = np.cross(second, translation[..., None, :]) * scale[..., None]
    return (lines * turned).sum(axis=-1), np.cross(turned, lines), scale


def _search_heading(first: np.ndarray, second: np.ndarray, focal_px: float) -> Values:
    """Try level headings all around, each with the rotation that suits it best."""
    yaw, pitch = (axis.ravel() for axis in np.meshgrid(np.radians(np.arange(-90, 90, 7.5)), (-0.12, 0, 0.12)))
    headings = np.stack([np.sin(yaw) * np.cos(pitch), np.sin(pitch), np.cos(yaw) * np.cos(pitch)], axis=1)
    some = np.s_[:: 1 + len(first) // 120]
    offsets, slopes, _ = _off_line(first[some], second[some], headings, focal_px)
    misses = offsets
    for scale_px in (8, 4, 2, 1, 1):
        weighted = (slopes / (1 + (misses[..., None] / scale_px) ** 2)).transpose(0, 2, 1)
        turns = np.linalg.solve(weighted @ slopes + 1e3 * np.eye(3), -weighted @ offsets[..., None])
        misses = offsets + (slopes @ turns)[..., 0]
    return np.asarray(headings[np.log1p((misses / 0.5) ** 2).sum(axis=1).argmin()])


def _refine(
    first: np.ndarray,
    second: np.ndarray,
    focal_px: float,
    start: Values,
    precision: Matrix,
    loyalty: float = 0.0,
) -> _Fit:
    """Minimize the robust distances from the epipolar lines, with a Gaussian prior around `start`.

    The direction is reversed only if the tracks' majority for that is above `loyalty`, from 0 to 1.
    """
    rotation, translation = np.eye(3), start
    for scale_px in (8, 4, 2, 1, 0.5, LINE_PX, LINE_PX, LINE_PX):
        turned = first @ rotation.T
        misses, by_turn, scale = _off_line(turned, second, translation, focal_px)
        tangents = np.eye(3) - np.outer(translation, translation)
        slopes = np.c_[by_turn, np.cross(turned, second) * scale[:, None] @ tangents]
        # The errors of neighboring tracks are not independent, so each counts as less than one measurement.
        weighted = slopes.T / (1 + (misses / scale_px) ** 2) / (2 * scale_px) ** 2
        normal, gradient = weighted @ slopes + np.eye(6), weighted @ misses
        normal[3:, 3:] += precision
        gradient[3:] += precision @ (translation - start)
        step = -np.linalg.solve(normal, gradient)
        rotation = cv2.Rodrigues(step[:3])[0] @ rotation
        translation = (translation + step[3:]) / np.linalg.norm(translation + step[3:])
    turned, along = first @ rotation.T, _along(second, translation)
    rest = second[:, :2] * turned[:, 2:] - turned[:, :2]
    inverse_depth = (rest * along).sum(axis=1) / ((along**2).sum(axis=1) + 1e-6)
    parallax_px = focal_px * np.linalg.norm(rest, axis=1)
    tolerance_px = np.minimum(2 * LINE_PX + 0.03 * parallax_px, LINE_PX / 2 + 0.25 * parallax_px)
    on_line = np.abs(_off_line(turned, second, translation, focal_px)[0]) < tolerance_px
    # Overtaking traffic looks like driving backward, but it is seldom above the horizon.
    votes = (np.sign(inverse_depth) * np.where(first[:, 1] < translation[1] * translation[2], 3, 1))[on_line]
    sign = 1 if votes.sum() >= -loyalty * np.abs(votes).sum() else -1
    in_front = sign * inverse_depth * np.linalg.norm(along, axis=1) * focal_px > -LINE_PX
    variance = np.linalg.inv(normal)[3:, 3:]
    return _Fit(rotation, sign * translation, variance, sign * inverse_depth, on_line & in_front)
