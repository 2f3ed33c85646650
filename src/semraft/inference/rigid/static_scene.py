"""Estimation of the flow that each pixel would have if it were static."""

from typing import NamedTuple

import numpy as np

from semraft.inference.rigid.camera import MovingCamera
from semraft.inference.rigid.links import Links, fit_local_planes
from semraft.inference.rigid.matching import ImagePair, Map, Positions, Region, is_inside, length
from semraft.inference.rigid.plane_sweep import sweep
from semraft.inference.rigid.road import find_road

LINE_PX, LINE_FRAC = 1.0, 0.02
"""Maximum distance of static flow from its epipolar line: a constant, plus a fraction of its length."""
BELOW_ROAD_FRAC = 0.05
"""How far a static point may lie below the road, as a fraction of the road's parallax. 1 px is added."""
SAME_PX = 1.0
"""The given flow is kept where the sweep agrees within this distance, because it has more detail."""
OBJECT_RELIEF_PX = 2.0
"""A match on an object that is farther than this from the local plane is treated as a reflection."""
LEAVING_FRAC = 0.7
"""A pixel whose given flow leaves the image keeps at least this fraction of its parallax.

No match can confirm such flow, and a plane that is extrapolated to the border can tilt away to any depth.
"""
MIN_KNOWN_PIXELS = 200


class Depth(NamedTuple):
    """The depth of the static scene, as estimated from the given flow."""

    parallax: Map
    px_per_unit: Map
    """The flow that one unit of parallax causes."""
    known: Region
    """The mask of pixels whose flow is trusted and lies on its epipolar line."""
    road: Map | None
    """The parallax of the road's plane, if a road was found."""


def depth_from_flow(
    pixels: Positions, camera: MovingCamera, ends: Positions, trusted: Region, background: Region
) -> Depth:
    """Project the given flow onto its epipolar lines, and search for the road among the background pixels."""
    parallax, px_per_unit = camera.parallax(ends)
    known = trusted & (length(camera.ends(parallax) - ends) < LINE_PX + LINE_FRAC * length(ends - pixels))
    # From a camera that moves sideways, a rotation cannot be distinguished from a shift of the horizon.
    road = find_road(pixels, parallax, px_per_unit, known & background) if camera.looks_ahead else None
    return Depth(parallax, px_per_unit, known, road)


def solve_static_scene(
    pair: ImagePair,
    camera: MovingCamera,
    depth: Depth,
    ends: Positions,
    background: Region,
    off_outlines: Region,
    links: Links,
) -> Positions | None:
    """Find the parallax of every pixel from the given flow, a plane sweep and local planes.

    Args:
        pair: The images.
        camera: The camera's motion.
        depth: The depth that was estimated from the given flow.
        ends: The endpoints of the given flow.
        background: The pixels outside all labeled objects.
        off_outlines: The pixels that are not next to an object's outline, where matches mix two surfaces.
        links: The links of image 1.

    Returns:
        The endpoint that each pixel would have if it were static, or None if hardly any trusted flow fits the
        camera.
    """
    given, px_per_unit, known, road = depth
    floor = np.full_like(given, -1e3)
    if road is not None:
        floor = np.where(background & (road > 0), road, floor)
    lowest = floor * (1 - BELOW_ROAD_FRAC) - 1 / px_per_unit
    known = known & (given > lowest)
    if known[::2, ::2].sum() < MIN_KNOWN_PIXELS:
        return None

    found, reliable = sweep(pair, camera, given, px_per_unit, known, lowest, links)
    confirmed = known & (np.abs(found - given) * px_per_unit < SAME_PX)
    parallax = np.where(confirmed, given, found)
    known = confirmed | (reliable & off_outlines & (found > lowest))

    # An extrapolated plane may not leave the range of the sweep, nor sink below the road.
    filled = fit_local_planes(parallax, known, px_per_unit, links)
    filled = np.where(is_inside(ends, pair.size), filled, np.maximum(filled, LEAVING_FRAC * given))
    filled = np.maximum(filled.clip(found.min(), found.max()), floor)
    known &= background | (np.abs(filled - parallax) * px_per_unit < OBJECT_RELIEF_PX)
    return camera.ends(np.where(known, parallax, filled))
