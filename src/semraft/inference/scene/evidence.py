"""The input of the selector: how well each proposal fits the images, the geometry and the other proposals.

The evidence has one value for each cell of 4 x 4 pixels. Apart from a small gray image, it does not show what
the images look like, which helps a selector that was trained on synthetic scenes to work on real ones.
"""

from itertools import combinations

import cv2
import numpy as np
from jaxtyping import Float32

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

CELL_PX = 4
PER_PROPOSAL = 9
"""The number of channels that describe one proposal."""
_SHARED = 13
"""The number of channels that describe the pair."""
COUNT = len(Candidates._fields)
CHANNELS = COUNT * PER_PROPOSAL + COUNT * (COUNT - 1) // 2 + _SHARED


def to_cells(values: np.ndarray) -> np.ndarray:
    """Average values on the half grid over each cell. An odd last row or column belongs to no cell."""
    height, width = values.shape[0] // 2, values.shape[1] // 2
    whole = values[: 2 * height, : 2 * width].astype(np.float32, copy=False)
    return np.asarray(cv2.resize(whole, (width, height), interpolation=cv2.INTER_AREA))


def collect_evidence(proposals: Proposals) -> tuple[Float32[np.ndarray, "C h w"], list[Map]]:
    """Return `CHANNELS` maps of about unit range, and the matching cost of each proposal on the half grid."""
    pair = proposals.pair
    geometry = proposals.geometry
    gray = to_cells(pair.sources[..., 3])
    corners = np.s_[: 2 * gray.shape[0] : 2, : 2 * gray.shape[1] : 2]
    pixels = np.ascontiguousarray(pair.pixels[:, *corners])
    camera = geometry.camera.at(*corners)
    road = np.zeros_like(gray) if geometry.road is None else geometry.road[corners].clip(0)

    # Several proposals may be the same array, whose evidence is computed once.
    distinct = {id(dense): dense for dense in proposals.candidates}
    best_arrivals = np.ones_like(gray)
    found = {}
    flows = {}
    costs = {}
    for key, dense in distinct.items():
        targets = np.ascontiguousarray(dense[:, *corners])
        flow = targets - pixels
        costs[key], cost, brightness, inside = _compare_images(pair, dense)
        counts = np.zeros_like(gray)
        smooth = local_mean(cost, 3)
        scene_numba.count_arrivals(targets, smooth, CELL_PX, counts, best_arrivals)
        at = targets / CELL_PX - np.float32(0.5)
        parallax, px_per_unit = camera.parallax(targets)
        off_line = length(camera.targets(parallax) - targets) * np.float32(geometry.motion is not None)
        above = (parallax - road) * px_per_unit / 2
        own = [
            4 * cost - 1.6,
            _log(brightness) / 1.5 - 1,
            inside,
            _log(sample(local_mean(counts, 3), at)) * inside,
            _log(3 * off_line),
            _log(4 * length(flow - np.stack([local_mean(axis, 3) for axis in flow]))),
            _log(length(flow)) / 2 - 1,
            np.copysign(np.log(np.abs(above) + np.sqrt(above * above + 1)), above) / 2,  # A faster arcsinh.
        ]
        flows[key] = flow
        found[key] = (own, at, smooth, inside)
    for own, at, smooth, inside in found.values():
        # A point is occluded if another point matches its target better, under any proposal.
        own.append(5 * np.maximum(smooth - sample(best_arrivals, at), 0) * inside)
    keys = [id(dense) for dense in proposals.candidates]
    apart = {
        frozenset(two): _log(length(flows[two[0]] - flows[two[1]])) / 1.5 for two in combinations(flows, 2)
    }
    channels = [channel for key in keys for channel in found[key][0]]
    same = np.zeros_like(gray)
    channels += [apart.get(frozenset(two), same) for two in combinations(keys, 2)]
    masks = proposals.objects > 0, proposals.matched, proposals.has_object_motion, proposals.hulls
    ones = np.ones_like(gray)
    corner = np.array(pair.size[::-1], np.float32)[:, None, None]
    channels += [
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
    return np.stack(channels), [costs[key] for key in keys]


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
