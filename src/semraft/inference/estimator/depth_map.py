"""The depth map of a drive, restricted to the pixels whose depth was measured.

The flow gives every pixel a parallax, even where it was only interpolated or belongs to a moving object. The
inverse depth of such pixels is set to 0, which is NaN in meters.
"""

from collections.abc import Sequence
from copy import deepcopy
from dataclasses import replace
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.estimator.scene.correspondence.matching import (
    Map,
    Positions,
    Region,
    dilate,
    length,
    local_mean,
    transform,
)
from semraft.inference.estimator.scene.ego_motion.consistency import MOVING_PX
from semraft.inference.estimator.scene.foreground.boxes import rate_boxes
from semraft.inference.estimator.scene.foreground.objects import object_masks
from semraft.inference.estimator.tracking.reading import Reading
from semraft.sample import Image, required
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import interpolate, reduced_size, resize_mask, scaling, shrink
from semraft.sample.geometry.types import CameraMotion, Scene, SceneOptions
from semraft.sample.instances import Instances, connected_parts

GRID_PIXELS = 120_000
"""The measurements are checked on a grid of at most this size."""
MIN_PARALLAX_PX = 1.25
"""With less flow from the camera's translation, a car that keeps its distance looks like the road."""
FLAT_SLOPE = 1.0
"""The gradient along the epipolar lines, in gray levels per grid step, below which no depth is measured."""
MIN_FLAT_SIDE = 5
"""A smaller flat region, in grid steps, has the depth of the texture around it."""
MAX_PATCH_SIDE = 11
"""The same holds for an enclosed region below this size, such as a patch of wall, unless it may be sky."""
SKY_FRAC = 0.6
"""A region may be sky if its blue channel reaches this fraction of the image's brightest blue."""
SUNKEN_FRAC = 0.3
"""A point with this much less parallax than the road behind it belongs to a vehicle that drives ahead."""
SAME_FRAC = 0.25
"""The points above belong to that vehicle while their parallax differs by less than this fraction."""
NEAREST_FRAC = 0.2
"""This fraction of an object's pixels is taken as its nearest side."""
AGREEMENT_FRAC = 0.05
"""A stationary object's parallax is scaled until it gives the object's distance within this fraction."""


class DepthSources(NamedTuple):
    """The inputs, besides the scene, that determine the depth of a pair."""

    image: Image
    """The first frame, at the size at which it was solved."""
    fixed: Region
    """The scene's pixels that are fixed to the camera."""
    road: RoadMotion | None = None
    distance_m: float | None = None
    """The distance that the camera has moved."""
    objects: Instances | None = None
    readings: Sequence[Reading] = ()


def keep_measured_depth(scene: Scene, sources: DepthSources) -> Scene:
    """Return a scene with the drive's camera, whose depth is checked when it is first read."""
    if scene.inverse_depth is None:
        return scene
    parallax = scene.inverse_depth
    # The caller may change these before reading the depth.
    moving = scene.moving.copy()
    camera = deepcopy(required(scene.camera))

    def measure() -> Map:
        is_measured = _find_measured(parallax, moving, camera, sources)
        inverse_depth = parallax * resize_mask(is_measured, moving.shape)
        _place_objects(inverse_depth, moving, sources)
        return np.asarray(inverse_depth * ~sources.fixed)

    checked = replace(scene)
    checked._defer(inverse_depth=measure)
    return checked


def _find_measured(parallax: Map, moving: Region, camera: CameraMotion, sources: DepthSources) -> Region:
    """Exclude the sky, points with too little parallax, and traffic that looks static, on a coarse grid."""
    size = reduced_size(moving.shape, GRID_PIXELS)
    px_per_step = reduced_size(sources.image.shape, SceneOptions().max_pixels)[1] / size[1]
    camera = camera.warped(scaling(moving.shape, size))
    depth = interpolate(parallax, size)
    moving = resize_mask(moving, size)
    pixels = np.indices(size, np.float32)[::-1]
    epipole = (camera.intrinsics @ camera.translation).astype(np.float32)
    along = epipole[:2, None, None] - pixels * epipole[2]
    px_per_unit = px_per_step * length(along)
    plane = np.zeros(3) if sources.road is None else np.linalg.solve(camera.intrinsics.T, sources.road.plane)
    ground = transform(plane[None], pixels)[0]  # The road's inverse depth is negative above the horizon.

    is_measured = depth * px_per_unit > MIN_PARALLAX_PX
    # Flat road has the depth of the road's plane.
    is_measured &= (ground > 0) | ~_is_flat(sources.image, along)
    is_measured &= ~_drives_ahead(depth, ground, px_per_unit, moving)
    # The flow at the rim of a moving region mixes two motions.
    is_measured &= ~dilate(moving, 5)
    return np.asarray(is_measured | _has_visible_base(moving, resize_mask(sources.fixed, size)))


def _place_objects(inverse_depth: Map, moving: Region, sources: DepthSources) -> None:
    """Give each labeled object the distance of its track, in place."""
    if sources.objects is None or not sources.readings or not sources.distance_m:
        return
    ids = resize_mask(sources.objects.ids, moving.shape)
    is_core = rate_boxes(ids, ids > 0)[1] > -0.5
    to_frame = scaling(ids.shape, sources.objects.ids.shape)
    for box, mask in object_masks(ids):
        reading = sources.readings[ids[box][mask][0] - 1]
        window = inverse_depth[box]
        # The corners of a box show the background, unless they move.
        on_object = mask & (is_core[box] | moving[box])
        if reading.moves or (reading.distance_m is not None and not reading.is_stationary):
            window[mask] = 0
        if reading.distance_m is None:
            continue
        nearest = sources.distance_m / reading.distance_m
        is_measured = on_object & (window > 0)
        if is_measured.any():
            ratio = np.quantile(window[is_measured], 1 - NEAREST_FRAC) / nearest
            window[is_measured] *= np.clip(ratio, 1 - AGREEMENT_FRAC, 1 + AGREEMENT_FRAC) / ratio
        columns = np.arange(box[1].start, box[1].stop) * to_frame[0, 0] + to_frame[0, 2]
        shape = 1 if reading.expected_body is None else reading.expected_body.nearness(columns)
        np.copyto(window, nearest * shape, "unsafe", on_object & ~is_measured)


def _is_flat(image: Image, along: Positions) -> Region:
    """Find the open or bright regions without texture along the epipolar lines, up to their edges."""
    gray = shrink(to_gray(image), along.shape[1:])
    x, y = (cv2.Sobel(gray, cv2.CV_32F, at, 1 - at, scale=1 / 8) for at in (1, 0))
    is_textured = local_mean(np.abs(x * along[0] + y * along[1]), 3) > FLAT_SLOPE * length(along)
    cores = ~dilate(is_textured, MIN_FLAT_SIDE - 2)
    blue = shrink(cv2.extractChannel(image, 2), gray.shape)
    may_be_sky = (blue > SKY_FRAC * np.quantile(blue[::4, ::4], 0.98)) | ~dilate(~cores, MAX_PATCH_SIDE)
    may_be_sky[0] = True
    count, parts = connected_parts(cores, connectivity=4)
    is_open = np.bincount(parts[may_be_sky & cores], minlength=count) > 0
    return dilate(is_open[parts], MIN_FLAT_SIDE + 2)


def _drives_ahead(depth: Map, ground: Map, px_per_unit: Map, moving: Region) -> Region:
    """Find the objects that would lie below the road if they were static, including their upper parts."""
    is_sunken = (depth < (1 - SUNKEN_FRAC) * ground) & ((ground - depth) * px_per_unit > MOVING_PX / 2)
    is_sunken = dilate(~dilate(~is_sunken | moving, 3), 3)
    is_ahead = is_sunken.copy()
    foot = np.zeros(depth.shape[1], np.float32)
    rows = np.flatnonzero(is_sunken.any(axis=1))
    for row in range(rows[-1] if len(rows) else 0, 0, -1):
        foot = np.where(is_sunken[row], depth[row], foot)
        is_ahead[row - 1] |= is_ahead[row] & (np.abs(depth[row - 1] - foot) < SAME_FRAC * foot)
        if row <= rows[0] and not is_ahead[row - 1].any():
            break
    return is_ahead


def _has_visible_base(moving: Region, fixed: Region) -> Region:
    """Return the moving regions whose lowest row is hidden by neither the image's border nor the hood."""
    _, parts = cv2.connectedComponents(moving.view(np.uint8))
    is_cut = dilate(fixed, 5)
    is_cut[-2:] = True
    return np.asarray(moving & ~np.isin(parts, np.unique(parts[is_cut])))
