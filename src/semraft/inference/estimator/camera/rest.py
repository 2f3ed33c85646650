"""The measurements of a scenery that rests. Many things rest in the image of a driving camera too."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.corners import GrayPair, Points, Values
from semraft.inference.estimator.scene.ego_motion.robust import RobustLoss, fit_robustly
from semraft.inference.estimator.scene.ego_motion.stationary import CLEAR_CORNER, count_stationary_regions
from semraft.sample.geometry.matrix import Matrix

CELL_COLUMNS, CELL_ROWS = 15, 8
"""A group of tracks is measured by the cells of this grid that it occupies, and not by its density."""
MIN_FIRM_FRAC = 0.5
FIRM_LIMITS = {False: (0.04, 8), True: (0.055, 5)}
"""The largest change around a firm corner, and the fewest cells with one, by whether a stop is expected."""
PATCH_PX = 21
MIN_UPRIGHT_FRAC = 0.15
MIN_UPRIGHT_GRADIENT = 1.0
"""This fraction of the cells has firm corners on large upright outlines, unlike the horizon and drops."""
AHEAD_FRAC = 0.15
"""Within this fraction of the width around the middle, such an outline may be a truck that keeps pace."""
MAX_CREEPING_FRAC = 0.5
"""The highest `StationaryRegions.lowest_frac` of a vehicle that creeps."""
MAX_DISTANT_REGIONS = 11
"""The distant lights of a drive are motionless in at most this many of the middle third's 20 regions."""
MIN_CLEAR_FRAC = 0.25
"""The fraction of the corners that must be clear in a motionless scenery."""


def fit_rotation(pair: GrayPair) -> tuple[Matrix, Values]:
    """Fit a camera that only rotates, and return each track's distance from that motion in pixels."""
    focal_px = pair.intrinsics[0, 0]
    first, second = pair.tracks.rays(pair.intrinsics)
    x, y = first[:, :2].T
    slopes = focal_px * np.stack([np.c_[-x * y, 1 + x * x, -y], np.c_[-1 - y * y, x * y, x]], axis=1)
    flow = focal_px * (second - first)[:, :2]
    scales_px = (4, 2, 1, 0.5, 0.2, 0.1, 0.1)
    angles, squares = fit_robustly(slopes, flow, np.zeros(3), scales_px, RobustLoss.GEMAN_MCCLURE)
    return cv2.Rodrigues(angles)[0], np.sqrt(squares)


def has_motionless_scenery(pair: GrayPair) -> bool:
    """Return whether clear corners are motionless all over the image, or all across it below a blank sky.

    One pair proves no stop. The faint corners of a reflection do not count.
    """
    regions = count_stationary_regions(pair.tracks, pair.ignored.shape)
    if regions.lowest_frac <= MAX_CREEPING_FRAC and regions.stationary[1] <= MAX_DISTANT_REGIONS:
        return False
    columns, rows = pair.tracks.starts.astype(int).T
    response = np.quantile(cv2.cornerMinEigenVal(pair.grays[0], 5)[rows, columns], 1 - MIN_CLEAR_FRAC)
    missing_gain = pair.levels.gain / pair.levels.without_amplified_artifacts().gain
    return bool(response * missing_gain**2 > CLEAR_CORNER)


def measure_span(points: Points, size: tuple[int, ...]) -> tuple[int, float]:
    """Return the number of cells that points occupy, and the fraction of the width that most of them span."""
    cells = np.unique((points // (size[1] / CELL_COLUMNS, size[0] / CELL_ROWS)) @ (1, 1j)).real
    return len(cells), float(np.ptp(np.quantile(cells, (0.1, 0.9)))) / CELL_COLUMNS if len(cells) else 0.0


def is_solid(pair: GrayPair, points: Points, rotation: Matrix, is_expected: bool) -> bool:
    """Tell a resting scenery from raindrops, which are small, and around which the picture changes."""
    columns, rows = points.astype(int).T
    max_change, min_cells = FIRM_LIMITS[is_expected]
    is_firm = _measure_changes(pair, rotation)[rows, columns] < max_change
    small = cv2.medianBlur(cv2.pyrDown(pair.grays[0])[::2, ::2].copy(), 5)
    # The two sides of a cluster of drops cancel in the mean.
    slopes = cv2.blur(cv2.Sobel(small, cv2.CV_32F, 1, 0, scale=1 / 8), (5, 5))[rows // 4, columns // 4]
    is_aside = np.abs(columns / pair.ignored.shape[1] - 0.5) > AHEAD_FRAC
    is_upright = is_firm & is_aside & (np.abs(slopes) > MIN_UPRIGHT_GRADIENT)
    is_low = rows >= np.median(rows)  # The road behind the drops changes, whereas the sky does not.

    def count_cells(selected: np.ndarray) -> int:
        return measure_span(points[selected], pair.ignored.shape)[0]

    cells, _ = measure_span(points, pair.ignored.shape)
    return (
        count_cells(is_firm) >= max(min_cells, MIN_FIRM_FRAC * cells)
        and count_cells(is_firm & is_low) >= MIN_FIRM_FRAC * count_cells(is_low)
        and count_cells(is_upright) >= MIN_UPRIGHT_FRAC * cells
    )


def _measure_changes(pair: GrayPair, rotation: Matrix) -> np.ndarray:
    """Return how much of each patch neither a rotation nor an exposure explains, relative to its contrast."""
    back = pair.intrinsics @ rotation.T @ np.linalg.inv(pair.intrinsics)
    first, second = (cv2.GaussianBlur(gray.astype(np.float32) - 128, (0, 0), 2) for gray in pair.grays)
    second = cv2.warpPerspective(second, back, first.shape[::-1], borderMode=cv2.BORDER_REPLICATE)
    mean1, mean2, square1, square2, product = (
        cv2.blur(image, (PATCH_PX, PATCH_PX))
        for image in (first, second, first**2, second**2, first * second)
    )
    variances = np.maximum((square1 - mean1**2) * (square2 - mean2**2), 1e-6)
    return np.asarray(np.sqrt(np.maximum(1 - (product - mean1 * mean2) ** 2 / variances, 0)))
