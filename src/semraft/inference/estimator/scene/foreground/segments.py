"""The division of a region into the segments that the edges of its flow separate."""

import heapq
from collections import defaultdict

import cv2
import numpy as np

from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import Map, Positions, Region, length

MIN_STEP_FRAC = 0.11
"""Two segments stay apart if the flow changes by this fraction along their border, on average."""
SLOW_PX = 4.0
"""This is added to the flow's length in that fraction, because a slow flow's edges are mostly noise."""
_FAR_PX = np.float32(1e6)
_CELL = 8
_WINDOW = np.ones((5, 5), np.uint8)


def segment_flow(mask: Region, flow: Positions, colors: np.ndarray) -> ObjectIds:
    """Number the segments of a mask from 1. `flow` must not include the camera's rotation.

    The mask is divided into small cells that follow the colors and the flow. The neighbors with the weakest
    border are then merged in turn, so that a short gap in an edge does not join two cars.
    """
    steps = _measure_steps(mask, flow)
    segments = _merge_cells(_find_cells(mask, flow, colors), steps)
    grown = cv2.dilate(segments.astype(np.float32), np.ones((3, 3), np.uint8)).astype(np.int32)
    return np.asarray(np.where(segments > 0, segments, grown * mask))


def _measure_steps(mask: Region, flow: Positions) -> Map:
    """Return the relative change of the flow around each point. Points outside the mask do not count."""
    ranges = [
        cv2.dilate(np.where(mask, axis, -_FAR_PX), _WINDOW)
        - cv2.erode(np.where(mask, axis, _FAR_PX), _WINDOW)
        for axis in flow
    ]
    steps = np.hypot(*ranges) / (length(flow) + SLOW_PX)
    return np.asarray(steps.clip(max=2 * MIN_STEP_FRAC))


def _find_cells(mask: Region, flow: Positions, colors: np.ndarray) -> ObjectIds:
    """Grow cells from a grid of seeds. The lines between them, and the points outside the mask, are 0."""
    seeds = np.zeros(mask.shape, np.int32)
    grid = seeds[_CELL // 2 :: _CELL, _CELL // 2 :: _CELL]
    grid[:] = np.arange(1, grid.size + 1).reshape(grid.shape)
    seeds[~mask] = 0
    speed = np.log(length(flow) + SLOW_PX)
    speed_levels = cv2.normalize(speed, speed, 0, 255, cv2.NORM_MINMAX).astype(np.uint8)
    gray = cv2.cvtColor(np.ascontiguousarray(colors), cv2.COLOR_RGB2GRAY) // 4
    image = np.pad(cv2.merge([speed_levels, gray, mask * np.uint8(255)]), ((1, 1), (1, 1), (0, 0)), "edge")
    return np.asarray(cv2.watershed(image, np.pad(seeds, 1))[1:-1, 1:-1].clip(0) * mask, np.int32)


def _merge_cells(cells: ObjectIds, steps: Map) -> ObjectIds:
    """Merge neighboring cells by the mean step along their border, from the weakest border on."""
    borders = _list_borders(cells, steps)
    queue = [(total / count, a, b) for a in borders for b, (total, count) in borders[a].items() if a < b]
    heapq.heapify(queue)
    owners = np.arange(cells.max() + 1)
    while queue and queue[0][0] < MIN_STEP_FRAC:
        mean, kept, merged = heapq.heappop(queue)
        total, count = borders[kept].get(merged, (np.inf, 1))
        if total / count != mean:  # This border has changed since it was queued.
            continue
        if len(borders[kept]) < len(borders[merged]):
            kept, merged = merged, kept
        owners[owners == merged] = kept
        for other, (total, count) in borders.pop(merged).items():
            del borders[other][merged]
            if other != kept:
                before, counted = borders[kept].get(other, (0.0, 0))
                borders[kept][other] = borders[other][kept] = before + total, counted + count
                heapq.heappush(queue, ((before + total) / (counted + count), kept, other))
    return np.asarray(np.unique(owners, return_inverse=True)[1][cells], np.int32)


def _list_borders(cells: ObjectIds, steps: Map) -> dict[int, dict[int, tuple[float, int]]]:
    """Return the sum of the steps and the length of the border between each cell and each neighbor."""
    values = cells.astype(np.float32)
    cross = cv2.getStructuringElement(cv2.MORPH_CROSS, (3, 3))
    highest = cv2.dilate(values, cross)
    lowest = cv2.erode(np.where(cells > 0, values, np.inf), cross)
    on_border = lowest < highest
    base = int(cells.max()) + 1
    codes = lowest[on_border].astype(np.int64) * base + highest[on_border].astype(np.int64)
    codes, places, counts = np.unique(codes, return_inverse=True, return_counts=True)
    totals = np.bincount(places, steps[on_border])
    borders: dict[int, dict[int, tuple[float, int]]] = defaultdict(dict)
    for code, total, count in zip(codes.tolist(), totals.tolist(), counts.tolist(), strict=True):
        first, second = divmod(code, base)
        borders[first][second] = borders[second][first] = total, count
    return borders
