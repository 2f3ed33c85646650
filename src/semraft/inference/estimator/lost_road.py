"""The decision between a pair's likely road and the road that its dense matches give.

The matches are more exact where they follow the road. On blank or compressed asphalt, they stay behind it.
"""

from dataclasses import replace

import numpy as np

from semraft.inference.estimator.camera.fixed_parts import outline_hood
from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.estimator.imaging.levels import standardize
from semraft.inference.estimator.road_evidence import is_road_refuted, is_road_supported
from semraft.inference.estimator.scene.choice.overrides import find_still_strip
from semraft.inference.estimator.scene.choice.proposals import MatchedPair, match_pair
from semraft.inference.estimator.scene.correspondence.corners import MIN_SIDE_PX, WORKING_PIXELS
from semraft.inference.estimator.scene.correspondence.matching import MATCHED_COST, Positions, Region, length
from semraft.inference.estimator.scene.cropping import Picture, crop_picture, sharing_work
from semraft.inference.estimator.scene.ego_motion.known_road import NEAR_FRAC
from semraft.inference.estimator.scene.ego_motion.lag import is_lagging
from semraft.inference.estimator.scene.ego_motion.road import static_matches
from semraft.inference.estimator.scene.ego_motion.two_view import (
    MIN_FLOWING_PX,
    TwoView,
    from_known_road,
    is_only_noise,
)
from semraft.sample import required
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import reduced_size, resize_mask, scaling, shrink

MIN_LOST_FRAC = 0.6
"""The matches have lost the road if they lag on this fraction of its near part. Copied texture halves it."""
LOST_PX = 3.0
"""A match that is nearer to the road's flow is right."""
OUTLINE_TEXTURE = 5.0
"""The standard deviation of the gray levels on a hood's outline. Reflections on the road are fainter."""
_SOME = np.s_[::3, ::3]


def adopt_likely_road(picture: Picture, matched: MatchedPair) -> tuple[Picture, MatchedPair]:
    """Treat the likely road as known, and the hood as fixed, if the matches have lost a true road."""
    likely = picture.working.hints.likely_road
    if likely is None or not picture.options.road:
        return picture, matched
    geometry = from_known_road(matched.pair, likely)
    road = geometry.camera.targets(required(geometry.road).clip(0))
    if not (_is_lost(matched, geometry, road, matched.fixed) and _explains_matches(matched, geometry)):
        return picture, matched
    if is_only_noise(matched.pair, matched.matches.targets, matched.matches.voters):
        return picture, matched
    hood = _find_hood(picture, matched, likely, road)
    hidden = matched.fixed | resize_mask(hood, matched.fixed.shape)
    if not _is_lost(matched, geometry, road, hidden):
        return picture, matched
    if not is_road_supported(matched, geometry, hidden) or is_road_refuted(
        picture, matched, geometry, road, hidden
    ):
        return picture, matched

    hints = replace(picture.uncropped.hints, road=picture.uncropped.hints.likely_road)
    if hood.any():
        fixed = np.zeros(picture.uncropped.size, bool) if hints.fixed is None else hints.fixed.copy()
        fixed[picture.box] |= hood
        hints = replace(hints, fixed=fixed)
    picture = crop_picture(picture.uncropped._replace(hints=hints), picture.options)
    with sharing_work(picture):
        return picture, match_pair(picture.working, picture.options, matched) if hood.any() else matched


def _is_lost(matched: MatchedPair, geometry: TwoView, road: Positions, hidden: Region) -> bool:
    """Return whether the matches lag behind much of the near road that is not `hidden`."""
    pair = matched.pair
    parallax = required(geometry.road)[_SOME] * ~hidden[_SOME]
    is_near = parallax > max(NEAR_FRAC * parallax.max(), 0)
    pixels, targets, road = (points[:, *_SOME] for points in (pair.pixels, matched.matches.targets, road))
    lags = is_lagging(targets - pixels, road - pixels) & (length(targets - road) > LOST_PX)
    least_frac = MIN_LOST_FRAC * (1 - pair.levels.copied_texture / 2)
    return bool(np.count_nonzero(lags & is_near) > least_frac * np.count_nonzero(is_near))


def _explains_matches(matched: MatchedPair, geometry: TwoView) -> bool:
    """Return whether most flowing matches fit the road's camera. Patches also match a side view by chance."""
    pixels = matched.pair.pixels
    targets = matched.matches.targets
    flowing = matched.matches.voters & (length(targets - pixels) > MIN_FLOWING_PX)
    _, _, on_line = static_matches(pixels, geometry.camera, targets)
    return bool(2 * np.count_nonzero(flowing & on_line) > np.count_nonzero(flowing))


def _find_hood(picture: Picture, matched: MatchedPair, likely: RoadMotion, road: Positions) -> Region:
    """Find the hood by a clear outline that does not move, or by motionless texture along the bottom."""
    pair = matched.pair
    small = reduced_size(pair.size, WORKING_PIXELS, MIN_SIDE_PX)
    levels = pair.levels.without_amplified_artifacts()
    grays = [standardize(shrink(to_gray(image), small), levels) for image in picture.full[:2]]
    outlined = outline_hood(grays, likely.warped(scaling(pair.size, small)))
    inside = resize_mask(outlined, pair.texture.shape)
    outline = np.diff(inside, axis=0, prepend=False) & inside
    limit = np.minimum(pair.local_cost(road, 3), MATCHED_COST)
    is_still = (pair.texture > OUTLINE_TEXTURE) & (pair.local_cost(pair.pixels, 3) < limit)
    is_confirmed = 2 * np.count_nonzero(outline & is_still) > np.count_nonzero(outline)
    strip = find_still_strip(pair, matched.dis, road)
    size = picture.full.size
    return np.asarray(resize_mask(outlined & is_confirmed, size) | resize_mask(strip, size))
