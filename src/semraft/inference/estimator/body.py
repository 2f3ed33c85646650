"""The rough shape and the motion of a tracked object."""

from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.sample.geometry.matrix import Matrix

type Vector = Float[np.ndarray, " 3"]


class Body(NamedTuple):
    """An object as an upright block along the camera's axis, which shows its nearest face and one side."""

    intrinsics: Matrix
    rotation: Matrix
    """The camera's rotation in the pair, as in `CameraMotion`."""
    shift: Vector
    """The object's translation relative to the camera in the pair, divided by `depth_m`."""
    depth_m: float
    length_m: float
    inner: float
    """The x of the ray to the far end of the side, or 0 if no side is seen."""
    is_stationary: bool = False
    """Whether the object is more likely stationary than moving, even if that is not certain."""

    def nearness(self, x: np.ndarray) -> np.ndarray:
        """Return `depth_m` divided by the depth in the columns `x`."""
        if not self.inner:
            return np.ones_like(x)
        least = self.depth_m / (self.depth_m + self.length_m)
        focal_px, _, center = self.intrinsics[0].tolist()
        return np.asarray((least * (x - center) / (focal_px * self.inner)).clip(least, 1))

    def targets(self, x: np.ndarray, y: np.ndarray) -> Float[np.ndarray, "2 ..."]:
        """Return where pixels of image 1 are in image 2."""
        turn, nearness = self.intrinsics @ self.rotation @ np.linalg.inv(self.intrinsics), self.nearness(x)
        rows = np.column_stack([turn, self.intrinsics @ self.shift]).tolist()
        right, down, ahead = ((a * x + c + d * nearness) + b * y for a, b, c, d in rows)
        return np.asarray(np.stack([right, down]) / np.maximum(ahead, 0.1))
