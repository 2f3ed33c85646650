"""Estimation of the flow that each pixel would have if it were static."""

import numpy as np

from semraft.scene.affinities import fit_local_planes
from semraft.scene.matches import Matches
from semraft.scene.matching import ImagePair, Positions, Region
from semraft.scene.plane_sweep import sweep
from semraft.scene.road import static_matches
from semraft.scene.two_view import TwoView

BELOW_ROAD_FRAC = 0.05
"""How far a static point may lie below the road, as a fraction of the road's parallax. 1 px is added."""
SAME_PX = 1.0
"""A match is kept where the sweep agrees within this distance, because it has more detail."""
OBJECT_RELIEF_PX = 2.0
"""A match on an object that is farther than this from the local plane is treated as a reflection."""
LEAVING_FRAC = 0.7
"""A pixel whose flow leaves the image keeps at least this fraction of its parallax.

No match can confirm such flow, and a plane that is extrapolated to the border can tilt away to any depth.
"""
MIN_KNOWN_POINTS = 50


def solve_static_scene(pair: ImagePair, geometry: TwoView, matches: Matches) -> tuple[Positions, Region]:
    """Find the parallax of every point from the matches, a plane sweep and local planes.

    Returns:
        The target that each point would have if it were static, and the mask of the matched points.
    """
    camera, background = geometry.camera, matches.objects == 0
    given, px_per_unit, on_line = static_matches(pair.pixels, camera, matches.targets)
    floor = np.full_like(given, -1e3)
    if geometry.road is not None:
        floor = np.where(background & (geometry.road > 0), geometry.road, floor)
    lowest = floor * (1 - BELOW_ROAD_FRAC) - 1 / px_per_unit
    known = matches.trusted & on_line & (given > lowest)
    if known.sum() < MIN_KNOWN_POINTS:
        return camera.targets(np.maximum(given, floor)), known

    found, reliable = sweep(pair, camera, given, px_per_unit, known, lowest, matches.affinities)
    confirmed = known & (np.abs(found - given) * px_per_unit < SAME_PX)
    parallax = np.where(confirmed, given, found)
    known = confirmed | (reliable & matches.usable & (found > lowest))

    # An extrapolated plane may not leave the range of the sweep, nor sink below the road.
    filled = fit_local_planes(parallax, known, px_per_unit, matches.affinities)
    filled = np.where(pair.contains(matches.targets), filled, np.maximum(filled, LEAVING_FRAC * given))
    filled = np.maximum(filled.clip(found.min(), found.max()), floor)
    known &= background | (np.abs(filled - parallax) * px_per_unit < OBJECT_RELIEF_PX)
    return camera.targets(np.where(known, parallax, filled)), known
