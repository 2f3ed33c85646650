"""The comparison of a likely road with the matches that it would replace, on the texture of the images.

Matches lag behind a road that they have lost, but also behind a road that does not exist. Traffic before a
fixed camera suggests such a road, and any texture does by chance. Only the images can tell the two apart.
"""

import numpy as np

from semraft.inference.estimator.scene.choice.proposals import MatchedPair
from semraft.inference.estimator.scene.correspondence.matches import can_distinguish
from semraft.inference.estimator.scene.correspondence.matching import (
    CLEAR_GAIN,
    MATCHED_COST,
    Positions,
    Region,
    dilate,
    length,
)
from semraft.inference.estimator.scene.cropping import Picture
from semraft.inference.estimator.scene.ego_motion.camera import to_pixels
from semraft.inference.estimator.scene.ego_motion.known_road import NEAR_FRAC
from semraft.inference.estimator.scene.ego_motion.lag import is_lagging
from semraft.inference.estimator.scene.ego_motion.stationary import TEXT_FRAC, is_background_stationary
from semraft.inference.estimator.scene.ego_motion.support import AHEAD_FRAC, count_support, find_outward
from semraft.inference.estimator.scene.ego_motion.two_view import (
    MIN_FLOWING_PX,
    TwoView,
    estimate_two_view,
    find_street,
)
from semraft.sample import required

APART_PX = 2.0
"""The matching cost distinguishes flows that differ by more."""
MAX_TRAFFIC_FRAC = 0.05
"""The fraction of the ground on which textured traffic may beat the road, beyond the road's own wins."""
EXACT_COST = 0.2
MAX_EXACT_FRAC = 0.5
"""The fraction of the near road on which faint texture may match with that cost. Encoders drag less."""
MAX_STILL_FRAC = 0.01
"""The fraction of the ground that may have motionless texture. The ends of a few lane marks cover more."""
HOOD_TOP_FRAC = 0.75
"""Motionless texture below this fraction of the height may belong to a hood that was not found."""
MIN_SUPPORT_FRAC = 0.001
"""The fraction of the image whose texture must pass the camera on each side of its heading."""
TURN_RATIO = 4
"""A match ignores a turn that would move it by this multiple of its flow, and of `MIN_FLOWING_PX`."""
MAX_UNTURNED_FRAC = 0.35
"""A real turn moves the whole image, so a smaller fraction of it ignores the turn."""
MIN_SCENERY_FRAC = 0.01
"""The scenery can show a drive if its texture covers this fraction of the image."""
MAX_STILL_SCENERY_FRAC = 0.4
"""It shows none if a larger fraction of that texture is motionless."""


def is_road_supported(matched: MatchedPair, geometry: TwoView, hidden: Region) -> bool:
    """Return whether matched texture passes a geometry's camera on both sides, outside of `hidden`."""
    pair, matches = matched.pair, matched.matches
    # A false turn can put the heading on one car, whose two ends then pass on both sides.
    turn_px = length(to_pixels(geometry.camera.at_infinity) - pair.pixels)
    flow_px = np.maximum(length(matches.targets - pair.pixels), MIN_FLOWING_PX)
    if _cover(turn_px > TURN_RATIO * flow_px, ~hidden) > MAX_UNTURNED_FRAC:
        return False
    is_clear = can_distinguish(pair, pair.pixels, pair.pixels + find_outward(geometry.camera, pair.pixels))
    is_clear &= (matches.cost < MATCHED_COST) & ~hidden
    count = count_support(geometry.camera, pair.pixels, matches.targets, is_clear, pair.size[1])
    return count >= MIN_SUPPORT_FRAC * is_clear.size


def is_road_refuted(
    picture: Picture, matched: MatchedPair, geometry: TwoView, road: Positions, hidden: Region
) -> bool:
    """Return whether the images favor the matches over the targets `road` of a geometry.

    `hidden` marks the points that are fixed to the camera if the geometry is right.
    """
    pair, matches = matched.pair, matched.matches
    parallax = required(geometry.road) * ~hidden
    is_ground = parallax > 0
    flow_px = length(matches.targets - pair.pixels)
    road_cost = pair.local_cost(road)
    still_cost = pair.local_cost(pair.pixels)
    shows_road = can_distinguish(pair, road, pair.pixels) & (road_cost < MATCHED_COST)
    shows_road &= road_cost < still_cost - CLEAR_GAIN / 2

    # A surface that moves more slowly than the road matches all over, and not only on some vehicles.
    is_slower = is_lagging(matches.targets - pair.pixels, road - pair.pixels) & (flow_px > 2 * MIN_FLOWING_PX)
    is_slower &= (length(matches.targets - road) > APART_PX) & (matches.cost < road_cost - CLEAR_GAIN)
    is_textured = can_distinguish(pair, matches.targets, road) & (matches.cost < MATCHED_COST)
    if _cover(is_slower & is_textured, is_ground) > _cover(shows_road, is_ground) + MAX_TRAFFIC_FRAC:
        return True
    if (
        _cover(is_slower & (matches.cost < EXACT_COST), parallax > NEAR_FRAC * parallax.max())
        > MAX_EXACT_FRAC
    ):
        return True

    # Traffic matches as well as a road does, so no number of such wins outweighs a motionless background.
    street = find_street(pair, geometry, matches.targets, matches.voters & (flow_px > MIN_FLOWING_PX))
    if is_background_stationary(pair, required(geometry.motion).translation, street):
        return True
    is_still = (flow_px < MIN_FLOWING_PX) & (length(road - pair.pixels) > APART_PX)
    is_still &= can_distinguish(pair, pair.pixels, road)
    is_still &= still_cost < np.minimum(road_cost - CLEAR_GAIN, MATCHED_COST)
    is_clear_of_hood = (pair.pixels[1] < HOOD_TOP_FRAC * pair.size[0]) & ~dilate(hidden, 9)
    # Reflections in a windshield are motionless too, but they need a camera that is seen to move.
    has_still_ground = _cover(is_still, is_ground & is_clear_of_hood) > MAX_STILL_FRAC
    return has_still_ground and not _is_scenery_passing(picture, matched, geometry)


def _is_scenery_passing(picture: Picture, matched: MatchedPair, geometry: TwoView) -> bool:
    """Return whether the texture above the horizon moves, and the matches alone show no stationary camera."""
    pair, matches = matched.pair, matched.matches
    height, width = pair.size
    outward = find_outward(geometry.camera, pair.pixels)
    is_scenery = (required(geometry.road) <= 0) & (pair.pixels[1] > TEXT_FRAC * height)
    is_scenery &= (length(outward) > AHEAD_FRAC * width) & (matches.cost < MATCHED_COST)
    is_scenery &= can_distinguish(pair, pair.pixels, pair.pixels + outward)
    is_still = length(matches.targets - pair.pixels) < MIN_FLOWING_PX
    if is_scenery.mean() < MIN_SCENERY_FRAC or _cover(is_still, is_scenery) > MAX_STILL_SCENERY_FRAC:
        return False
    fitted = estimate_two_view(pair, matches.targets, matches.voters, picture.working.hints, picture.options)
    return fitted.status != "standing"


def _cover(mask: Region, region: Region) -> float:
    """Return the fraction of a region that a mask covers."""
    return int(np.count_nonzero(mask & region)) / max(int(np.count_nonzero(region)), 1)
