"""The vertical spacing of a lidar's beams, measured in the image of a scan.

Many lidars have their beams close together at the horizon and far apart below it, so the spacing depends on
the row. It is measured on upright surfaces, where it does not depend on where the lidar is mounted.
"""

import numpy as np

GAP_RAD = 0.007
"""The angle between two beams of a lidar with 64 beams. Depths are always compared within this angle."""
MAX_GAP_RAD = 0.1
"""Points that are farther apart do not belong to neighboring beams."""
MIN_WIDE_GAP_RAD = 1.5 * GAP_RAD
"""A smaller gap is close enough to `GAP_RAD` to need no further care."""
BAND_RAD = 0.05
"""The height of the bands of the image in which the spacing is measured."""
SEARCHED_POINTS = 24
"""The number of points below a point among which the next beam on its surface is sought."""
MAX_RUN = 2.0
"""A surface is upright if its depth changes by less than this multiple of its height, as a windshield's."""


def is_behind(depth_m: np.ndarray, surface_m: np.ndarray) -> np.ndarray:
    """Return whether points are too far behind a surface to be a part of it."""
    return np.asarray(depth_m > 1.08 * surface_m + 0.5)


def wide_gaps(points: np.ndarray, stated_rad: float | None = None) -> np.ndarray:
    """Return the angle from each point (N, 3) to the next beam on its surface.

    It is 0 for a point on the ground, and where the beams are as dense as `GAP_RAD` assumes.

    Args:
        points: The points in front of the camera, in its coordinates.
        stated_rad: The angle between the beams, if it is known.
    """
    if stated_rad is not None and stated_rad < MIN_WIDE_GAP_RAD:
        return np.zeros(len(points))
    gaps = _gaps_on_surfaces(points)
    # The camera sees other beams in one band on a near surface than on a far one.
    bands = np.floor(points[:, 1] / points[:, 2] / BAND_RAD) + 1j * np.floor(np.log2(points[:, 2]))
    for band in np.unique(bands[gaps > 0]):
        in_band = (bands == band) & (gaps > 0)
        usual = stated_rad or np.median(gaps[in_band])
        # A much larger gap is a hole in the surface, such as the space below a bridge.
        gaps[in_band] = np.minimum(gaps[in_band], 2 * usual) if usual >= MIN_WIDE_GAP_RAD else 0
    return gaps


def _gaps_on_surfaces(points: np.ndarray) -> np.ndarray:
    """Return the angle from each point to the nearest one above or below it on an upright surface, or 0."""
    columns = np.floor(points[:, 0] / points[:, 2] / GAP_RAD)
    rows = points[:, 1] / points[:, 2]
    order = np.lexsort((rows, columns))
    gaps = np.full(len(points), np.inf)
    for step in range(1, SEARCHED_POINTS + 1):
        upper, lower = order[:-step], order[step:]
        angles = rows[lower] - rows[upper]
        _, drop_m, run_m = (points[lower] - points[upper]).T
        is_next_beam = (columns[upper] == columns[lower]) & (angles > GAP_RAD / 4) & (angles < MAX_GAP_RAD)
        is_upright = (np.abs(run_m) < MAX_RUN * drop_m) & ~is_behind(points[upper, 2], points[lower, 2])
        candidate_gaps = np.where(is_next_beam & is_upright, angles, np.inf)
        for ends in (upper, lower):
            gaps[ends] = np.minimum(gaps[ends], candidate_gaps)
    return np.where(np.isfinite(gaps), gaps, 0)
