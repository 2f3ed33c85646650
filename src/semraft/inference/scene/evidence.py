"""The input of the selector: how well each proposal fits the images, the geometry and the other proposals.

The evidence has one value for each cell of 4 x 4 pixels. Apart from a small gray image, it does not show what
the images look like, which helps a selector that was trained on synthetic scenes to work on real ones.
"""

from itertools import combinations
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.inference.scene.camera import ParallaxModel
from semraft.inference.scene.matching import (
    NEUTRAL_COST,
    ImagePair,
    Map,
    Positions,
    length,
    local_mean,
    sample,
)
from semraft.inference.scene.proposals import Candidates, Proposals
from semraft.ops.kernels.cpu import scene_numba
from semraft.ops.kernels.side_tasks import SideTask, map_side_by_side

CELL_PX = 4
PER_PROPOSAL = 9
"""The number of channels that describe one proposal."""
_SHARED = 13
"""The number of channels that describe the pair."""
COUNT = len(Candidates._fields)
CHANNELS = COUNT * PER_PROPOSAL + COUNT * (COUNT - 1) // 2 + _SHARED


class _Cells(NamedTuple):
    """The geometry at the first point of each cell."""

    corners: tuple[slice, slice]
    pixels: Positions
    camera: ParallaxModel
    road: Map


class _Rating(NamedTuple):
    """The evidence for one proposal. All but `point_cost` is per cell."""

    channels: list[Map]
    flow: Positions
    point_cost: Map
    cost: Map
    inside: Map
    target_cells: Positions
    best_arrivals: Map
    """The lowest cost with which each cell of image 2 is reached."""


def to_cells(values: np.ndarray) -> np.ndarray:
    """Average values on the half grid over each cell. An odd last row or column belongs to no cell."""
    height, width = values.shape[0] // 2, values.shape[1] // 2
    whole = values[: 2 * height, : 2 * width].astype(np.float32, copy=False)
    return np.asarray(cv2.resize(whole, (width, height), interpolation=cv2.INTER_AREA))


def collect_evidence(proposals: Proposals) -> tuple[Float32[np.ndarray, "C h w"], list[Map]]:
    """Return `CHANNELS` maps of about unit range, and the matching cost of each proposal on the half grid."""
    geometry = proposals.geometry
    height, width = proposals.objects.shape
    corners = np.s_[: height - 1 : 2, : width - 1 : 2]
    pixels = np.ascontiguousarray(proposals.pair.pixels[:, *corners])
    road = np.zeros_like(pixels[0]) if geometry.road is None else geometry.road[corners].clip(0)
    cells = _Cells(corners, pixels, geometry.camera.at(*corners), road)

    # Several proposals may be the same array, whose evidence is computed once.
    distinct = {id(dense): dense for dense in proposals.candidates}
    ratings = map_side_by_side(lambda dense: _rate_proposal(proposals, cells, dense), distinct.values())
    shared = SideTask(_describe_pair, proposals, cells)
    best_arrivals = np.min([one.best_arrivals for one in ratings], axis=0)
    for one in ratings:
        # A point is occluded if another point matches its target better, under any proposal.
        one.channels.append(
            5 * np.maximum(one.cost - sample(best_arrivals, one.target_cells), 0) * one.inside
        )
    found = dict(zip(distinct, ratings, strict=True))
    apart = {
        frozenset((first, second)): _log(length(found[first].flow - found[second].flow)) / 1.5
        for first, second in combinations(found, 2)
    }
    keys = [id(dense) for dense in proposals.candidates]
    channels = [channel for key in keys for channel in found[key].channels]
    same = np.zeros_like(road)
    channels += [apart.get(frozenset(two), same) for two in combinations(keys, 2)]
    return np.stack(channels + shared.result()), [found[key].point_cost for key in keys]


def _rate_proposal(proposals: Proposals, cells: _Cells, dense: Positions) -> _Rating:
    targets = np.ascontiguousarray(dense[:, *cells.corners])
    flow = targets - cells.pixels
    point_cost, cost, brightness, inside = _compare_images(proposals.pair, dense)
    counts = np.zeros_like(cost)
    best_arrivals = np.ones_like(cost)
    smooth = local_mean(cost, 3)
    scene_numba.count_arrivals(targets, smooth, CELL_PX, counts, best_arrivals)
    at = targets / CELL_PX - np.float32(0.5)
    parallax, px_per_unit = cells.camera.parallax(targets)
    has_lines = np.float32(proposals.geometry.motion is not None)
    off_line = length(cells.camera.targets(parallax) - targets) * has_lines
    above = (parallax - cells.road) * px_per_unit / 2
    channels = [
        4 * cost - 1.6,
        _log(brightness) / 1.5 - 1,
        inside,
        _log(sample(local_mean(counts, 3), at)) * inside,
        _log(3 * off_line),
        _log(4 * length(flow - np.stack([local_mean(axis, 3) for axis in flow]))),
        _log(length(flow)) / 2 - 1,
        np.copysign(np.log(np.abs(above) + np.sqrt(above * above + 1)), above) / 2,  # A faster arcsinh.
    ]
    return _Rating(channels, flow, point_cost, smooth, inside, at, best_arrivals)


def _describe_pair(proposals: Proposals, cells: _Cells) -> list[Map]:
    pair = proposals.pair
    geometry = proposals.geometry
    _, pixels, _, road = cells
    gray = to_cells(pair.sources[..., 3])
    masks = proposals.objects > 0, proposals.matched, proposals.has_object_motion, proposals.hulls
    ones = np.ones_like(gray)
    corner = np.array(pair.size[::-1], np.float32)[:, None, None]
    return [
        *(to_cells(mask) for mask in masks),
        _log(to_cells(pair.texture)) / 1.5 - 1,
        _log(np.abs(cv2.cornerMinEigenVal(gray, 3))) / 2,
        _log(gray) / 2 - 2,
        (road > 0) * ones,
        (road > 0) * ones * proposals.is_road_known,
        ones * (geometry.status == "driving"),
        ones * (geometry.status == "standing"),
        pixels[1] * np.float32(2 / pair.size[0]) - 1,
        _log(np.minimum(pixels, corner - pixels).min(axis=0)) / 2 - 2,
    ]


def _compare_images(pair: ImagePair, targets: Positions) -> tuple[Map, Map, Map, Map]:
    """Return each point's cost, and each cell's cost, gray-level difference and fraction inside image 2."""
    sums = np.zeros((len(pair.texture) // 2, pair.texture.shape[1] // 2, 5), np.float32)
    point_cost = pair.cost(targets, cells=sums)
    brightness, slope_x, slope_y, gray, inside = cv2.split(sums / 4)
    cost = np.minimum((brightness + slope_x + slope_y) / 3, 1)
    return point_cost, cost + (1 - inside) * (NEUTRAL_COST - cost), gray * inside, inside


def _log(values: Map) -> Map:
    """Compress values of at least 0. `np.log1p` takes three times as long."""
    return np.asarray(np.log(values + 1))
