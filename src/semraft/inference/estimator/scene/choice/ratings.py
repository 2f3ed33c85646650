"""How well one proposal fits the images and the geometry, in each cell of 4 x 4 pixels."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.matching import (
    EVERYWHERE,
    NEUTRAL_COST,
    ImagePair,
    Map,
    Positions,
    length,
    local_mean,
    sample,
)
from semraft.inference.estimator.scene.ego_motion.camera import ParallaxModel
from semraft.inference.estimator.scene.ego_motion.two_view import TwoView
from semraft.inference.estimator.scene.kernels import scene_numba
from semraft.sample.geometry.bars import Box

CELL_PX = 4


class Cells(NamedTuple):
    """The geometry at the first point of each cell."""

    corners: tuple[slice, slice]
    pixels: Positions
    camera: ParallaxModel
    road: Map
    has_lines: bool


class Match(NamedTuple):
    """Each point's cost, and each cell's cost, gray-level difference and fraction inside image 2."""

    point_cost: Map
    cost: Map
    brightness: Map
    inside: Map


class Rating(NamedTuple):
    """The evidence for one proposal, per cell."""

    targets: Positions
    channels: list[Map]
    flow: Positions
    match: Match
    cost: Map
    target_cells: Positions
    best_arrivals: Map
    """The lowest cost with which each cell of image 2 is reached."""


def to_cells(values: np.ndarray) -> np.ndarray:
    """Average values on the half grid over each cell. An odd last row or column belongs to no cell."""
    height, width = values.shape[0] // 2, values.shape[1] // 2
    whole = values[: 2 * height, : 2 * width].astype(np.float32, copy=False)
    return np.asarray(cv2.resize(whole, (width, height), interpolation=cv2.INTER_AREA))


def find_cells(pair: ImagePair, geometry: TwoView) -> Cells:
    """Evaluate the geometry on the cells."""
    height, width = pair.texture.shape
    corners = np.s_[: height - 1 : 2, : width - 1 : 2]
    pixels = np.ascontiguousarray(pair.pixels[:, *corners])
    road = np.zeros_like(pixels[0]) if geometry.road is None else geometry.road[corners].clip(0)
    return Cells(corners, pixels, geometry.camera.at(*corners), road, geometry.motion is not None)


def rate_proposal(pair: ImagePair, cells: Cells, dense: Positions) -> Rating:
    """Compare the targets of one proposal with the images and the geometry."""
    targets = np.ascontiguousarray(dense[:, *cells.corners])
    flow = targets - cells.pixels
    _, cost, brightness, inside = match = compare_images(pair, dense)
    counts = np.zeros_like(cost)
    best_arrivals = np.ones_like(cost)
    smooth = local_mean(cost, 3)
    scene_numba.count_arrivals(targets, smooth, CELL_PX, counts, best_arrivals)
    at = targets / CELL_PX - np.float32(0.5)
    parallax, px_per_unit = cells.camera.parallax(targets)
    off_line = length(cells.camera.targets(parallax) - targets) * np.float32(cells.has_lines)
    above = (parallax - cells.road) * px_per_unit / 2
    channels = [
        4 * cost - 1.6,
        compress(brightness) / 1.5 - 1,
        inside,
        compress(sample(local_mean(counts, 3), at)) * inside,
        compress(3 * off_line),
        compress(4 * length(flow - np.stack([local_mean(axis, 3) for axis in flow]))),
        compress(length(flow)) / 2 - 1,
        np.copysign(np.log(np.abs(above) + np.sqrt(above * above + 1)), above) / 2,  # A faster arcsinh.
    ]
    return Rating(dense, channels, flow, match, smooth, at, best_arrivals)


def compare_images(pair: ImagePair, targets: Positions, box: Box = EVERYWHERE) -> Match:
    """Match the points in a box of the half grid with their targets."""
    sums = np.zeros((targets.shape[1] // 2, targets.shape[2] // 2, 5), np.float32)
    point_cost = pair.cost(targets, box, sums)
    brightness, slope_x, slope_y, gray, inside = cv2.split(sums / 4)
    cost = np.minimum((brightness + slope_x + slope_y) / 3, 1)
    return Match(point_cost, cost + (1 - inside) * (NEUTRAL_COST - cost), gray * inside, inside)


def compress(values: Map) -> Map:
    """Compress values of at least 0. `np.log1p` takes three times as long."""
    return np.asarray(np.log(values + 1))
