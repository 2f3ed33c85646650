"""An object's mask with the affine map that places it in the latest frame."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.tracking.kinds import kind_of
from semraft.sample import Mask
from semraft.sample.geometry.camera import to_homogeneous

BORDER_FRAC = 0.01
"""A label within this fraction of the width from the image's border may be cut by that border."""
GRID_POINTS = 12
"""The number of points along each side of a mask whose motion is measured."""


class MaskTrack(NamedTuple):
    """One object of a `Tracker`."""

    number: int
    name: str
    score: float
    misses: int
    mask: np.ndarray = np.zeros((0, 0), bool)
    """The mask within its box, as it was last detected. It is never resampled twice, so it does not erode."""
    points: np.ndarray = np.zeros((0, 3))
    """The x, y and 1 of a grid of points (N, 3) on `mask`."""
    motion: np.ndarray = np.eye(2, 3)
    """The affine map (2, 3) from the pixels of `mask` to those of the latest frame."""
    step: np.ndarray = np.zeros((0, 3))
    """The affine map from the latest frame to the next. It is empty unless `Tracker.expect` has set it."""
    is_region: bool = False
    may_be_car: bool = False
    """Whether the object has been called a car in any frame."""
    foreseen: np.ndarray = np.zeros((0, 2, 3))
    """The values of `motion` in the next frames, if `Tracker.foresee` has found them."""


def find_cut_sides(window: Mask, left: int, frame_width: int) -> np.ndarray:
    """Return whether the roof of a vehicle reaches the left and the right side, and so continues there."""
    rim = round(BORDER_FRAC * frame_width) + 1
    roof = left + np.flatnonzero(window[: 1 + len(window) // 8].any(axis=0))
    return np.array([(roof < rim).any(), (roof >= frame_width - rim).any()])


def with_mask(track: MaskTrack, window: Mask, corner: np.ndarray, frame_width: int) -> MaskTrack:
    """Give a track the mask within a box. A cut vehicle is extended, to cover what comes into view."""
    height, width = window.shape
    is_vehicle = kind_of(track.name, 2 * width < height).is_vehicle
    before, after = 2 * height * is_vehicle * find_cut_sides(window, corner[0], frame_width)
    mask = np.pad(window, ((0, 0), (before, after)), "edge")
    motion = np.array([[1.0, 0, corner[0] - before], [0, 1, corner[1]]])
    return track._replace(mask=mask, points=_choose_points(window) + np.array([before, 0, 0]), motion=motion)


def touches_border(box: np.ndarray, width: int) -> bool:
    """Return whether the left or right side of a frame may cut a box."""
    return bool(min(box[0], width - box[2]) < BORDER_FRAC * width)


def boxes_of(tracks: Sequence[MaskTrack]) -> np.ndarray:
    """Return the left, top, right and bottom edge (N, 4) of each track's mask in the latest frame."""
    motions = np.array([track.motion for track in tracks]).reshape(-1, 2, 3)
    halves = np.array([track.mask.shape[::-1] for track in tracks]).reshape(-1, 2, 1) / 2
    centers = motions[..., :2] @ (halves - 0.5) + motions[..., 2:] + 0.5
    reaches = np.abs(motions[..., :2]) @ halves
    return np.hstack([centers - reaches, centers + reaches])[..., 0]


def _choose_points(mask: Mask) -> np.ndarray:
    """Return the value of `MaskTrack.points`."""
    steps = np.maximum(np.array(mask.shape) // GRID_POINTS, 1)
    grid = mask[steps[0] // 2 :: steps[0], steps[1] // 2 :: steps[1]]
    return to_homogeneous((np.argwhere(grid) * steps + steps // 2)[:, ::-1].astype(float))


def visible_points(track: MaskTrack, shape: tuple[int, ...]) -> np.ndarray:
    """Return the x and y of a track's points, as far as they lie in the frame."""
    x, y = points = track.motion @ track.points.T
    return np.asarray(points.T[(x >= 0) & (y >= 0) & (x <= shape[1] - 1) & (y <= shape[0] - 1)])
