"""The rigid-scene refinement, which runs the steps of this package in order."""

import math
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.inference.classical import refine_variationally
from semraft.inference.rigid.camera import MovingCamera, estimate_camera
from semraft.inference.rigid.edges import sharpen_edges
from semraft.inference.rigid.links import correct_model, find_links
from semraft.inference.rigid.matching import (
    NEUTRAL_COST,
    ImagePair,
    Region,
    dilate,
    is_inside,
    length,
    local_mean,
    prepare_pair,
)
from semraft.inference.rigid.moving import find_moving
from semraft.inference.rigid.objects import ObjectIds, move_objects
from semraft.inference.rigid.road import find_hood
from semraft.inference.rigid.selection import choose_non_static
from semraft.inference.rigid.static_scene import depth_from_flow, solve_static_scene
from semraft.inference.rigid.unlabeled import HULL_BONUS, add_unlabeled_objects
from semraft.sample import Image

AnyFlow = Float32[np.ndarray, "_ _ 2"]

MAX_TRUSTED_COST = 0.7
"""Flow is trusted if its endpoint is inside the image and its local matching cost is below this value."""
OUTLINE_PX = 7
"""The width of the band along an object's outline in which flow mixes the object and its background."""
MODEL_PX, MODEL_FRAC = 2.0, 0.05
"""Maximum distance of kept flow from a motion model: a constant, plus a fraction of the flow's length."""
MIN_RIGID_FRAC, MIN_DRIVE_FRAC = 0.7, 0.5
"""Minimum fraction of the trusted flow that must fit the camera motion, in general and in driving scenes."""
MAX_STANDING_PX = 3.0
"""Background motion below which a non-translating camera counts as stationary rather than panning."""
MAX_WORKING_PIXELS = 1_000_000
"""Larger images are downscaled for the refinement, because all pixel thresholds assume this size."""

DRIVE_MARGIN, LABELED_MARGIN, CAUTIOUS_MARGIN = 0.05, 0.2, -0.03
"""The margins by which the given flow must match better than the static scene to be kept. They apply to a
driving scene without labels, to any scene with labels, and to all other scenes."""


class Refinement(NamedTuple):
    """The refined flow and the estimated properties of the scene."""

    flow: AnyFlow
    moving: Region
    """The mask of independently moving pixels."""


def refine(
    image1: Image, image2: Image, flow: AnyFlow, objects: ObjectIds | None, drive_only: bool = False
) -> Refinement | None:
    """Refine a finite flow, or return None if most of it does not fit one rigid scene.

    With `drive_only`, also return None, before any costly step, if the camera does not move along a road.
    """
    height, width = flow.shape[:2]
    # No match lies farther away than this, and the limit keeps all products finite.
    flow = np.clip(flow, -4 * max(height, width), 4 * max(height, width))
    shrink = math.ceil(math.sqrt(height * width / MAX_WORKING_PIXELS))
    if shrink == 1:
        found = _refine_pair(prepare_pair(image1, image2), flow, objects, drive_only)
    else:
        found = _refine_smaller(image1, image2, flow, objects, drive_only, shrink)
    return found and found._replace(flow=refine_variationally(image1, image2, found.flow, iterations=2))


def _refine_pair(
    pair: ImagePair, flow: AnyFlow, labels: ObjectIds | None, drive_only: bool
) -> Refinement | None:
    objects = np.zeros(pair.size, np.int32) if labels is None else labels
    background, off_outlines = objects == 0, ~_outlines(objects)
    ends = np.ascontiguousarray(pair.pixels + flow.transpose(2, 0, 1))
    cost = local_mean(pair.cost(ends), 7)
    speed_px = length(ends - pair.pixels)
    hood = find_hood(speed_px)
    trusted = off_outlines & ~hood & ~dilate(~is_inside(ends, pair.size) | (cost > MAX_TRUSTED_COST), 5)

    estimate = estimate_camera(pair.pixels, ends, trusted & background & (cost < NEUTRAL_COST))
    if estimate is None:
        return None
    camera, rigid_frac = estimate
    road = None
    if isinstance(camera, MovingCamera):
        depth = depth_from_flow(pair.pixels, camera, ends, trusted, background)
        road = depth.road
    if rigid_frac < (MIN_RIGID_FRAC if road is None else MIN_DRIVE_FRAC) or (drive_only and road is None):
        return None

    links = find_links(pair.image1, labels)
    tolerance = MODEL_PX + MODEL_FRAC * speed_px
    if isinstance(camera, MovingCamera):
        scene = solve_static_scene(pair, camera, depth, ends, background, off_outlines, links)
        shows_traffic = camera.looks_ahead
        # Dense traffic can hide the road.
        drives_ahead = camera.looks_ahead and (road is not None or camera.sees_depth)
    else:
        scene = correct_model(camera.ends, ends, trusted, tolerance, links)
        drives_ahead = False
        shows_traffic = bool(np.median(length(camera.ends - pair.pixels)[::8, ::8]) < MAX_STANDING_PX)
    if scene is None:
        return None

    has_own_motion = np.zeros(pair.size, bool)
    margin = np.full(pair.size, DRIVE_MARGIN if drives_ahead else CAUTIOUS_MARGIN, np.float32)
    if not background.all():
        scene, has_own_motion = move_objects(pair, objects, scene, ends, trusted, tolerance, links)
        margin[:] = LABELED_MARGIN
    if shows_traffic:
        ends, cores = add_unlabeled_objects(
            pair, ends, scene, ~has_own_motion & ~hood, crossing_only=road is None
        )
        margin[cores] = -HULL_BONUS
    result = np.where(choose_non_static(pair, scene, ends, margin, links) | hood, ends, scene)
    refined = np.dstack(tuple(result - pair.pixels))
    if drives_ahead:  # The outlines of labeled objects are more reliable than colors.
        refined = sharpen_edges(pair.image1, refined, ~dilate(~off_outlines, OUTLINE_PX))
    return Refinement(refined, find_moving(pair.pixels, result, camera, road, objects) & ~hood)


def _outlines(objects: ObjectIds) -> Region:
    square = np.ones((OUTLINE_PX, OUTLINE_PX), np.uint8)
    return np.asarray(cv2.morphologyEx(objects.astype(np.float32), cv2.MORPH_GRADIENT, square) > 0)


def _refine_smaller(
    image1: Image, image2: Image, flow: AnyFlow, objects: ObjectIds | None, drive_only: bool, shrink: int
) -> Refinement | None:
    """Refine the flow at a reduced resolution, and keep the given flow wherever the change is small."""
    size = flow.shape[1::-1]
    small = size[0] // shrink, size[1] // shrink
    growth = np.divide(size, small).astype(np.float32)
    small1, small2, small_flow = (
        np.asarray(cv2.resize(array, small, interpolation=cv2.INTER_AREA)) for array in (image1, image2, flow)
    )
    if objects is not None:
        objects = np.asarray(cv2.resize(objects, small, interpolation=cv2.INTER_NEAREST_EXACT))
    found = _refine_pair(prepare_pair(small1, small2), small_flow / growth, objects, drive_only)
    if found is None:
        return None
    refined = cv2.resize(found.flow * growth, size, interpolation=cv2.INTER_NEAREST_EXACT)
    is_near = length((refined - flow).transpose(2, 0, 1)) < shrink / 2
    moving = cv2.resize(found.moving.astype(np.uint8), size, interpolation=cv2.INTER_NEAREST_EXACT) > 0
    return Refinement(np.where(is_near[..., None], flow, refined), moving)
