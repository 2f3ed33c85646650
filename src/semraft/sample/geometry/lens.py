"""The camera that is assumed if the user states none."""

import numpy as np

from semraft.sample.geometry.matrix import Matrix

FIELD_OF_VIEW_DEG = 80.0
CAMERA_HEIGHT_M = 1.3
"""The height of a camera behind the windshield of a car."""
HEIGHT_RANGE_M = (0.02, 20.0)
"""A stated height outside this range is probably not in meters."""


def centered_intrinsics(size: tuple[int, ...], field_of_view_deg: float = FIELD_OF_VIEW_DEG) -> Matrix:
    """Return the camera matrix for images of a height and width with this horizontal field of view."""
    height, width = size[:2]
    focal_px = width / 2 / np.tan(np.radians(field_of_view_deg) / 2)
    return np.array([[focal_px, 0, (width - 1) / 2], [0, focal_px, (height - 1) / 2], [0, 0, 1]])
