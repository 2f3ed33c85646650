"""Detection of the hood or the dashboard, by the long persistent outline below which no road shows."""

from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.camera.exposure import (
    EDGE_NOISE,
    MIN_FRAMES,
    RECENT_FRAMES,
    Exposure,
    gradient,
    is_across,
    needed_persistence,
)
from semraft.inference.estimator.drive_numba import trace_path
from semraft.inference.estimator.scene.correspondence.matching import Map, Region, dilate, sample
from semraft.inference.lens.rectification import Rectifier

HOOD_FRAC = 0.45
"""The hood lies within this fraction of the image's height."""
EARLY_HOOD_FRAC = 1 / 3
"""The same limit for a mean of few frames. No lane mark may have passed behind a reflection yet."""
SPANNING_FRAC = 0.9
"""An outline spans the image if it covers this fraction of its width."""
ROAD_AGREEMENT = 0.04
"""The minimum `Exposure.agreement` of pixels in which the road is clearly visible."""
SALIENCE = 2.0
"""The hood's outline must exceed the persistent edges above it by about this factor."""
MAX_TRANSMISSION = 0.3
"""An outline is a reflection's if this fraction of the road's agreement continues below it."""
MIN_MARK_FRAC = 0.08
"""A region of clear agreement that spans this fraction of the image's height is road, such as a lane mark."""
MARK_DEPTH_PX = 8
"""An outline is also a reflection's if such a region continues this far below it."""
MAX_LEAK_FRAC = 0.15
"""Glossy paint continues this fraction of the road that reaches it, by chance."""
MIN_SEEN_FRAC = 0.6
"""An outline with gaps is visible along this fraction of its length."""


class SeenRoad(NamedTuple):
    """Where the images have agreed with the road's motion."""

    above: Map
    """The positive agreement 5 rows above each pixel, along the flow."""
    below: Map
    """The agreement 5 rows below. Reflections in paint agree with the road as often as they disagree."""
    far_below: Map
    """The agreement 10 rows below. Paint continues a lane mark only next to the outline."""
    marks: Region
    """The tall regions that clearly move with the road."""


def find_hood(
    exposure: Exposure, along: tuple[Map, Map], looks_ahead: bool, rectifier: Rectifier | None
) -> Region:
    """Find the hood. `along` is the direction of the static scene's flow at each pixel."""

    def to_frame(values: np.ndarray) -> np.ndarray:
        # The limits on a hood's shape hold for the frame. In the pinhole, it is higher and narrower.
        return values if rectifier is None else rectifier.reduced_to_frame(values)

    road = SeenRoad(*map(to_frame, _see_road(exposure.agreement, along)))
    # Only the road behind it distinguishes a tall reflection from a hood. A side camera has no such road.
    has_road = bool(exposure.agreement.any())
    is_early = exposure.frames < MIN_FRAMES
    height_frac = HOOD_FRAC / 2 if is_early or (looks_ahead and not has_road) else HOOD_FRAC
    edges = to_frame(_rate_edges(exposure.gray, exposure.gradients, exposure.frames, along))
    hood = _fill_outlines(edges, road, height_frac, is_spanning=False)
    if has_road and hood[-1].mean() < SPANNING_FRAC:
        hood |= _fill_outlines(edges, road, EARLY_HOOD_FRAC if is_early else HOOD_FRAC, is_spanning=True)
    # In changing light, the paint is sometimes brighter than the road and sometimes darker, which erases its
    # outline from the long mean.
    if has_road and hood[-1].mean() < SPANNING_FRAC and exposure.frames > RECENT_FRAMES:
        edges = to_frame(_rate_edges(exposure.recent, exposure.recent_gradients, RECENT_FRAMES, along))
        hood |= _fill_outlines(edges, road, EARLY_HOOD_FRAC, is_spanning=True)
    return hood if rectifier is None else rectifier.reduced_to_pinhole(hood)


def shows_road(fixed: Region, agreement: Map) -> bool:
    """Return whether the road's marks continue into the part of a region that rests on the image's bottom."""
    rows = np.arange(len(fixed))[:, None]
    outline, lowest_road = (
        np.where(mask[:, ::2], rows, 0).max(axis=0) for mask in (~fixed, _find_marks(agreement))
    )
    return _is_crossed(outline, lowest_road, MAX_LEAK_FRAC)


def _rate_edges(mean: Map, gradients: Map, frames: int, along: tuple[Map, Map]) -> Map:
    """Rate the level edges of a mean image by their persistence. An outline gets about 1."""
    x, y = gradient(mean)
    level = cv2.blur((x * x + y * y) * (is_across(x, y, along) & (np.abs(y) > 0.5 * np.abs(x))), (7, 1))
    needed = needed_persistence(frames)
    edges = np.minimum(level / needed / (cv2.blur(gradients, (7, 1)) + EDGE_NOISE**2), 1.4)
    # An outline stands out from what is above it. In a textured reflection, any path finds edges.
    above = np.roll(cv2.blur(np.minimum(level * edges, 4 * EDGE_NOISE**2 + level), (21, 11)), 9, axis=0)
    return np.asarray(edges * (level / (level + SALIENCE * above + EDGE_NOISE**2)))


def _see_road(agreement: Map, along: tuple[Map, Map]) -> SeenRoad:
    rows, columns = np.indices(agreement.shape, np.float32)
    road = cv2.blur(np.clip(agreement / ROAD_AGREEMENT, -1, 1), (5, 3))
    slant = np.clip(along[0] * along[1] / (along[1] ** 2 + 1), -3, 3)
    above, near, far = (sample(road, np.stack([columns + rise * slant, rows + rise])) for rise in (-5, 5, 10))
    return SeenRoad(np.maximum(above, 0), near, far, _find_marks(agreement))


def _find_marks(agreement: Map) -> Region:
    """Find the tall regions that clearly move with the road. Glossy paint agrees only in patches."""
    clear = cv2.blur(np.clip(agreement / ROAD_AGREEMENT, -4, 2), (5, 5)) > 1
    clear = dilate(~dilate(~clear, 5), 5)  # Thin threads would join those patches into a tall region.
    _, parts, boxes, _ = cv2.connectedComponentsWithStats(clear.view(np.uint8))
    return np.asarray(clear & (boxes[:, cv2.CC_STAT_HEIGHT] > MIN_MARK_FRAC * len(clear))[parts.astype(int)])


def _fill_outlines(edges: Map, road: SeenRoad, height_frac: float, is_spanning: bool) -> Region:
    """Find the area below the long persistent edges at the bottom, unless the road shows through it.

    With `is_spanning`, only one outline across the whole image counts. No road has such an outline, so it may
    have gaps and corners, and a little of the road may seem to continue in the paint.
    """
    height, width = edges.shape
    top = height - int(HOOD_FRAC * height)
    edges = edges[top:, ::2].copy()
    road_above, road_below, far_below, marks = (values[top:, ::2] for values in road)
    edges[: max(int((1 - height_frac) * height) - top, 0)] = 0
    edges[-4:] = 0  # Encoders leave lines along the border.
    penalty = 2 * np.maximum(cv2.blur(road_above * road_below, (7, 3)) - 0.1, 0)
    through = road_above * ((road_below + far_below) / 2 if is_spanning else road_below)
    rows, columns = np.arange(len(edges))[:, None], np.arange(edges.shape[1])
    floor = np.full(len(columns), len(edges))
    lowest_road = np.where(marks, rows, 0).max(axis=0)
    for _ in range(3):  # The strongest edge may be a bar's, the dashboard's or a reflection's.
        gains = np.where(rows >= floor - 1, np.float32(0), 0.6 * edges - 0.3 - penalty)
        path = np.empty_like(columns)
        trace_path(gains.astype(np.float32), np.array([0, 0.3, 0.9], np.float32), path)
        if np.all(path >= floor - 1):
            break
        on_edge = dilate(edges > 0.5, 3)[path, columns]
        changes = np.flatnonzero(np.diff(np.r_[False, path < floor - 1, False]))
        for start, stop in zip(changes[::2], changes[1::2], strict=True):
            line = (path[start:stop], columns[start:stop])
            seen = on_edge[start:stop].mean()
            width_frac = (stop - start) / len(path)
            is_opaque = through[line].sum() < 0.3 + MAX_TRANSMISSION * np.square(road_above[line]).sum()
            is_opaque &= not _is_crossed(line[0], lowest_road[start:stop], MAX_LEAK_FRAC * is_spanning)
            if is_spanning:
                is_outline = width_frac > SPANNING_FRAC and seen > MIN_SEEN_FRAC and floor.min() == len(edges)
            else:  # A chain of reflections has gaps and corners.
                is_long = width_frac > (0.1 if start == 0 or stop == len(path) else 0.3)
                is_main = floor[start:stop].min() == len(edges) or width_frac > 0.6
                is_unbroken = is_main and seen > 1 - 0.12 * width_frac
                is_outline = is_long and (
                    is_unbroken or (seen > MIN_SEEN_FRAC and _is_arc(line[0], len(path)))
                )
            if is_outline and is_opaque:
                floor[start:stop] = line[0]
        edges[np.abs(rows - path) <= 2] = 0
    return np.asarray(np.arange(height)[:, None] >= top + np.repeat(floor, 2)[:width])


def _is_crossed(rows: np.ndarray, lowest_road: np.ndarray, leak_frac: float) -> bool:
    """Return whether the road's marks continue below a path, given their lowest row in each column."""
    reaching = np.count_nonzero(lowest_road > rows - MARK_DEPTH_PX)
    return bool(np.count_nonzero(lowest_road > rows + MARK_DEPTH_PX) >= max(4, leak_frac * reaching))


def _is_arc(rows: np.ndarray, width: int) -> bool:
    """Return whether a path is one smooth curve over at least half of the image's width."""
    powers = np.vander(np.linspace(-1, 1, len(rows)), 5)
    residuals = rows - powers @ np.linalg.lstsq(powers, rows.astype(float))[0]
    return bool(2 * len(rows) > width and np.abs(residuals).mean() < 1)
