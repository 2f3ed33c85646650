"""The description of a camera: its frame size, its lens and its height, with their uncertainties."""

from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

import cv2
import numpy as np
from jaxtyping import Float, Float64, Real

from semraft.sample.geometry.lens import CAMERA_HEIGHT_M
from semraft.sample.geometry.matrix import Matrix
from semraft.storage.pickles import accepts_old_pickles

Source = Literal["stated", "measured", "assumed"]
LensModel = Literal["plumb_bob", "rational_polynomial", "equidistant"]
"""The distortion models by their names in ROS. OpenCV calls the last one fisheye."""
type Points = Float[np.ndarray, "_ 2"]

MAX_ANGLE_DEG = 85.0
"""The largest angle of a ray from the optical axis."""


class Certainty(NamedTuple):
    """Where a value comes from, and its standard deviation."""

    source: Source
    std: float


STATED = Certainty("stated", 0.0)
ASSUMED_FOCAL_LENGTH = Certainty("assumed", 0.3)
"""Two standard deviations around 80 degrees span the fields of view from 50 to 115 degrees."""
ASSUMED_DISTORTION = Certainty("assumed", 0.15)
ASSUMED_HEIGHT = Certainty("assumed", 0.15)
"""Two standard deviations span the windshields of sports cars and of vans."""
WEAK_STD = 0.08
"""A focal length or a height with a larger relative standard deviation is only weakly measured."""
MAX_SCALE_STD = 0.1
"""Results in meters are left out if their relative standard deviation exceeds this value."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, eq=False)
class Camera:
    """A camera on a vehicle. `semraft.calibrate` returns one, and `camera=` takes one or its file."""

    size: tuple[int, int] | None
    """The height and width of the frames that `intrinsics` is for, or None if a file does not state them."""
    intrinsics: Matrix
    """The matrix K in pixels."""
    model: LensModel = "plumb_bob"
    distortion: tuple[float, ...] = (0.0,) * 5
    """The coefficients of the model, in OpenCV's order."""
    height_m: float = CAMERA_HEIGHT_M
    """The height above the road."""
    focal_certainty: Certainty = STATED
    """The standard deviation is a fraction of the focal length."""
    distortion_certainty: Certainty = STATED
    """The standard deviation is the relative shift of a pixel that is one focal length from the center."""
    height_certainty: Certainty = ASSUMED_HEIGHT
    """The standard deviation is a fraction of the height."""
    measured_scale_std: float | None = None
    """The relative standard deviation of the focal length times the height, if a known speed has given it."""

    @property
    def scale_std(self) -> float:
        """The relative standard deviation that the camera adds to each speed."""
        if self.measured_scale_std is not None:
            return self.measured_scale_std
        return float(np.hypot(self.focal_certainty.std, self.height_certainty.std))

    @property
    def focal_std(self) -> float:
        """The relative standard deviation of the focal length, and so of each turn.

        A known speed and the height determine the focal length too.
        """
        if self.measured_scale_std is None:
            return self.focal_certainty.std
        from_speed = float(np.hypot(self.measured_scale_std, self.height_certainty.std))
        return min(self.focal_certainty.std, from_speed)

    @property
    def has_scale(self) -> bool:
        """Whether the lens and the height are known well enough for results in meters."""
        return self.scale_std <= MAX_SCALE_STD

    @property
    def has_only_known_speed(self) -> bool:
        """Whether a known speed has given the focal length times the height, but neither of the two."""
        std = min(self.focal_certainty.std, self.height_certainty.std)
        return self.measured_scale_std is not None and std > MAX_SCALE_STD

    @property
    def is_pinhole(self) -> bool:
        """Whether the lens has no distortion."""
        return self.model != "equidistant" and not any(self.distortion)

    @property
    def field_of_view_deg(self) -> float:
        """The horizontal field of view of the whole frame."""
        center_x, center_y = self.intrinsics[:2, 2]
        width = 2 * center_x + 1 if self.size is None else self.size[1]
        left, right = self.to_rays(np.array([[-0.5, center_y], [width - 0.5, center_y]]))[:, 0]
        return float(np.degrees(np.arctan(right) - np.arctan(left)))

    def warped(self, pixel_map: Matrix, size: tuple[int, ...]) -> Camera:
        """Apply an affine map to the camera's pixels. `size` is the new height and width."""
        return replace(self, size=(size[0], size[1]), intrinsics=pixel_map @ self.intrinsics)

    def to_pixels(self, rays: Points) -> Points:
        """Project rays, which are given by their x and y at a depth of 1."""
        rays = np.asarray(rays, np.float64)
        coefficients = np.array(self.distortion)
        if self.model == "equidistant":
            pixels = cv2.fisheye.distortPoints(rays[None], self.intrinsics, coefficients)
        else:
            points = to_homogeneous(rays)
            pixels = cv2.projectPoints(points, np.zeros(3), np.zeros(3), self.intrinsics, coefficients)[0]
        return np.asarray(pixels).reshape(-1, 2)

    def to_rays(self, pixels: Points) -> Points:
        """Invert `to_pixels`. A pixel beyond the range of the model gets the outermost ray toward it."""
        # OpenCV's own inversion does not converge for strong distortion.
        angles, radii = self.radial_curve()
        wanted = self._normalize(pixels)
        guess = wanted
        is_radial = self.model == "rational_polynomial" and not any(
            (*self.distortion[2:4], *self.distortion[8:])
        )
        for remaining in reversed(
            range(1 if is_radial else 4)
        ):  # The later rounds undo the tangential distortion.
            radius = np.hypot(*guess.T)[:, None]
            rays = guess * np.tan(np.interp(radius, radii, angles)) / np.maximum(radius, 1e-12)
            if remaining:
                guess = guess + (wanted - self._normalize(self.to_pixels(rays))) * (radius < radii[-1])
        return np.asarray(rays)

    def radial_curve(self) -> tuple[np.ndarray, np.ndarray]:
        """Return angles from the axis and their radii in focal lengths, as far as the radii grow."""
        angles = np.linspace(0, np.radians(MAX_ANGLE_DEG), 681)
        rays = np.c_[np.tan(angles), np.zeros_like(angles)]
        right, left = (self._normalize(self.to_pixels(sign * rays))[:, 0] for sign in (1, -1))
        radii = (right - left) / 2
        count = 1 + int(np.argmin(np.r_[np.diff(radii) > 0.05 * np.diff(angles), False]))
        return angles[:count], radii[:count]

    def _normalize(self, pixels: Points) -> Points:
        return np.asarray((pixels - self.intrinsics[:2, 2]) / self.intrinsics.diagonal()[:2])

    def describe(self) -> list[str]:
        """Return one line each for the focal length, the distortion, the height and the scale of speeds."""
        focal = f"{self.intrinsics[0, 0]:.0f} px, or {self.field_of_view_deg:.0f} degrees horizontally"
        height = f"{self.height_m:.2f} m above the road"
        distortion = "none" if self.is_pinhole else f"{self.model} model"
        scale = (
            f"uncertain by {self.scale_std:.0%} because of the camera"
            if self.scale_std
            else "the camera adds no uncertainty, because its lens and height are stated"
        )
        if self.measured_scale_std is not None:
            scale = f"scaled to a known speed, within {self.scale_std:.0%}"
        if not self.has_scale:
            scale = f"left empty, because the scale is uncertain by {self.scale_std:.0%}"
        return [
            f"focal length: {focal} ({self._describe(self.focal_certainty, self.height_certainty)})",
            f"distortion: {distortion} ({self.distortion_certainty.source})",
            f"height: {height} ({self._describe(self.height_certainty, self.focal_certainty)})",
            f"speeds: {scale}",
        ]

    def _describe(self, certainty: Certainty, other: Certainty) -> str:
        """Describe the origin of the focal length or the height. A known speed ties it to the other."""
        source = describe_certainty(certainty)
        std = certainty.std
        if self.measured_scale_std is not None and std:
            source = "derived from the known speed" if source == "assumed" else f"{source}, then adjusted"
            std = min(std, float(np.hypot(self.measured_scale_std, other.std)))
        return f"{source}, +-{std:.0%}" if std else source


def has_only_distortion(camera: Camera) -> bool:
    """Return whether a camera's distortion was measured from edges, which give no focal length."""
    return camera.distortion_certainty.source == "measured" and camera.focal_certainty.source == "assumed"


def scale_focal_length(camera: Camera, factor: float) -> Camera:
    """Multiply the focal length. A distortion that was measured without it stays the same in the image."""
    intrinsics = camera.intrinsics.copy()
    intrinsics[[0, 1], [0, 1]] *= factor
    return replace(
        scale_distortion(camera, factor) if has_only_distortion(camera) else camera, intrinsics=intrinsics
    )


def scale_distortion(camera: Camera, factor: float) -> Camera:
    """Convert the coefficients of a measured distortion for a focal length that is multiplied by a factor."""
    powers = 2, 4, 1, 1, 6, 2, 4, 6
    if camera.model != "rational_polynomial" or len(camera.distortion) != len(powers):
        return camera
    terms = zip(camera.distortion, powers, strict=True)
    return replace(camera, distortion=tuple(float(value * factor**power) for value, power in terms))


def describe_certainty(certainty: Certainty) -> str:
    """Return "stated", "measured", "weakly measured" or "assumed" for a focal length or a height."""
    is_weak = certainty.source == "measured" and certainty.std > WEAK_STD
    return "weakly measured" if is_weak else certainty.source


def to_homogeneous(points: Real[np.ndarray, "N 2"]) -> Float64[np.ndarray, "N 3"]:
    """Append the coordinate 1 to each point."""
    return np.column_stack([points, np.ones(len(points))])
