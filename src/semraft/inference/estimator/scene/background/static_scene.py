"""Estimation of the flow that each pixel would have if it were static."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.background.local_planes import fit_local_planes
from semraft.inference.estimator.scene.background.plane_sweep import sweep
from semraft.inference.estimator.scene.correspondence.affinities import Affinities, spread
from semraft.inference.estimator.scene.correspondence.matches import Matches
from semraft.inference.estimator.scene.correspondence.matching import (
    ImagePair,
    Map,
    Positions,
    Region,
    length,
    local_mean,
)
from semraft.inference.estimator.scene.ego_motion.camera import ParallaxModel
from semraft.inference.estimator.scene.ego_motion.road import find_road, static_matches
from semraft.inference.estimator.scene.ego_motion.two_view import TwoView
from semraft.ops.kernels.side_tasks import SideTask

BELOW_ROAD_FRAC = 0.05
"""How far a static point may lie below the road, as a fraction of the road's parallax. 1 px is added."""
MAX_SWEPT_BELOW_FRAC = 1 / 3
"""The sweep has few false matches, so a plane with more of them below it is a bank beside the road."""
BEYOND_SKY_PX = 0.5
"""How far a match may lie beyond infinite depth. Only a sequence knows that depth so exactly."""
MIN_KNOWN_POINTS = 50
FLAT_SLOPE = 0.4
"""The gradient along the epipolar lines, in gray levels per pixel, below which a region is flat. Compression
makes it match at zero flow."""
MEASURED_SLOPE = 0.7
"""The gradient above which a match is evidence for lower ground."""
FLAT_VOTE = 0.3
"""The weight with which a flat point counts against lower ground, so stray matches cannot dent a road."""
COPIED_SLOPE = 0.5
"""An encoder copies fainter texture from anywhere in the preceding frame, so its matches are arbitrary."""
ROAD_SEARCH_FACTOR, KNOWN_ROAD_FACTOR = 1.5, 0.5
"""The factors on that gradient in the search for the road, and where a known road bounds the matches."""
REMNANT_TEXTURE = 0.7
"""The standard deviation of the gray levels that removed noise leaves in a blank region."""


def solve_static_scene(
    pair: ImagePair, geometry: TwoView, matches: Matches, search_road: bool
) -> tuple[Positions, Region, Map | None]:
    """Find the parallax of every point from the matches, a plane sweep and local planes.

    With `search_road`, the road is searched for again, because the sweep also matches what the flow missed.

    Returns:
        The target that each point would have if it were static, the mask of the matched points, and the road.
    """
    camera = geometry.camera
    road = geometry.road
    affinities = matches.affinities
    slopes = SideTask(_slope_along_lines, pair, camera)
    flow_parallax, px_per_unit, on_line = static_matches(pair.pixels, camera, matches.targets)
    slope = slopes.result()
    lowest = np.full_like(flow_parallax, -1e3)
    if road is not None:
        is_flat = (road > 0) & (slope < FLAT_SLOPE)
        lowest = np.where(is_flat, road * (1 - BELOW_ROAD_FRAC) - 1 / px_per_unit, lowest)
    known = matches.trusted & on_line & (flow_parallax > lowest)
    if known.sum() < MIN_KNOWN_POINTS:
        return camera.targets(np.maximum(flow_parallax, lowest)), known, road

    is_road_known = road is not None and not search_road
    parallax, reliable = sweep(
        pair, camera, flow_parallax, px_per_unit, known, lowest, affinities, is_road_known
    )
    known = reliable & matches.usable & (pair.texture >= REMNANT_TEXTURE * pair.levels.noisiness)
    targets = camera.targets(parallax)
    measured = known & (length(targets - pair.pixels) > 1)
    copied_slope = COPIED_SLOPE * pair.levels.copied_texture
    known &= slope >= copied_slope * (KNOWN_ROAD_FACTOR if is_road_known else 1)
    if is_road_known:  # An edge along the epipolar lines, such as a roof, also matches at such a depth.
        known &= parallax * px_per_unit > -BEYOND_SKY_PX
    if search_road:
        voters = measured & matches.textured & (slope >= ROAD_SEARCH_FACTOR * copied_slope)
        swept_road = find_road(pair, camera, targets, voters, MAX_SWEPT_BELOW_FRAC)
        if swept_road is not None:
            road = swept_road

    floor = np.full_like(flow_parallax, -1e3)
    if road is not None:
        ground = _lower_ground(road, parallax, measured, slope, affinities)
        floor = np.where(road > 0, ground, floor)
        known &= parallax > floor * (1 - BELOW_ROAD_FRAC) - 1 / px_per_unit
    if known.sum() < MIN_KNOWN_POINTS:
        return camera.targets(np.maximum(parallax, floor)), known, road

    # An extrapolated plane may not leave the range of the sweep, nor sink below the road.
    filled = fit_local_planes(parallax, known, px_per_unit, affinities, camera.epipole, road, ~known)
    filled = np.maximum(filled.clip(parallax.min(), parallax.max()), floor)
    return camera.targets(cv2.medianBlur(np.where(known, parallax, filled), 5)), known, road


def refill_static_scene(
    geometry: TwoView, static: Positions, matched: Region, matches: Matches
) -> tuple[Positions, Region]:
    """Interpolate the static scene again, with `matches` that know the objects' outlines.

    Returns:
        The targets and the matched points.
    """
    camera = geometry.camera
    known = matched & matches.usable
    if geometry.status != "driving" or known.sum() < MIN_KNOWN_POINTS:
        return static, matched
    parallax, px_per_unit = camera.parallax(static)
    background = matches.objects == 0
    filled = fit_local_planes(
        parallax, known, px_per_unit, matches.affinities, camera.epipole, geometry.road, ~known
    )
    filled = filled.clip(parallax.min(), parallax.max())
    if geometry.road is not None:
        filled = np.where(background, np.maximum(filled, np.minimum(parallax, geometry.road)), filled)
    return camera.targets(cv2.medianBlur(np.where(known, parallax, filled), 5)), known


def _lower_ground(road: Map, parallax: Map, measured: Region, slope: Map, affinities: Affinities) -> Map:
    """Return the road's parallax, reduced where the matches show that the ground is lower."""
    # Much lower matches are reflections or traffic.
    is_evidence = measured & (slope > MEASURED_SLOPE) & (road > 0) & (parallax > road / 4)
    drop = is_evidence * (1 - parallax / np.maximum(road, 1e-6)).clip(0, 1)
    votes = is_evidence + np.float32(FLAT_VOTE) * (slope < FLAT_SLOPE)
    return np.asarray(road * (1 - spread(drop[None], votes, affinities)[0]))


def _slope_along_lines(pair: ImagePair, camera: ParallaxModel) -> Map:
    """Return the local gradient along the epipolar lines, without which depth cannot be measured."""
    along = pair.pixels * camera.epipole[2] - camera.epipole[:2, None, None]
    gray = np.ascontiguousarray(pair.sources[..., 3])
    slope = cv2.Sobel(gray, -1, 1, 0) * along[0] + cv2.Sobel(gray, -1, 0, 1) * along[1]
    return local_mean(np.abs(slope) / (16 * pair.levels.artifact_gain * length(along) + np.float32(1e-3)), 5)
