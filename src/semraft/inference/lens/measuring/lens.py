"""Combination of the lens estimates from several turns."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from semraft.inference.estimator.scene.ego_motion.robust import cauchy_weight
from semraft.inference.lens.measuring.adjustment import LensFit
from semraft.sample.geometry.camera import Camera, Certainty

INFLATION = 3.0
"""The factor on a fit's standard deviation, which accounts for the correlated errors of its corners."""
TURN_STD = np.array([0.02, 0.015])
"""The additional error of the focal length and of k per turn, as from an off-center principal point."""
SHARED_STD = np.array([0.015, 0.01])
"""The part of that error that all turns share."""
MAX_TURN_STD = 0.3
"""A turn is rejected if the relative standard deviation of its focal length exceeds this value."""
MAX_STD = 0.2
"""The lens is undetermined if the combined relative standard deviation exceeds this value."""
MIN_TURN_DEG = (10.0, 20.0)
"""A turn must exceed a third of the field of view, clipped to this range. A gentler bend hardly constrains
the focal length: the two halves of a real bend of 13 degrees give values that differ by 30 %."""
MAX_RESIDUAL_PX = 1.0
"""The maximum median reprojection error. A larger error indicates a scene that is not rigid."""
K_RANGE = (-0.6, 0.25)
FOCAL_RANGE = (0.2, 6.0)
"""The plausible focal lengths, as multiples of the frame's longer side."""
MIN_SHIFT_FRAC = 0.02
"""Distortion that shifts the frame's corners by less than this fraction of their radius is left out."""


def is_usable(fit: LensFit, side_px: float) -> bool:
    """Return whether a turn gives a well-determined and plausible lens."""
    focal = np.exp(fit.lens[0]) / side_px
    is_possible = FOCAL_RANGE[0] < focal < FOCAL_RANGE[1] and K_RANGE[0] < fit.lens[1] < K_RANGE[1]
    field_of_view_deg = 2 * np.degrees(np.arctan(0.5 / focal))
    min_turn_deg = np.clip(field_of_view_deg / 3, *MIN_TURN_DEG)
    is_determined = fit.turned_deg > min_turn_deg and _stds(fit)[0] < MAX_TURN_STD
    return bool(is_possible and is_determined and fit.residual_px < MAX_RESIDUAL_PX)


def _stds(fit: LensFit) -> np.ndarray:
    return np.asarray(np.sqrt(INFLATION**2 * fit.covariance.diagonal() + TURN_STD**2 - SHARED_STD**2))


def combine_fits(fits: Sequence[LensFit]) -> tuple[np.ndarray, np.ndarray]:
    """Return the robust mean of the lenses and its standard deviation, which grows if they scatter."""
    lenses = np.array([fit.lens for fit in fits])
    stds = np.array([_stds(fit) for fit in fits])
    mean = np.median(lenses, axis=0)
    for _ in range(5):
        squares = ((lenses - mean) / stds) ** 2
        weights = cauchy_weight(squares[:, :1] / 9) / stds**2
        mean = (weights * lenses).sum(axis=0) / weights.sum(axis=0)
    scatter = (weights * (lenses - mean) ** 2).sum(axis=0) / max(len(fits) - 1, 1)
    return mean, np.sqrt(np.maximum(scatter, 1) / weights.sum(axis=0) + SHARED_STD**2)


def with_measured_lens(camera: Camera, fits: Sequence[LensFit]) -> Camera | None:
    """Set the lens of a centered camera from these fits. Return None if they do not determine it.

    The focal lengths of the fits are in units of the camera's pixel width.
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
