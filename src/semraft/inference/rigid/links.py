"""Affinities between neighboring pixels, called links, and edge-aware interpolation based on them.

Dense steps run on every second row and column, which is called the half grid. A link is a weight from 0 to 1
that estimates whether two neighbors on that grid belong to the same surface.
"""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Int16, Integer, Shaped, UInt8

from semraft.inference.rigid.matching import Map, Positions, Region, feature_distance, length
from semraft.kernels.cpu import scene_numba

HALF = np.s_[::2, ::2]
"""The index of the half grid, which is every second row and column of an image."""

REACH_PX = 40.0
"""The distance at which the influence of a pixel has fallen to 1/e in a region of one color."""
EDGE_LEVELS = 40.0
"""The color difference that weakens a link to 1/e."""
OUTLINE_LINK = 3e-4
"""The factor for links that cross an object's outline. It is above 0, so that every pixel can be filled."""
_RIDGE = 1.25
"""Regularizer of the slope of planes that are fitted to few pixels, in squared steps of the half grid."""


class Links(NamedTuple):
    """The affinity of each pixel of the half grid to its right neighbor and to its lower neighbor."""

    rows: Map
    columns: Map


def find_links(image: UInt8[np.ndarray, "h w 3"], objects: Integer[np.ndarray, "h w"] | None = None) -> Links:
    """Compute the affinities of neighbors from their colors, and weaken them across object outlines."""
    colors = cv2.GaussianBlur(image, (0, 0), 1.0)[HALF].astype(np.float32) / 255
    links = []
    for one, other in ((np.s_[:, 1:], np.s_[:, :-1]), (np.s_[1:], np.s_[:-1])):
        link = np.exp(-2 / REACH_PX - feature_distance(colors[one], colors[other]) * (255 / EDGE_LEVELS))
        if objects is not None:
            link[objects[HALF][one] != objects[HALF][other]] *= OUTLINE_LINK
        links.append(link)
    return Links(*links)


def to_full_grid(values: Shaped[np.ndarray, "h w"], size: tuple[int, ...]) -> Shaped[np.ndarray, "_ _"]:
    """Upsample values from the half grid to full resolution by repeating each one 2 x 2 times."""
    return values.repeat(2, 0).repeat(2, 1)[: size[0], : size[1]]


def _interpolate_to_full_grid(values: Map, size: tuple[int, ...]) -> Map:
    scaling = np.array([[2.0, 0, 0], [0, 2, 0]])
    return np.asarray(cv2.warpAffine(values, scaling, size[::-1], borderMode=cv2.BORDER_REPLICATE))


def fit_local_planes(values: Map, known: Region, px_per_unit: Map, links: Links) -> Map:
    """Interpolate known values by fitting a robust, edge-aware local plane at each pixel.

    Args:
        values: The values on the full grid.
        known: The mask of the values that may be used.
        px_per_unit: The flow that one unit of the value causes. A residual of 1 px halves a value's weight.
        links: The links of the image.
    """
    half, usable, scale = (np.ascontiguousarray(array[HALF]) for array in (values, known, px_per_unit))
    weights = usable.astype(np.float32)
    moments, fit = np.empty((*half.shape, 9)), np.empty_like(half)
    for _ in range(3):
        scene_numba.weighted_moments(half, weights, moments)
        scene_numba.spread_along_links(moments, *links)
        scene_numba.planes_of_moments(moments, _RIDGE, fit)
        weights = usable / (1 + ((fit - half) * scale) ** 2)
    return _interpolate_to_full_grid(fit, values.shape)


def correct_model(
    model: Positions, ends: Positions, trusted: Region, tolerance: Map, links: Links
) -> Positions:
    """Combine a motion model with the trusted flow that is within `tolerance` pixels of the model.

    Such flow is kept. All other pixels get the model plus the mean offset of the kept pixels that they are
    linked to.
    """
    offsets = ends - model
    kept = trusted & (length(offsets) < tolerance)
    sums = np.dstack([*(offsets[:, ::2, ::2] * kept[HALF]), kept[HALF]]).astype(np.float64)
    scene_numba.spread_along_links(sums, *links)
    # The constant lets the offset fade where the kept pixels are far away.
    means = ((sums[..., axis] / (sums[..., 2] + 0.01)).astype(np.float32) for axis in (0, 1))
    return np.where(kept, ends, model + np.stack([to_full_grid(mean, kept.shape) for mean in means]))


def smooth_costs(
    costs: UInt8[np.ndarray, "h w L"], links: Links, step: float, cut_jump: float, linked_jump: float
) -> Int16[np.ndarray, "h w L"]:
    """Aggregate the costs of L levels on the half grid by semi-global matching.

    Args:
        costs: The cost of each level at each pixel.
        links: The links of the image.
        step: The penalty for neighbors that differ by one level.
        cut_jump: The penalty for a larger difference between neighbors that are not linked.
        linked_jump: The penalty for a larger difference between neighbors that are fully linked.
    """
    jumps = ((cut_jump + (linked_jump - cut_jump) * link).astype(np.int16) for link in links)
    total = np.zeros(costs.shape, np.int16)
    scene_numba.semi_global_costs(costs, *jumps, np.int16(step), total)
    return total
