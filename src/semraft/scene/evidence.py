"""The input of the selector: how well each proposal fits the images, the geometry and the other proposals.

The evidence has one value for each cell of 4 x 4 pixels. It does not show what the images look like, which is
why a selector that was trained on synthetic scenes works on real ones.
"""

from itertools import combinations

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.kernels.cpu import scene_numba
from semraft.scene.matching import (
    NEUTRAL_COST,
    Map,
    Positions,
    feature_distance,
    length,
    local_mean,
    sample,
)
from semraft.scene.proposals import Candidates, Proposals

CELL_PX = 4
PER_PROPOSAL, _SHARED = 9, 13
COUNT = len(Candidates._fields)
CHANNELS = COUNT * PER_PROPOSAL + COUNT * (COUNT - 1) // 2 + _SHARED


def to_cells(values: np.ndarray) -> np.ndarray:
    """Average values on the half grid over each cell. An odd last row or column belongs to no cell."""
    height, width = values.shape[0] // 2, values.shape[1] // 2
    whole = values[: 2 * height, : 2 * width].astype(np.float32, copy=False)
    return np.asarray(cv2.resize(whole, (width, height), interpolation=cv2.INTER_AREA))


def collect_evidence(proposals: Proposals) -> Float32[np.ndarray, "C h w"]:
    """Return the `CHANNELS` maps of evidence, each scaled to about unit range."""
    pair, geometry = proposals.pair, proposals.geometry
    gray = to_cells(pair.sources[..., 3])
    corners = np.s_[: 2 * gray.shape[0] : 2, : 2 * gray.shape[1] : 2]
    pixels, camera = np.ascontiguousarray(pair.pixels[:, *corners]), geometry.camera.at(*corners)
    road = np.zeros_like(gray) if geometry.road is None else geometry.road[corners].clip(0)

    channels: list[np.ndarray] = []
    flows: list[Positions] = []
    for index, dense in enumerate(proposals.candidates):
        first = next(number for number, other in enumerate(proposals.candidates) if other is dense)
        if first < index:
            channels += channels[first * PER_PROPOSAL : (first + 1) * PER_PROPOSAL]
            flows.append(flows[first])
            continue
        targets = np.ascontiguousarray(dense[:, *corners])
        flow = targets - pixels
        parallax, px_per_unit = camera.parallax(targets)
        off_line = length(camera.targets(parallax) - targets) * np.float32(geometry.motion is not None)
        roughness = length(flow - np.stack([local_mean(axis, 3) for axis in flow]))
        flows.append(flow)
        channels += [
            *_photometric_evidence(proposals, dense, targets),
            np.log1p(3 * off_line),
            np.log1p(4 * roughness),
            np.log1p(length(flow)) / 2 - 1,
            np.arcsinh((parallax - road) * px_per_unit / 2) / 2,
        ]
    channels += [np.log1p(length(one - other)) / 1.5 for one, other in combinations(flows, 2)]
    masks = proposals.objects > 0, proposals.matched, proposals.has_object_motion, proposals.hulls
    ones = np.ones_like(gray)
    channels += [
        *(to_cells(mask) for mask in masks),
        np.log1p(to_cells(pair.texture)) / 1.5 - 1,
        np.log1p(cv2.cornerMinEigenVal(gray, 3)) / 2,
        np.log1p(gray) / 2 - 2,
        (road > 0) * ones,
        (road > 0) * ones * proposals.is_road_known,
        ones * (geometry.status == "driving"),
        ones * (geometry.status == "standing"),
        pixels[1] * np.float32(2 / pair.size[0]) - 1,
        np.log1p(np.minimum(pixels, np.float32(pair.size[::-1])[:, None, None] - pixels).min(axis=0)) / 2 - 2,
    ]
    return np.stack(channels)


def _photometric_evidence(proposals: Proposals, dense: Positions, targets: Positions) -> list[Map]:
    """Compare the images along one proposal, which is given on the half grid and on the cells."""
    pair = proposals.pair
    there, inside = sample(pair.features[1], dense), to_cells(pair.contains(dense))
    cost = to_cells(feature_distance(pair.sources, there))
    cost += (1 - inside) * (NEUTRAL_COST - cost)
    brightness = to_cells(np.abs(there[..., 3] - pair.sources[..., 3])) * inside
    # Points that share their target with better matches are occluded.
    counts, lowest, smooth = np.zeros_like(cost), np.ones_like(cost), local_mean(cost, 3)
    scene_numba.count_arrivals(targets, smooth, CELL_PX, counts, lowest)
    at = targets / CELL_PX - np.float32(0.5)
    crowding, rival = sample(local_mean(counts, 3), at), sample(lowest, at)
    return [
        4 * cost - 1.6,
        np.log1p(brightness) / 1.5 - 1,
        inside,
        np.log1p(crowding) * inside,
        5 * (smooth - rival).clip(0) * inside,
    ]
