"""Affinities between neighbors on the half grid, and edge-aware interpolation based on them."""

from typing import Any, NamedTuple

import cv2
import numpy as np
from jaxtyping import Float32, Integer, UInt8

from semraft.inference.estimator.scene.correspondence.matching import Map, Positions, Region, length
from semraft.inference.estimator.scene.kernels import scene_numba

REACH_PX = 40.0
"""The distance at which the influence of a pixel has fallen to 1/e in a region of one color."""
EDGE_LEVELS = 20.0
"""The color difference that weakens an affinity to 1/e."""
OUTLINE_AFFINITY = 3e-4
"""The factor for neighbors across an object's outline. It is above 0, so that every pixel can be filled."""
_NEIGHBORS: tuple[tuple[Any, Any], ...] = (np.s_[:, 1:], np.s_[:, :-1]), (np.s_[1:], np.s_[:-1])


class Affinities(NamedTuple):
    """Weights from 0 to 1 for whether a point and its right or lower neighbor lie on the same surface."""

    rows: Map
    columns: Map


def find_affinities(colors: UInt8[np.ndarray, "h w 3"], step_px: int = 2) -> Affinities:
    """Compute the affinities of neighbors that are `step_px` apart, from their colors."""
    affinities = []
    decay = np.full((1, 3), 1 / (3 * EDGE_LEVELS), np.float32)
    for pixels, neighbors in _NEIGHBORS:
        difference = cv2.absdiff(colors[pixels], colors[neighbors]).astype(np.float32)
        affinities.append(np.exp(-step_px / REACH_PX - cv2.transform(difference, decay)))
    return Affinities(*affinities)


def cut_outlines(affinities: Affinities, objects: Integer[np.ndarray, "h w"]) -> None:
    """Weaken the affinities across the outlines of objects, in place."""
    for affinity, (pixels, neighbors) in zip(affinities, _NEIGHBORS, strict=True):
        affinity[objects[pixels] != objects[neighbors]] *= OUTLINE_AFFINITY


def tie_objects(affinities: Affinities, objects: Integer[np.ndarray, "h w"], least: float) -> Affinities:
    """Raise the affinities within each object to at least `least`."""
    if not objects.any():
        return affinities
    inside = (
        (objects[pixels] == objects[neighbors]) & (objects[pixels] > 0) for pixels, neighbors in _NEIGHBORS
    )
    return Affinities(
        *map(np.maximum, affinities, (np.float32(least) * tied for tied in inside), strict=True)
    )


def add_local_offset(
    model: Positions, pixels: Positions, matches: Positions, trusted: Region, affinities: Affinities
) -> Positions:
    """Add to a motion model the local mean offset of the trusted matches that lie within 2 px + 5 % of it."""
    offsets = matches - model
    kept = trusted & (length(offsets) < 2 + 0.05 * length(model - pixels))
    return np.where(kept, matches, model + spread(offsets, kept, affinities))


def spread(
    values: Float32[np.ndarray, "C h w"], weights: Region | Map, affinities: Affinities
) -> Float32[np.ndarray, "C h w"]:
    """Return the edge-aware weighted mean of the values. It fades to 0 far from any weight."""
    sums = np.dstack([*(values * weights), weights]).astype(np.float64)
    scene_numba.spread_along_links(sums, *affinities, (0,) * sums.shape[2])
    return np.ascontiguousarray((sums[..., :-1] / (sums[..., -1:] + 0.02)).transpose(2, 0, 1), np.float32)
