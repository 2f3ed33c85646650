"""The division of a class's region into its cars, from the nearest to the farthest.

The edges of the flow divide a region into segments, of which a car has several, because its glass and its
reflections seem to lie behind it. The lowest large segment starts a car, and a car's shape decides which of
the other segments belong to it.
"""

from collections.abc import Iterator
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool

from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.cars import fit
from semraft.inference.estimator.scene.cars.estimate import MAX_MISFIT, MAX_UNNAMED_MISFIT
from semraft.inference.estimator.scene.cars.hypotheses import Hypothesis, propose_poses
from semraft.inference.estimator.scene.cars.outline import Label
from semraft.inference.estimator.scene.cars.stage import MAX_CARS, MIN_PIXELS, is_named_car, may_be_car
from semraft.inference.estimator.scene.cars.view import RoadView, find_view
from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import (
    HALF,
    ImagePair,
    Positions,
    Region,
    fill_hull,
)
from semraft.inference.estimator.scene.foreground.objects import object_masks
from semraft.inference.estimator.scene.foreground.segments import segment_flow
from semraft.sample.geometry.bars import Box
from semraft.sample.geometry.sizes import resize_mask

SIZE_BONUS = 0.2
"""A part of a car fits more easily, so a misfit is lowered by this times the logarithm of the area."""
MIN_SOLIDITY = 0.8
"""The fraction of a car's convex hull that must be labeled. A more ragged region is a segmenter's error."""
type Chosen = Bool[np.ndarray, " segments"]


class _Row(NamedTuple):
    """The segments of a region that belong to no car yet."""

    pair: ImagePair
    view: RoadView
    box: Box
    segments: ObjectIds
    """The segments in the box, with 0 outside the region and on the cars that have been found."""
    nearer: Region
    """The objects that may hide the next car, on the whole half grid."""

    def count_points(self, region: Region | None = None) -> np.ndarray:
        """Return the size of each segment, or of its part in a region of the box. Entry 0 is zero."""
        points = self.segments if region is None else self.segments[region]
        return np.bincount(points[points > 0], minlength=self.segments.max() + 1)


def split_regions(proposals: Proposals, targets: Positions, objects: ObjectIds, hints: Hints) -> ObjectIds:
    """Replace each large region of cars with its near cars, which get new numbers.

    The rest of a region of cars loses its label. The rest of a region without a class stays one object,
    because it may be anything. A hole in a region gets a label only as a part of a car.

    Args:
        targets: The flow without labels, on the half grid.
    """
    pair = proposals.pair
    geometry = proposals.geometry
    view = None if geometry.motion is None else find_view(geometry.motion, geometry.road)
    if view is None:
        return objects
    ids = resize_mask(objects, pair.size)[HALF]
    flow = targets - geometry.camera.targets(np.zeros_like(pair.texture))
    last = max(int(objects.max()), len(hints.classes), len(hints.bodies))
    for box, mask in object_masks(ids):
        number = int(ids[box][mask][0])
        if number not in hints.regions or not may_be_car(number, hints) or not _is_large(mask):
            continue
        is_named = is_named_car(number, hints)
        filled = _fill_holes(objects, number)
        region = resize_mask(filled, pair.size)[HALF]
        segments = segment_flow(region[box], flow[:, *box], pair.image1[HALF][box])
        row = _Row(pair, view, box, segments, (ids > 0) & (ids != number))
        cars = list(_find_cars(row, MAX_MISFIT if is_named else MAX_UNNAMED_MISFIT))
        if len(cars) == 1 and np.array_equal(cars[0], segments > 0):  # It keeps its number, and so its track.
            objects = np.where(filled, number, objects)
            continue
        numbers = np.zeros(ids.shape, np.int32)
        for car in cars:
            last += 1
            numbers[box][car] = last
        numbers = _enlarge(numbers, region, pair.size, objects.shape)
        objects = np.where(filled & (is_named | (numbers > 0)), numbers, objects)
    return objects


def _is_large(mask: Region) -> bool:
    """Return whether a region can hold a near car, of which the segmenter may have missed parts."""
    return bool(4 * max(mask.sum(), MIN_SOLIDITY * _draw_hull(mask).sum()) >= MIN_PIXELS)


def _fill_holes(objects: ObjectIds, number: int) -> Region:
    """Return a region with the background that it encloses, because segmenters often miss a car's windows."""
    region = objects == number
    enclosed = region.astype(np.uint8, order="C")
    for side in (0, -1):  # The image's border closes a window that it cuts.
        if len(rows := np.flatnonzero(region[:, side])):
            enclosed[rows[0] : rows[-1], side] = 1
    contours, _ = cv2.findContours(enclosed, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_SIMPLE)
    cv2.drawContours(enclosed, contours, -1, 1, cv2.FILLED)
    return np.asarray(region | ((enclosed > 0) & (objects == 0)))


def _enlarge(numbers: ObjectIds, region: Region, small: tuple[int, ...], size: tuple[int, ...]) -> ObjectIds:
    """Resize numbers from the half grid. They grow beyond their region, whose outline has more detail."""
    grown = cv2.dilate(numbers.astype(np.float32), np.ones((3, 3), np.uint8)).astype(np.int32)
    return resize_mask(
        np.where(region, numbers, grown).repeat(2, 0).repeat(2, 1)[: small[0], : small[1]], size
    )


def _find_cars(row: _Row, max_misfit: float) -> Iterator[Region]:
    """Yield the mask in the box of each near car, and remove it from the row."""
    segments = row.segments
    is_labeled = (segments > 0) | row.nearer[row.box]
    row = row._replace(segments=segments.copy())
    bottoms = np.zeros(segments.max() + 1)
    np.maximum.at(bottoms, segments, np.indices(segments.shape)[0] + 1.0)
    for count in range(MAX_CARS):
        sizes = row.count_points()
        is_large = 12 * sizes > MIN_PIXELS  # A third of a near car.
        if not is_large.any():
            return
        nearest = np.argmax(is_large * (bottoms[: len(sizes)] + sizes / segments.size))
        candidates = _list_candidates(row, np.arange(len(sizes)) == nearest)
        if count == 0:  # The flow of a lone car that moves fast can fall into any segments.
            candidates.append(sizes > 0)
        distinct = {candidate.tobytes(): candidate for candidate in candidates}.values()
        trials = [(_fit_candidate(row, candidate)[0], candidate) for candidate in distinct]
        misfit, chosen = min(trials, key=lambda trial: trial[0] - SIZE_BONUS * np.log(sizes[trial[1]].sum()))
        car = chosen[row.segments]
        row.segments[car] = 0
        row.nearer[row.box] |= car
        is_solid = is_labeled[_draw_hull(car)].mean() >= MIN_SOLIDITY
        if is_solid and misfit < max_misfit and 4 * car.sum() >= MIN_PIXELS:
            yield car


def _list_candidates(row: _Row, seed: Chosen) -> list[Chosen]:
    """Return a seed with the segments that it encloses, and with those that its best shapes cover."""
    start = _add_enclosed(row, seed)
    hidden = row.nearer.copy()
    hidden[row.box] |= (row.segments > 0) & ~start[row.segments]  # The car may continue in any other segment.
    candidates = [start]
    some = np.s_[::3, ::3]
    coarse = row._replace(segments=row.segments[some])
    rays = row.view.rays(row.pair.pixels[:, *row.box][:, *some].reshape(2, -1))
    for pose in _fit_candidate(row._replace(nearer=hidden), start)[1][:2]:
        is_covered = (
            row.view.surface(pose.state, rays).gaps_m.reshape(coarse.segments.shape) < fit.OUTLINE_STD_M
        )
        is_inside = 2 * coarse.count_points(is_covered) > coarse.count_points()
        candidates.append(_add_enclosed(row, start | np.pad(is_inside, (0, len(start) - len(is_inside)))))
    return candidates


def _add_enclosed(row: _Row, chosen: Chosen) -> Chosen:
    """Add the segments that lie mostly inside the convex hull of the chosen ones, as a car's windows do."""
    hull = _draw_hull(chosen[row.segments])
    return np.asarray(chosen | (2 * row.count_points(hull) > row.count_points()))


def _draw_hull(mask: Region) -> Region:
    contours, _ = cv2.findContours(mask.view(np.uint8), cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_SIMPLE)
    return fill_hull(np.vstack(contours), mask.shape)


def _fit_candidate(row: _Row, chosen: Chosen) -> tuple[float, list[Hypothesis]]:
    """Fit a car to the outline of some segments. Return its misfit and its probable poses."""
    mask = np.zeros_like(row.nearer)
    mask[row.box] = chosen[row.segments]
    left, top, width, height = cv2.boundingRect(mask.view(np.uint8))
    label = Label(0, np.s_[top : top + height, left : left + width], mask, row.nearer, is_box=False)
    return fit.fit_outline(row.pair, row.view, label, propose_poses(row.view, label, None, []))[:2]
