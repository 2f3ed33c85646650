"""Links between neighboring pixels, and the filling of holes along them.

Dense steps run on every second row and column, the half grid. A link, 0 to 1, says how likely two neighbors
of that grid belong to one surface.
"""

from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Int16, Integer, Shaped, UInt8

from semraft.inference.rigid.matching import Map, Positions, Region, feature_distance, length
from semraft.kernels.cpu import scene_numba

HALF = np.s_[::2, ::2]
"""The half grid of an image."""

REACH_PX = 40.0
"""The distance at which the influence of a pixel has fallen to 1/e in a region of one color."""
EDGE_LEVELS = 40.0
"""The color difference that weakens a link to 1/e."""
OUTLINE_LINK = 3e-4
"""The factor of a link across the outline of an object. It is not 0, so that every pixel can be filled."""
_RIDGE = 1.25
"""Variance, in squared steps of the half grid, that flattens planes which are fitted to few pixels."""


class Links(NamedTuple):
    """The link of each pixel of the half grid to the next one in its row and in its column."""

    rows: Map
    columns: Map


def find_links(image: UInt8[np.ndarray, "h w 3"], objects: Integer[np.ndarray, "h w"] | None = None) -> Links:
    """Link neighbors of similar color, and cut the links across the outlines of objects."""
    colors = cv2.GaussianBlur(image, (0, 0), 1.0)[HALF].astype(np.float32) / 255
    links = []
    for one, other in ((np.s_[:, 1:], np.s_[:, :-1]), (np.s_[1:], np.s_[:-1])):
        link = np.exp(-2 / REACH_PX - feature_distance(colors[one], colors[other]) * (255 / EDGE_LEVELS))
        if objects is not None:
            link[objects[HALF][one] != objects[HALF][other]] *= OUTLINE_LINK
        links.append(link)
    return Links(*links)


def to_full_grid(values: Shaped[np.ndarray, "h w"], size: tuple[int, ...]) -> Shaped[np.ndarray, "_ _"]:
    """Repeat each value of the half grid for the 2 x 2 pixels that it stands for."""
    return values.repeat(2, 0).repeat(2, 1)[: size[0], : size[1]]


def _interpolate_to_full_grid(values: Map, size: tuple[int, ...]) -> Map:
    scaling = np.array([[2.0, 0, 0], [0, 2, 0]])
    return np.asarray(cv2.warpAffine(values, scaling, size[::-1], borderMode=cv2.BORDER_REPLICATE))


def fit_local_planes(values: Map, known: Region, px_per_unit: Map, links: Links) -> Map:
    """Return, at each pixel, the value of a robust plane through the known values that are linked to it.

    Args:
        values: The values on the full grid.
        known: Where the values may be used.
        px_per_unit: The flow that one unit of the value causes. A value counts half if it is 1 px off.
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
    """Add to a motion model the detail of the trusted flow that lies within `tolerance` pixels of it.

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
        linked_jump: The same between neighbors that are fully linked.
    """
    jumps = ((cut_jump + (linked_jump - cut_jump) * link).astype(np.int16) for link in links)
    total = np.zeros(costs.shape, np.int16)
    scene_numba.semi_global_costs(costs, *jumps, np.int16(step), total)
    return total
