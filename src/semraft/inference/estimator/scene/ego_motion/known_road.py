"""The choice between the camera and the road of a sequence, and those that a pair has fitted by itself.

The sequence knows the road where it is blank, but it misses the pair's own shake. The pair's fit therefore
wins only if clearly more of the road's texture matches under it.
"""

from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.scene.correspondence.matches import can_distinguish
from semraft.inference.estimator.scene.correspondence.matching import (
    ImagePair,
    Map,
    Positions,
    Region,
    length,
)
from semraft.inference.estimator.scene.ego_motion.camera import ParallaxModel
from semraft.inference.estimator.scene.ego_motion.lag import is_lagging
from semraft.inference.estimator.scene.ego_motion.road import find_road
from semraft.sample.geometry.bars import Box

NEAR_FRAC = 0.3
"""The roads are compared where their parallax exceeds this fraction of the lowest row's."""
MAX_COST = 0.3
"""The local matching cost below which a textured point supports a road."""
CLEAR_RATIO, CLEAR_FRAC = 1.1, 0.015
"""A rival needs this multiple of the support, plus this fraction of the compared points."""
SPEED_RATIOS = 0.65, 1.5
"""The range of the pair's road over the sequence's. Beyond it lie traffic, verges and copied blocks."""
LOST_FRAC = 0.75
"""The matches have lost the road if they lag on more than this fraction of the compared points."""
_SOME = np.s_[::4, ::4]


class Ground(NamedTuple):
    """A camera, and the parallax of the road's plane under it."""

    camera: ParallaxModel
    road: Map

    def targets(self, box: Box) -> Positions:
        """Compute the road's targets in a part of the half grid."""
        return self.camera.at(*box).targets(self.road[box])

    def with_road(self, camera: ParallaxModel, road: Map) -> Ground:
        """Return another road that ends at this horizon, because only its near part is ever compared."""
        return Ground(camera, np.where(self.road > 0, road, self.road))


def choose_road(
    pair: ImagePair, known: Ground, camera: ParallaxModel, matches: Positions, voters: Region
) -> Map | None:
    """Return the road for the pair's own camera, or None if the sequence's camera is to be used."""
    is_near = known.road > max(NEAR_FRAC * known.road[-1].mean(), 0)
    if not is_near[_SOME].any():
        return None
    parallax, _ = camera.parallax(known.camera.targets(known.road))
    if np.median(parallax[_SOME][is_near[_SOME]]) <= 0:
        return None
    adopted = known.with_road(camera, parallax)
    # A camera that was fitted without the road is less exact on it than the sequence's.
    is_preferred = _do_agree(pair, known, adopted) and not _is_lost(pair, known, matches, is_near)
    grounds = [adopted] if is_preferred else [known, adopted]
    if (road := find_road(pair, camera, matches, voters)) is not None:
        road_parallax, known_parallax = (
            np.median(parallax_map[_SOME][is_near[_SOME]]) for parallax_map in (road, parallax)
        )
        if SPEED_RATIOS[0] * known_parallax < road_parallax < SPEED_RATIOS[1] * known_parallax:
            grounds.append(known.with_road(camera, road))
    best = grounds[0] if len(grounds) == 1 else _find_best(pair, grounds, is_near)
    return None if best is known else best.road


def _do_agree(pair: ImagePair, known: Ground, adopted: Ground) -> bool:
    """Return whether two cameras give most of the road the same flow, within 1 px and 5 %."""
    targets = known.targets(_SOME)
    tolerance_px = 1 + 0.05 * length(targets - pair.pixels[:, *_SOME])
    is_same = length(adopted.targets(_SOME) - targets) < tolerance_px
    return bool(is_same[known.road[_SOME] > 0].mean() > 0.8)


def _is_lost(pair: ImagePair, known: Ground, matches: Positions, is_near: Region) -> bool:
    """Return whether the matches lag behind most of the near road, as they do on compressed asphalt."""
    pixels = pair.pixels[:, *_SOME]
    lags = is_lagging(matches[:, *_SOME] - pixels, known.targets(_SOME) - pixels)
    return bool(lags[is_near[_SOME]].mean() > LOST_FRAC)


def _find_best(pair: ImagePair, grounds: list[Ground], is_near: Region) -> Ground:
    """Return the first ground, unless the images clearly support a later one."""
    box = slice(int(is_near.any(axis=1).argmax()), None), slice(None)
    targets = [ground.targets(box) for ground in grounds]
    is_textured = can_distinguish(pair, targets[0], pair.pixels[:, *box], box)
    # A reflection in the windshield would support any road that hardly moves there.
    is_textured &= pair.local_cost(pair.pixels[:, *box], 5, box) > MAX_COST
    support = np.array(
        [(is_textured & (pair.local_cost(ends, 5, box) < MAX_COST))[is_near[box]].mean() for ends in targets]
    )
    support[0] = CLEAR_RATIO * support[0] + CLEAR_FRAC
    return grounds[support.argmax()]
