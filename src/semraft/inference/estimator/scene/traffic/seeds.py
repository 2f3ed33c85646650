"""The places and motions at which a pair looks for moving objects."""

from collections.abc import Iterator
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.choice.ratings import Cells
from semraft.inference.estimator.scene.correspondence.matching import (
    NEUTRAL_COST,
    Positions,
    Region,
    dilate,
    length,
    local_mean,
)
from semraft.inference.estimator.scene.ego_motion.camera import to_pixels
from semraft.inference.estimator.scene.ego_motion.consistency import MOVING_PX, is_not_static
from semraft.inference.estimator.scene.foreground.object_motion import Points
from semraft.inference.estimator.scene.foreground.unlabeled import Discovery
from semraft.inference.estimator.scene.traffic.outline import APART_PX, MIN_GAIN, ONCOMING_RATIOS, Background
from semraft.ops.bounds import in_frame

MIN_SEED_CELLS = 6
MAX_NEW_SEEDS = 6
RAISED_RATIO = 1.15
"""A point with this multiple of the road's parallax is not on the ground."""


class KnownObject(NamedTuple):
    """A moving object as the preceding pair predicts it, in the pixels at which the pairs are matched."""

    points: np.ndarray
    """The x and y (2, N) of a grid that covers it in image 1."""
    flow: np.ndarray
    """The flow (2, N) of these points, without the camera's rotation."""


class Seed(NamedTuple):
    """About one point per cell of a possible object, and the expected targets."""

    points: Points
    targets: Points
    is_remembered: bool = False


def find_seeds(proposals: Proposals, background: Background) -> list[Seed]:
    """Return the largest groups of matches that are not static, seem to float, or follow a discovery."""
    cells, static, road, is_textured, *_ = background
    matches = proposals.matches.targets[:, *cells.corners]
    swept = cells.pixels + static.flow
    rival_cost = np.minimum(road.cost, np.where(length(matches - swept) > APART_PX, static.cost, 1))
    moves = is_textured & (proposals.matches.cost[cells.corners] < rival_cost.clip(max=NEUTRAL_COST))
    moves &= is_not_static(proposals.pair, proposals.geometry, matches, cells.corners)

    parallax, px_per_unit = cells.camera.parallax(swept)
    is_raised = (parallax - RAISED_RATIO * cells.road) * px_per_unit > MOVING_PX
    ground_below = np.minimum.accumulate(np.where(is_raised, np.inf, cells.road)[::-1])[::-1]
    floats = is_raised & (cells.road > 0) & (parallax > ONCOMING_RATIOS[0] * ground_below)
    floats &= proposals.matched[cells.corners] & (road.cost - static.cost > 2 * MIN_GAIN)

    seeds = [*_split(moves, cells, matches), *_split(floats, cells, swept)]
    for discovery in proposals.discoveries:
        seeds.append(
            Seed(
                _sample(proposals.pair.pixels[:, *discovery.box], discovery.hull),
                _sample(discovery.targets, discovery.hull),
            )
        )
    return sorted(seeds, key=lambda seed: -seed.points.size)[:MAX_NEW_SEEDS]


def _split(region: Region, cells: Cells, targets: Positions) -> Iterator[Seed]:
    region = region & (local_mean(region.astype(np.float32), 3) > 0.4)
    parts = cv2.connectedComponents(dilate(region, 3).view(np.uint8))[1][region]
    starts, ends = cells.pixels[:, region], targets[:, region]
    for part in np.flatnonzero(np.bincount(parts) >= MIN_SEED_CELLS):
        yield Seed(starts[:, parts == part], ends[:, parts == part])


def _sample(values: Positions, mask: Region) -> Points:
    return np.asarray(values[:, ::2, ::2][:, mask[::2, ::2]])


def extrapolate(proposals: Proposals, discovery: Discovery) -> KnownObject:
    """Predict an object in the next pair, if it keeps its velocity relative to the camera."""
    turned = to_pixels(proposals.geometry.camera.at_infinity[:, *discovery.box])
    # The growth of its height is the ratio of its depths, also on a side that is foreshortened.
    growth = (np.gradient(discovery.targets[1], axis=0) / 2).clip(0.7, 1.4)
    flow = (discovery.targets - turned) * (growth / (2 - growth))
    return KnownObject(_sample(discovery.targets, discovery.hull), _sample(flow, discovery.hull))


def to_seed(proposals: Proposals, known: KnownObject) -> Seed:
    """Add the camera's rotation to a remembered object, and drop the points that have left the image."""
    is_inside = in_frame(known.points[0], known.points[1], proposals.pair.size)
    points = known.points[:, is_inside]
    x, y = (points / 2).astype(np.intp)
    turn = to_pixels(proposals.geometry.camera.at_infinity[:, y, x]) - proposals.pair.pixels[:, y, x]
    return Seed(points, points + turn + known.flow[:, is_inside], is_remembered=True)
