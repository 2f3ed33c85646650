"""The part of image 1 around a car, and the matches of its corners."""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float, Float32

from semraft.inference.estimator.scene.cars.outline import Label
from semraft.inference.estimator.scene.cars.view import Pixels
from semraft.inference.estimator.scene.correspondence.corners import strongest_in_cells
from semraft.inference.estimator.scene.correspondence.matching import (
    Gray,
    ImagePair,
    Positions,
    local_mean,
    sample,
)
from semraft.inference.estimator.scene.correspondence.patch_tracking import sample_patch, track_corners
from semraft.sample.geometry.bars import Box

MAX_PIXELS = 50_000
"""A larger patch is reduced."""
GRID_POINTS = 900
"""The number of points at which the shape's flow is computed."""
CORNERS = 200
EDGE_WEIGHT = 0.05
"""A car has few true corners, so this fraction of an edge's strength counts too."""
GOOD_ERROR = 7.0
"""The mean difference of two windows up to which a match has its full weight."""
MATCH_WEIGHT = 2.25
MATCH_PX, MATCH_FRAC = 0.35, 0.004
"""The error of a match: a constant in pixels of the patch, and a fraction of its flow."""
FLOW_POINTS = 40
FLOW_WEIGHT, LEAVING_WEIGHT = 0.9, 0.3
"""The weight of a sample of the dense flow, and its weight if that flow leaves the image."""
FLOW_PX, FLOW_FRAC = 1.0, 0.03
_MARGIN = 5
_BORDER_PX = 5


class PointMatches(NamedTuple):
    """Points of a car with their measured targets."""

    pixels: Pixels
    targets: Pixels
    std_px: Float[np.ndarray, " _"]
    weights: Float[np.ndarray, " _"]


class Patch(NamedTuple):
    """A box of the half grid, sampled finely for matching and coarsely for the shape's flow."""

    pair: ImagePair
    label: Label
    box: Box
    pixels: Positions
    grid: Positions
    texture: Gray
    corners: Float32[np.ndarray, "_ 2"]
    """The x and y of the corners in `texture`."""


def cut_patch(pair: ImagePair, label: Label) -> Patch:
    """Sample the surroundings of a label, and find corners that cover it evenly."""
    rows, columns = (
        slice(max(part.start - _MARGIN, 0), min(part.stop + _MARGIN, side))
        for part, side in zip(label.box, label.mask.shape, strict=True)
    )
    box = rows, columns
    pixels = _spread_points(box, MAX_PIXELS)
    gray = sample(pair.grays[0], pixels)
    mask = cv2.erode(cv2.resize(label.core[box].view(np.uint8), gray.shape[::-1]), np.ones((5, 5), np.uint8))
    x, y = (cv2.Sobel(gray, cv2.CV_32F, axis, 1 - axis, scale=1 / 8) for axis in (1, 0))
    xx, xy, yy = (local_mean(product, 5) for product in (x * x, x * y, y * y))
    strength = ((xx * yy - xy * xy) / (xx + yy + 1e-3) + EDGE_WEIGHT * (xx + yy)) * mask
    corners, best = strongest_in_cells(strength, max(4, round((cv2.countNonZero(mask) / CORNERS) ** 0.5)))
    grid = _spread_points(box, GRID_POINTS)
    texture = sample_patch(pair.grays[0], cv2.merge(list(pixels)))
    return Patch(pair, label, box, pixels, grid, texture, corners[best > 0])


def match_corners(patch: Patch, flow: Positions) -> PointMatches:
    """Track the corners after undoing a flow, which covers the patch at any resolution."""
    moved = patch.pixels + resize_planes(flow, patch.texture.shape)
    second = sample_patch(patch.pair.grays[1], cv2.merge(list(moved)))
    starts = patch.corners
    ends, keep, errors = track_corners(patch.texture, second, starts)
    pixels = np.vstack([sample(axis, starts.T[:, None]) for axis in patch.pixels])
    targets = np.vstack([sample(axis, ends.T[:, None]) for axis in moved])
    keep &= patch.pair.contains(targets - _BORDER_PX) & patch.pair.contains(targets + _BORDER_PX)
    step_px = patch.pixels[0, 0, 1] - patch.pixels[0, 0, 0]
    std_px = MATCH_PX * step_px + MATCH_FRAC * np.hypot(*(targets - pixels))
    weights = MATCH_WEIGHT * (GOOD_ERROR / np.maximum(errors[keep], GOOD_ERROR)) ** 2
    return PointMatches(pixels[:, keep], targets[:, keep], std_px[keep], weights)


def sample_flow(patch: Patch, flow: Positions) -> PointMatches:
    """Return weak matches from the dense flow of the patch's box, which also covers the blank parts."""
    inside = np.flatnonzero(patch.label.core[patch.box])
    golden = np.arange(1, FLOW_POINTS + 1) * 0.618034 % 1  # Equal steps could all fall into one column.
    y, x = np.divmod(inside[(golden * len(inside)).astype(int)], flow.shape[2])
    pixels = patch.pair.pixels[:, *patch.box][:, y, x]
    targets = pixels + flow[:, y, x]
    weights = np.where(patch.pair.contains(targets), FLOW_WEIGHT, LEAVING_WEIGHT)
    return PointMatches(pixels, targets, FLOW_PX + FLOW_FRAC * np.hypot(*flow[:, y, x]), weights)


def resize_planes(
    planes: Float32[np.ndarray, "C _ _"], size: tuple[int, ...]
) -> Float32[np.ndarray, "C _ _"]:
    """Interpolate values from one sampling of a patch to another."""
    return np.stack([cv2.resize(plane, size[::-1]) for plane in planes])


def _spread_points(box: Box, max_count: int) -> Positions:
    """Divide a box of the half grid into equal cells of at least a pixel, and return their centers."""
    sides_px = [2 * (part.stop - part.start) for part in box]
    step_px = max(1, (sides_px[0] * sides_px[1] / max_count) ** 0.5)
    y, x = (
        np.linspace(2 * part.start - 1, 2 * part.stop - 1, 2 * max(round(side_px / step_px), 2) + 1)[1::2]
        for part, side_px in zip(box, sides_px, strict=True)
    )
    return np.array(np.broadcast_arrays(x, y[:, None]), np.float32, order="C")
