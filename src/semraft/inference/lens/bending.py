"""Measurement of lens distortion by the plumb-line method (Devernay and Faugeras, 2001).

The right lens makes upright edges straight, and lets them meet in one vanishing point. Each candidate
distorts like an equidistant lens. That does not determine the focal length, which therefore stays assumed.
"""

from dataclasses import replace
from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.scene.ego_motion.robust import geman_mcclure_weight
from semraft.inference.estimator.scene.picture.quality import denoise_pair, measure_picture
from semraft.inference.lens.edges import Edges, find_edges
from semraft.sample import Image, Mask, required
from semraft.sample.geometry.camera import Camera, Certainty

CORNER_ANGLES = np.radians(78) * np.sqrt(np.linspace(1e-9, 1, 33))
"""The candidates, by the angle at which an equidistant lens sees the corners. The first is straight."""
MAX_CORNER_RADIUS = 1.05
"""The radius of a 4:3 picture's corners in assumed focal lengths. Farther corners lie in black bars."""
MIN_CANDIDATE = 6
"""A weaker distortion does less harm than the resampling that removes it."""
PRIOR = -np.maximum(np.degrees(CORNER_ANGLES) - 62, 0) / 2
"""The log-prior of each candidate. A few curved edges suit the most extreme lenses best."""
MIN_CHANGE = 3
"""A sequence keeps its lens unless the best candidate is this many steps away."""
CLEAR_GAIN = 11.0
"""The log-likelihood that a lens must gain in one frame. It grows with the square root of the frames."""
REFUTING_LOSS = 5.0
"""The same for the log-likelihood that rules out the one fisheye of a stated angle."""
PROMISING_GAIN = 2.0
"""A pair's other image is examined only if one has this gain."""
BOW_STD = 0.6, 0.001
"""The bow of a straight edge, as fractions of its scatter and of its length."""
LEAN_STD = 2.0, 0.005
"""The same for the distance by which an upright edge leans."""
CURVED_ODDS, SLANTED_ODDS = 0.02, 0.1
"""The likelihoods of an edge that is not straight or not upright, relative to one that fits exactly."""
TILT_STD = np.array([0.05, 0.2])
"""The prior on the camera's roll and pitch, in radians."""
MEASURED = Certainty("measured", 0.03)


class Evidence(NamedTuple):
    """The log-likelihood of each of `CORNER_ANGLES` against a straight lens, summed over some frames."""

    gains: Float[np.ndarray, " _"] = np.zeros(len(CORNER_ANGLES))
    frames: float = 0.0

    def plus(self, other: Evidence, kept: float = 1.0) -> Evidence:
        """Add the evidence of further frames to a fraction of this evidence."""
        return Evidence(kept * self.gains + other.gains, kept * self.frames + other.frames)

    def choose(self, current: int = 0) -> int:
        """Return the number of the best candidate if it clearly beats the current one, which else stays."""
        scores = self.gains + PRIOR
        best = int(scores.argmax())
        is_clear = scores[best] - scores[current] > CLEAR_GAIN * max(self.frames, 2) ** 0.5
        if not is_clear or abs(best - current) < MIN_CHANGE:
            return current
        return best if best >= MIN_CANDIDATE else 0

    def refutes(self, fisheye: Camera) -> bool:
        """Return whether a straight lens clearly beats an equidistant one."""
        gain = np.interp(_corner_angle(fisheye), CORNER_ANGLES, self.gains)
        return bool(-gain > REFUTING_LOSS * max(self.frames, 2) ** 0.5)


def is_distortion_unknown(camera: Camera) -> bool:
    """Return whether a camera is only assumed to have no distortion."""
    return (
        camera.is_pinhole and camera.distortion_certainty.source == camera.focal_certainty.source == "assumed"
    )


def examine_pair(
    camera: Camera, image1: Image, image2: Image, fixed: Mask | None = None, levels: Levels | None = None
) -> Evidence:
    """Gather the evidence of two consecutive frames of a camera that is assumed to have no distortion."""
    levels = levels or measure_picture(image1, image2)
    image1, image2 = denoise_pair(image1, image2, levels)
    evidence = _rate_lenses(camera, find_edges(image2, image1, levels, fixed))
    if evidence.gains[MIN_CANDIDATE:].max() < PROMISING_GAIN:
        return evidence
    return evidence.plus(_rate_lenses(camera, find_edges(image1, image2, levels, fixed)))


def with_bending(camera: Camera, candidate: int) -> Camera:
    """Give a camera without distortion one of the candidates, and keep its focal length."""
    if candidate == 0:
        return camera
    squared = float(CORNER_ANGLES[candidate] / _corner_radius(camera)) ** 2
    # These are the coefficients of the Pade approximant of arctan(x) / x.
    k1, k2, k3 = 50 / 39 * squared, 283 / 715 * squared**2, 256 / 15015 * squared**3
    k4, k5, k6 = 21 / 13 * squared, 105 / 143 * squared**2, 35 / 429 * squared**3
    distortion = k1, k2, 0.0, 0.0, k3, k4, k5, k6
    return replace(camera, model="rational_polynomial", distortion=distortion, distortion_certainty=MEASURED)


def describe_distortion(camera: Camera) -> str:
    """Describe the result of `with_bending` for a user."""
    angles, radii = camera.radial_curve()
    radius = _corner_radius(camera)
    shift_frac = 1 - radius / np.tan(np.interp(radius, radii, angles))
    return (
        f"from its upright edges: the lens pulls the corners in by {shift_frac:.0%}; "
        "the focal length stays assumed, and all results keep the frames' pixels"
    )


def _corner_radius(camera: Camera) -> float:
    return min(_corner_angle(camera), MAX_CORNER_RADIUS)


def _corner_angle(camera: Camera) -> float:
    """Return the radius of the corners in focal lengths, which is their angle for an equidistant lens."""
    return float(np.hypot(*np.divide(required(camera.size)[::-1], 2 * camera.intrinsics.diagonal()[:2])))


def _rate_lenses(camera: Camera, edges: Edges) -> Evidence:
    """Straighten the edges with each candidate, and measure their errors in the frame's pixels."""
    if not len(edges.points):
        return Evidence()
    length_px = np.hypot(*(edges.points[:, 2] - edges.points[:, 0]).T)
    # A fourth point, one pixel beside the middle, shows how much a candidate magnifies the errors.
    pixels = np.concatenate([edges.points, edges.points[:, 1:2] + (1, 0)], axis=1)
    distorted = (pixels - camera.intrinsics[:2, 2]) / camera.intrinsics.diagonal()[:2]
    angles = np.multiply.outer(
        CORNER_ANGLES, np.linalg.norm(distorted, axis=2) / _corner_radius(camera) + 1e-9
    )
    start, middle, end, beside = np.moveaxis(distorted * (np.tan(angles) / angles)[..., None], 2, 0)
    chord = end - start
    per_px = np.abs(_cross(beside - middle, chord)) + 1e-12

    bow = _cross(middle - start, chord) / per_px / np.dot(BOW_STD, [edges.scatter_px, length_px])
    weights = np.linalg.norm(chord, axis=2) / per_px / np.dot(LEAN_STD, [edges.scatter_px, length_px])
    by_tilt = np.stack([chord[..., 1], _cross(middle, chord)], axis=2)
    lean = _remove_tilt(weights * chord[..., 0], weights[..., None] * by_tilt)
    gains = (np.log(_likelihood(bow) + CURVED_ODDS) + np.log(_likelihood(lean) + SLANTED_ODDS)).sum(axis=1)
    return Evidence(gains - gains[0], 1.0)


def _remove_tilt(
    lean: Float[np.ndarray, "L N"], by_tilt: Float[np.ndarray, "L N 2"]
) -> Float[np.ndarray, "L N"]:
    """Fit the camera's roll and pitch under each candidate, and return the lean that remains."""
    remaining = lean
    for scale in (16, 8, 4, 2, 1, 1):
        weighted = by_tilt.transpose(0, 2, 1) * _likelihood(remaining / scale)[:, None]
        tilt = np.linalg.solve(weighted @ by_tilt + np.diag(TILT_STD**-2), weighted @ lean[..., None])
        remaining = lean - (by_tilt @ tilt)[..., 0]
    return remaining


def _likelihood(errors: np.ndarray) -> np.ndarray:
    """Return the density of Student's t with three degrees of freedom, relative to its peak."""
    return geman_mcclure_weight(errors**2 / 3)


def _cross(first: np.ndarray, second: np.ndarray) -> np.ndarray:
    return np.asarray(first[..., 0] * second[..., 1] - first[..., 1] * second[..., 0])
