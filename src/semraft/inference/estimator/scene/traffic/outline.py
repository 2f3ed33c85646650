"""The cells that follow a motion, and the test of whether they are a moving object.

Any flow matches a flat area, so an object needs witnesses: textured cells at which its motion beats the
background. They must be found again in every pair, so that a false object cannot keep itself alive.
"""

from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.choice.ratings import CELL_PX, Cells, Match, Rating, compare_images
from semraft.inference.estimator.scene.correspondence.affinities import find_affinities, spread
from semraft.inference.estimator.scene.correspondence.matches import MIN_SINE, smooth_colors
from semraft.inference.estimator.scene.correspondence.matching import (
    Map,
    Positions,
    Region,
    close_gaps,
    dilate,
    fill_hull,
    length,
    local_mean,
)
from semraft.inference.estimator.scene.ego_motion.camera import is_across, to_pixels
from semraft.inference.estimator.scene.ego_motion.consistency import is_not_static
from semraft.inference.estimator.scene.ego_motion.lag import is_lagging
from semraft.inference.estimator.scene.foreground.object_motion import Motion, Points
from semraft.sample import required
from semraft.sample.geometry.bars import Box
from semraft.sample.instances import connected_parts

REACH_FRAC, REACH_CELLS = 0.4, 10
"""An outline may exceed its seed by this fraction of the seed's box, plus this distance."""
APART_PX, APART_FRAC = 1.5, 0.04
"""Two flows compete if they differ by this distance, plus this fraction of their length."""
MIN_GAIN = 0.05
"""The matching cost by which a motion beats the background at a witness."""
GAIN_RANGE = -0.2, 0.3
"""The gain of a cell is bounded, because windows and wheels follow no motion."""
FLAT_WEIGHT = 0.5
"""The weight of a gain without texture, because the background also fails where it becomes occluded."""
GRAY_GAIN = 0.01
"""The gain per gray level by which the motion matches better. It finds flat paint."""
MAX_GRAY_LEVELS = 12
SEED_GAIN = 0.1
"""The gain of the cells between the witnesses, and of the seed's cells that leave the image."""
MIN_MEAN_GAIN = 0.01
"""The gain that a cell of an object needs, as a mean over its neighbors of similar color."""
MIN_SLOPE, LAGGING_SLOPE = 0.4, 1.2
"""The gray levels per pixel that tell a flow from the road's. A flow that lags behind it needs more."""
MIN_WITNESSES = 10
WITNESS_FRAC, STILL_WITNESS_FRAC = 0.05, 0.25
"""The further witnesses per cell. Reflections in the windshield have no flow, so such cells need more."""
MIN_COLUMN_HEIGHT = 0.2
MIN_HEIGHT = 0.4
"""The heights of each column and of the highest witness, in camera heights. They exclude shadows."""
MIN_MOVING_FRAC = 0.2
"""The fraction of the witnesses whose flow no static point could have."""
ONCOMING_RATIOS = 1.4, 5.0
"""Oncoming traffic stays on its epipolar lines, but has this multiple of the parallax of its ground."""
MAX_ONCOMING_HEIGHT = 2.5
"""A higher region that seems to float is the crown of a tree."""
WALLS = np.geomspace(0.75, 1.3, 28, dtype=np.float32)[:, None]
"""The parallax of the static walls that are tried, relative to a wall that stands on the lowest witness."""
FENCE_COST_FRAC = 0.62
"""On a fence, the best of these walls has less than this fraction of their median cost."""


class Background(NamedTuple):
    """What the motion of an object must beat in each cell."""

    cells: Cells
    static: Rating
    road: Rating
    is_textured: Region
    """The cells that can be witnesses."""
    structure: np.ndarray
    """The mean products xx, xy and yy of the gradient (3, h, w)."""
    cost: Map
    """The lowest cost of the road and of the objects so far."""


class Outline(NamedTuple):
    """The cells of a box that follow a motion. The targets are on the half grid."""

    box: Box
    mask: Region
    witnesses: Region
    targets: Positions
    match: Match


def to_points(box: Box, step: int = 1) -> Box:
    """Convert a box of cells to the half grid. A step of 2 selects the first point of each cell."""
    rows, columns = (slice(2 * part.start, 2 * part.stop, step) for part in box)
    return rows, columns


def find_outline(
    proposals: Proposals, background: Background, points: Points, motion: Motion
) -> Outline | None:
    """Grow a region from some points of an object. Return None unless its witnesses show traffic."""
    box = _surround(points, background.cost.shape)
    seed = mark_cells(points, box)
    targets = motion.targets(proposals.pair.pixels[:, *to_points(box)])
    flow = targets[:, ::2, ::2] - background.cells.pixels[:, *box]
    match = compare_images(proposals.pair, targets, to_points(box))
    lags = is_lagging(flow, background.road.flow[:, *box] * (background.cells.road[box] > 0))
    gain, witnesses = _compare_with_background(background, box, flow, match, lags)
    if not (witnesses & seed).any():
        return None
    gain += SEED_GAIN * (fill_hull(np.argwhere((witnesses & seed).T), seed.shape) + seed * (1 - match.inside))
    grown = _grow(proposals, box, gain)
    if proposals.geometry.road is not None:
        grown = _remove_ground(grown, witnesses, lags, proposals.geometry.road[to_points(box, 2)])
    mask = _keep_witnessed_parts(grown, witnesses & seed)

    is_wide = mask.any(axis=0).sum() > 3 * mask.any(axis=1).sum()  # Such a band is the dashboard's image.
    needed = np.where(length(flow) < 1, 1 if is_wide else STILL_WITNESS_FRAC, WITNESS_FRAC) * match.inside
    is_confirmed = witnesses[mask].sum() >= MIN_WITNESSES + needed[mask].sum()
    outline = Outline(box, mask, witnesses & mask, targets, match)
    return outline if is_confirmed and _is_traffic(proposals, outline) else None


def _to_cells(points: Points) -> np.ndarray:
    """Return the row and the column (N, 2) of the cell that is nearest to each point."""
    return np.asarray(points[::-1].T / CELL_PX + 0.5, np.intp)


def _surround(points: Points, size: tuple[int, ...]) -> Box:
    """Return the box of cells into which an outline may grow from some points."""
    places = np.minimum(_to_cells(points), np.subtract(size, 1))
    reach = (REACH_FRAC * np.ptp(places, axis=0)).astype(int) + REACH_CELLS
    top, left = np.maximum(places.min(axis=0) - reach, 0)
    bottom, right = np.minimum(places.max(axis=0) + reach, size)
    return slice(top, bottom), slice(left, right)


def mark_cells(points: Points, box: Box) -> Region:
    """Mark the cells of a box that hold points. A point beyond the box marks the nearest cell."""
    marked = np.zeros([part.stop - part.start for part in box], bool)
    places = _to_cells(points) - [part.start for part in box]
    marked[*places.clip(0, np.subtract(marked.shape, 1)).T] = True
    return close_gaps(marked, 3)


def _grow(proposals: Proposals, box: Box, gain: Map) -> Region:
    """Return the cells whose neighbors of similar color gain from a motion, without thin lines."""
    corners = to_points(box, 2)
    affinities = find_affinities(smooth_colors(proposals.pair.image1)[corners].copy(), CELL_PX)
    mean_gain = spread(gain[None], np.ones(gain.shape, bool), affinities)[0]
    is_background = (mean_gain <= MIN_MEAN_GAIN) | proposals.fixed[corners]
    return dilate(~dilate(is_background, 3), 3)


def _remove_ground(mask: Region, witnesses: Region, lags: Region, road: Map) -> Region:
    """Remove the flat road below a slow object's lowest edge, and the columns that hold only a shadow."""
    has_edge = (witnesses & mask).sum(axis=1, keepdims=True) >= 2
    above_ground = mask & (np.logical_or.accumulate(has_edge[::-1])[::-1] | ~lags)
    parallax = np.where(above_ground, road, np.nan)
    is_high = np.fmin.reduce(parallax) < (1 - MIN_COLUMN_HEIGHT) * np.fmax.reduce(parallax)
    return np.asarray(above_ground & is_high)


def _keep_witnessed_parts(mask: Region, witnesses: Region) -> Region:
    """Return the connected parts of a mask that hold at least three witnesses."""
    count, parts = connected_parts(mask, connectivity=4)
    return np.asarray((np.bincount(parts[witnesses & mask], minlength=count) >= 3)[parts])


def _compare_with_background(
    background: Background, box: Box, flow: Positions, match: Match, lags: Region
) -> tuple[Map, Region]:
    """Return how much better a flow matches in each cell, and its witnesses."""
    static = background.static.match
    apart_px = APART_PX + APART_FRAC * length(flow)
    # The sweep also follows a car along the road, and then only the road competes.
    is_rival = length(flow - background.static.flow[:, *box]) > apart_px
    rival_cost = np.minimum(np.where(is_rival, static.cost[box], 1), background.cost[box])
    gain = (rival_cost - match.cost) * match.inside
    apart = flow - background.road.flow[:, *box]
    x, y = apart / (length(apart) + 1e-3)
    xx, xy, yy = background.structure[:, *box]
    least = np.maximum(np.where(lags, LAGGING_SLOPE, MIN_SLOPE) ** 2, MIN_SINE**2 * (xx + yy))
    is_clear = (x * x * xx + 2 * x * y * xy + y * y * yy > least) & (length(apart) > apart_px)
    witnesses = is_clear & (gain > MIN_GAIN) & background.is_textured[box]
    witnesses &= local_mean(witnesses.astype(np.float32), 3) > 0.3
    if_flat = np.minimum(gain, FLAT_WEIGHT * gain * static.inside[box])
    gain = np.where(is_clear, gain, if_flat).clip(*GAIN_RANGE)
    levels = static.brightness[box].clip(max=MAX_GRAY_LEVELS) - match.brightness.clip(max=MAX_GRAY_LEVELS)
    gain += GRAY_GAIN * levels * match.inside * static.inside[box]
    return np.where(lags & ~witnesses, gain.clip(max=-MIN_GAIN), gain), witnesses


def _is_traffic(proposals: Proposals, outline: Outline) -> bool:
    """Return whether a region moves, and rises from the road if there is one."""
    geometry = proposals.geometry
    corners = to_points(outline.box, 2)
    targets = outline.targets[:, ::2, ::2]
    moves = (
        is_not_static(proposals.pair, geometry, targets, corners)[outline.witnesses].mean() > MIN_MOVING_FRAC
    )
    looks_aside = geometry.status == "driving" and is_across(required(geometry.motion).translation)
    if looks_aside and proposals.pair.pixels[1][corners][outline.mask].min() > proposals.pair.size[0] / 2:
        return False  # This is a reflection in the vehicle's own body.
    if geometry.road is None:
        return bool(moves)
    # The lowest cells of a parked car move like the road, so the ground may lie below the outline.
    if (ground := geometry.road[corners][dilate(outline.mask, 3)].max()) <= 0:
        return False
    height = 1 - geometry.road[corners][outline.witnesses].min() / ground
    ratio = np.median(geometry.camera.at(*corners).parallax(targets)[0][outline.witnesses]) / ground
    is_oncoming = ONCOMING_RATIOS[0] < ratio < ONCOMING_RATIOS[1] and height < MAX_ONCOMING_HEIGHT
    return bool(height > MIN_HEIGHT and (moves or is_oncoming) and not _is_fence(proposals, outline))


def _is_fence(proposals: Proposals, outline: Outline) -> bool:
    """Return whether a static wall along the road matches too, so that the motion only skips some slats."""
    y, x = 2 * (np.argwhere(outline.witnesses) + [part.start for part in outline.box]).T
    y, x = (axis[None, :: 1 + len(axis) // 100].repeat(len(WALLS), 0) for axis in (y, x))
    far = proposals.geometry.camera.at_infinity[:, y, x]
    epipole = proposals.geometry.camera.epipole[:, None, None]
    # The parallax of such a wall grows with the distance from the epipole's column.
    aside = abs(far[0] * epipole[2] - far[2] * epipole[0]) + 1
    parallax = WALLS * aside * (required(proposals.geometry.road)[y, x] / aside).max()
    costs = proposals.pair.cost_of_points(
        proposals.pair.pixels[:, y, x], to_pixels(far + parallax * epipole)
    ).mean(1)
    return bool(costs.min() < FENCE_COST_FRAC * np.median(costs))
