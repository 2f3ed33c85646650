"""The lens on which the turns of a drive agree, as a camera."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from semraft.drive.calibration.adjustment import LensFit
from semraft.geometry.camera import Camera, Certainty

INFLATION = 3.0
"""The corners of a turn share their errors, so its lens scatters by this multiple of its fit's error."""
TURN_STD = np.array([0.02, 0.015])
"""The further error of the focal length and of k in each turn, as from an off-center principal point."""
SHARED_STD = np.array([0.015, 0.01])
"""The part of that error that all turns share."""
MAX_TURN_STD = 0.3
"""A turn that leaves the focal length more uncertain is not used."""
MAX_STD = 0.2
"""A lens whose focal length is more uncertain is undetermined."""
MIN_TURN_DEG = (10.0, 20.0)
"""A turn must exceed half the field of view, clipped to this range. A gentler bend hardly constrains the
focal length: the two halves of a real bend of 13 degrees give values that differ by 30 %."""
MAX_MISS_PX = 1.0
"""A fit whose median corner is farther off shows no rigid scene."""
K_RANGE = (-0.6, 0.25)
FOCAL_RANGE = (0.2, 6.0)
"""The focal lengths of real cameras, in frame sides."""
MIN_SHIFT_FRAC = 0.02
"""Distortion that shifts the frame's corners by less than this fraction of their radius is left out."""


def is_usable(fit: LensFit, side_px: float) -> bool:
    """Return whether a turn has determined a lens that a camera can have."""
    focal = np.exp(fit.lens[0]) / side_px
    is_possible = FOCAL_RANGE[0] < focal < FOCAL_RANGE[1] and K_RANGE[0] < fit.lens[1] < K_RANGE[1]
    min_turn_deg = np.clip(np.degrees(np.arctan(0.5 / focal)), *MIN_TURN_DEG)
    is_determined = fit.turned_deg > min_turn_deg and _stds(fit)[0] < MAX_TURN_STD
    return bool(is_possible and is_determined and fit.miss_px < MAX_MISS_PX)


def _stds(fit: LensFit) -> np.ndarray:
    return np.asarray(np.sqrt(INFLATION**2 * fit.covariance.diagonal() + TURN_STD**2 - SHARED_STD**2))


def combine_fits(fits: Sequence[LensFit]) -> tuple[np.ndarray, np.ndarray]:
    """Return the robust mean of the lenses and its standard deviation, which grows if they scatter."""
    lenses = np.array([fit.lens for fit in fits])
    stds = np.array([_stds(fit) for fit in fits])
    mean = np.median(lenses, axis=0)
    for _ in range(5):
        squares = ((lenses - mean) / stds) ** 2
        weights = 1 / (1 + squares[:, :1] / 9) / stds**2
        mean = (weights * lenses).sum(axis=0) / weights.sum(axis=0)
    scatter = (weights * (lenses - mean) ** 2).sum(axis=0) / max(len(fits) - 1, 1)
    return mean, np.sqrt(np.maximum(scatter, 1) / weights.sum(axis=0) + SHARED_STD**2)


def with_measured_lens(camera: Camera, fits: Sequence[LensFit]) -> Camera | None:
    """Give a centered camera the lens of some turns, or return None if they do not determine it.

    The focal lengths of the fits are in the width of the camera's pixels.
    """
    assert camera.size is not None
    (log_focal, k), (focal_std, k_std) = combine_fits(fits)
    if focal_std > MAX_STD:
        return None
    intrinsics = camera.intrinsics.copy()
    intrinsics[[0, 1], [0, 1]] *= np.exp(log_focal) / intrinsics[0, 0]
    measured = replace(
        camera,
        intrinsics=intrinsics,
        model="plumb_bob",
        distortion=(0.0,) * 5,
        focal_certainty=Certainty("measured", float(focal_std)),
        distortion_certainty=Certainty("measured", float(k_std)),
        measured_scale_std=None,
    )
    corner = float(np.hypot(*np.divide(camera.size[::-1], 2 * intrinsics.diagonal()[:2])))
    if abs(k) < 2 * k_std or abs(k) * corner**2 < MIN_SHIFT_FRAC:
        return measured
    return replace(measured, model="equidistant", distortion=_to_equidistant(k, corner))


def _to_equidistant(k: float, corner: float) -> tuple[float, ...]:
    """Fit OpenCV's fisheye polynomial to the division model, to beyond a corner at this radius."""
    radii = np.linspace(0.01, 1.4 * corner, 200)
    angles = np.arctan2(radii, 1 + k * radii**2)
    is_used = angles < np.radians(85)
    powers = angles[is_used, None] ** np.array([3, 5, 7, 9])
    return tuple(np.linalg.lstsq(powers, (radii - angles)[is_used])[0].tolist())
