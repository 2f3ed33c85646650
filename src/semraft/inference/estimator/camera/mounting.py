"""Checks that the camera is upright and does not shake, which the speed estimation assumes.

A camera is turned over if the road appears to be above or beside it. It shakes if the corners deviate from
their epipolar lines. Darkness and long steps imitate both, so a fault withholds the speed and is never named.
"""

from dataclasses import dataclass

import numpy as np

from semraft.inference.estimator.camera.odometry import Odometry
from semraft.inference.estimator.camera.road import Tilt, ground_axes
from semraft.inference.estimator.scene.correspondence.corners import CornerTracks, GrayPair
from semraft.sample.geometry.camera import to_homogeneous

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


@dataclass(frozen=True, slots=True)
class Mounting:
    """The evidence from recent pairs with ego-motion. The sums decay exponentially."""

    turned_votes: float = 0.0
    """The number of pairs that show the road above or beside the camera."""
    voters: float = 0.0
    misfit_px: float = 0.0
    """The mean misfit."""
    misfits: float = 0.0
    """The number of pairs in that mean."""
    is_turned: bool = False

    @property
    def has_fault(self) -> bool:
        """Whether the camera is turned over or shakes."""
        return self.is_turned or (self.misfit_px > MAX_MISFIT_PX and self.misfits > 2.5)


def check_mounting(
    before: Mounting, odometry: Odometry, pair: GrayPair, level: float | None, step_s: float
) -> Mounting:
    """Add a pair in which the camera drives `level` times its height, if that is known."""
    misfit_px = _measure_misfit(odometry, pair.tracks)
    keep = np.exp(-step_s / VOTES_MEMORY_S)
    votes = keep * before.turned_votes
    voters = keep * before.voters
    if level is not None and misfit_px < MAX_MISFIT_PX:  # Otherwise the corners' depths are wrong.
        votes += _vote_for_road(odometry, level, pair.ignored.shape)
        voters += 1
    misfits = np.exp(-step_s / MISFIT_MEMORY_S) * before.misfits + 1
    mean_px = before.misfit_px + (min(misfit_px, 2 * MAX_MISFIT_PX) - before.misfit_px) / misfits
    is_turned = votes > (KEPT_VOTES_FRAC if before.is_turned else MIN_VOTES_FRAC) * (voters + 2)
    return Mounting(float(votes), float(voters), float(mean_px), float(misfits), bool(is_turned))


def _vote_for_road(odometry: Odometry, level: float, size: tuple[int, ...]) -> int:
    """Return on how many of the two sides the corners show a road, or else whether they show one above."""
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
            return int(is_road[1::2].sum())
    # Bare asphalt has few corners, so the marks beside the lane count too.
    above = offsets[:, 1] < -min_offset
    below = offsets[:, 1] > min_offset
    is_above = (heights[above] < ABOVE_HEIGHTS).sum() > (heights[below] < ABOVE_HEIGHTS).sum()
    if min(above.sum(), below.sum()) >= MIN_CORNERS:
        drops = offsets[:, 1] * level / odometry.inverse_depth
        is_above |= -np.median(drops[above]) < BESIDE_HEIGHTS and np.median(drops[below]) > SUNKEN_HEIGHTS
    return int(is_above)


def _measure_misfit(odometry: Odometry, tracks: CornerTracks) -> float:
    camera = odometry.camera
    first, second = tracks.select(tracks.moves).rays(camera.intrinsics)
    lines = np.cross(camera.translation, first @ camera.rotation.T)
    residuals = np.abs((lines * second).sum(axis=1)) / (np.hypot(lines[:, 0], lines[:, 1]) + 1e-9)
    return float(np.quantile(residuals, MISFIT_QUANTILE) * camera.intrinsics[0, 0])
