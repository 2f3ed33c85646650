"""Checks that the camera is upright and rigidly mounted, which the speed estimation assumes.

A camera is turned over if the road appears to be above or beside it. It is loose if the heading varies widely
from pair to pair, and it shakes if the corners deviate from their epipolar lines.
"""

from dataclasses import dataclass, field
from typing import Literal

import numpy as np

from semraft.inference.estimator.camera.heading import Heading
from semraft.inference.estimator.camera.odometry import Odometry
from semraft.inference.estimator.camera.road import Tilt, ground_axes
from semraft.inference.estimator.scene.correspondence.corners import CornerTracks, GrayPair, Values
from semraft.sample.geometry.camera import to_homogeneous

Fault = Literal["upside down", "on its side", "loose", "shaking"]
REMEDIES: dict[Fault, str] = {
    "upside down": "the camera seems to be upside down: rotate the frames by 180 degrees",
    "on its side": "the camera seems to lie on its side: rotate the frames so that the road is at the bottom",
    "loose": "the camera seems to rotate relative to the vehicle, as on a helmet: mount it rigidly, or "
    "state its true lens",
    "shaking": "the frames seem to wobble, as from a vibrating rolling shutter or from digital "
    "stabilization: mount the camera more firmly, and turn the stabilization off",
}
"""The description of each fault, with its remedy."""

BESIDE_HEIGHTS = 0.72
"""The minimum lateral distance of static points from the line of travel, in camera heights. Nearer points
indicate that the road is at the side of the image."""
ABOVE_HEIGHTS = 0.5
"""The same limit above the line of travel, which allows for the ceiling of a garage."""
SUNKEN_HEIGHTS = 1.25
"""If most corners below the line of travel are this many camera heights away, the road is not below."""
MIN_OFFSET_FRAC = 0.1
"""Corners within this fraction of the image's shorter side around the heading may be traffic ahead."""
MIN_NEAR_FRAC = 0.2
"""A pair votes for a side of the line of travel if this fraction of the corners on that side is so near."""
MIN_CORNERS = 4
"""The number of corners whose median distance counts."""
MIN_VOTES_FRAC = 0.35
"""The camera is considered rotated if the recent pairs give this many votes per pair."""
KEPT_VOTES_FRAC = 0.25
"""The lower threshold of the hysteresis, below which that fault is cleared."""
VOTES_MEMORY_S = 8.0
MISFIT_QUANTILE = 0.35
"""The misfit is this quantile of the corners' distances from their epipolar lines, which ignores traffic."""
MAX_MISFIT_PX = 0.28
"""A rigid camera has a misfit of about 0.1 px."""
MISFIT_MEMORY_S = 2.0
MIN_BEARING_WEIGHT = 0.31
"""A bearing with a higher weight comes from most of the corners, and not from the lane or from a truck."""
MIN_BEARINGS = 6
LOOSE_RAD = np.radians(6)
"""A camera is loose if half of those bearings, and half of all bearings, are farther from its heading."""
TURNED_RAD = np.radians(10)
"""The camera is also loose if one of the last two bearings deviates by more and the misfit is high."""


@dataclass(frozen=True, slots=True)
class Mounting:
    """The evidence from recent pairs with ego-motion. The sums decay exponentially."""

    votes: Values = field(default_factory=lambda: np.zeros(3))
    """The number of pairs that show the road on one side, above, and on the other side."""
    voters: float = 0.0
    misfit_px: float = 0.0
    """The mean misfit."""
    misfits: float = 0.0
    """The number of pairs in that mean."""
    fault: Fault | None = None


def check_mounting(
    before: Mounting,
    odometry: Odometry,
    pair: GrayPair,
    heading: Heading,
    level: float | None,
    step_s: float,
) -> Mounting:
    """Add a pair in which the camera drives `level` times its height, if that is known."""
    misfit_px = _measure_misfit(odometry, pair.tracks)
    keep = np.exp(-step_s / VOTES_MEMORY_S)
    votes = keep * before.votes
    voters = keep * before.voters
    if level is not None and misfit_px < MAX_MISFIT_PX:  # Otherwise the corners' depths are wrong.
        votes = votes + _vote_for_road(odometry, level, pair.ignored.shape)
        voters += 1
    misfits = np.exp(-step_s / MISFIT_MEMORY_S) * before.misfits + 1
    mean_px = before.misfit_px + (min(misfit_px, 2 * MAX_MISFIT_PX) - before.misfit_px) / misfits

    weights = np.linalg.norm(heading.bearings, axis=1)
    deviations = np.arccos(np.minimum(np.abs(heading.bearings @ heading.direction) / weights, 1))
    is_reliable = weights > MIN_BEARING_WEIGHT
    # A wrong fit can explain more corners than the right one, so the weaker bearings may confirm the heading.
    is_scattered = (
        is_reliable.sum() >= MIN_BEARINGS
        and min(np.median(deviations[is_reliable]), np.median(deviations)) > LOOSE_RAD
    )
    is_turned = (is_reliable & (deviations > TURNED_RAD))[-2:].any() and misfit_px > MAX_MISFIT_PX

    fault: Fault | None = None
    needed = KEPT_VOTES_FRAC if before.fault in ("upside down", "on its side") else MIN_VOTES_FRAC
    if votes.sum() > needed * (voters + 2):
        fault = "upside down" if votes.argmax() == 1 else "on its side"
    elif is_scattered or is_turned:
        fault = "loose"
    elif mean_px > MAX_MISFIT_PX and misfits > 2.5:
        fault = "shaking"
    return Mounting(votes, float(voters), float(mean_px), float(misfits), fault)


def _vote_for_road(odometry: Odometry, level: float, size: tuple[int, ...]) -> Values:
    """Return whether the corners show a road on one side, above, and on the other side."""
    intrinsics = odometry.camera.intrinsics
    rays = to_homogeneous(odometry.starts) @ np.linalg.inv(intrinsics).T
    offsets = rays @ ground_axes(odometry.camera, Tilt())[:, 1:]
    heights = np.abs(offsets).max(axis=1) * level / odometry.inverse_depth
    # The sides are numbered from below, through one side and above, to the other side.
    sides = np.round(np.arctan2(*offsets.T) / (np.pi / 2)).astype(int) % 4
    min_offset = MIN_OFFSET_FRAC * min(size) / intrinsics[0, 0]
    counts = np.bincount(sides, minlength=4)

    # Fast traffic beside a slow camera looks near too, but then most corners lie along a level horizon.
    if counts[0] + counts[2] > counts[1] + counts[3]:
        is_near = (heights < BESIDE_HEIGHTS) & (np.hypot(*offsets.T) > min_offset)
        is_road = np.bincount(sides, is_near, 4) >= np.maximum(MIN_NEAR_FRAC * counts, 1)
        if is_road[1] or is_road[3]:
            return np.array([is_road[1], False, is_road[3]], float)
    # Bare asphalt has few corners, so the marks beside the lane count too.
    above = offsets[:, 1] < -min_offset
    below = offsets[:, 1] > min_offset
    is_above = (heights[above] < ABOVE_HEIGHTS).sum() > (heights[below] < ABOVE_HEIGHTS).sum()
    if min(above.sum(), below.sum()) >= MIN_CORNERS:
        drops = offsets[:, 1] * level / odometry.inverse_depth
        is_above |= -np.median(drops[above]) < BESIDE_HEIGHTS and np.median(drops[below]) > SUNKEN_HEIGHTS
    return np.array([False, is_above, False], float)


def _measure_misfit(odometry: Odometry, tracks: CornerTracks) -> float:
    camera = odometry.camera
    first, second = tracks.select(tracks.moves).rays(camera.intrinsics)
    lines = np.cross(camera.translation, first @ camera.rotation.T)
    residuals = np.abs((lines * second).sum(axis=1)) / (np.hypot(lines[:, 0], lines[:, 1]) + 1e-9)
    return float(np.quantile(residuals, MISFIT_QUANTILE) * camera.intrinsics[0, 0])
