"""A scene's depth moves on with its pixels, and the camera's next motion turns it into the next flow."""

from dataclasses import replace
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.carrying.camera_fit import fit_camera
from semraft.inference.estimator.carrying.sources_numba import find_sources
from semraft.inference.estimator.hints import Hints, RoadMotion
from semraft.inference.estimator.scene.correspondence.corners import Points
from semraft.inference.estimator.scene.correspondence.matching import (
    Map,
    Positions,
    length,
    sample,
    transform,
)
from semraft.inference.estimator.scene.ego_motion.camera import find_nearest_parallax, to_parallax_model
from semraft.sample import required
from semraft.sample.geometry.types import CameraMotion, Region, Scene

ROAD_FRAC = 0.15
"""A point lies on the road if its flow differs from the road's by less than this fraction."""
MOVING_NEARNESS = np.float32(0.02)
"""A moving object has the inverse depth of its base, and hides the scene up to this much above it."""


class ExpectedScene(NamedTuple):
    """A scene as the preceding pair predicts it."""

    scene: Scene
    on_road: Region
    sources: Positions
    """Where each point was in the preceding pair."""


def predict_scene(
    previous: Scene, pixels: Positions, starts: Points, ends: Points, hints: Hints
) -> ExpectedScene | None:
    """Predict the next pair's scene, or return None if its tracked corners contradict the prediction.

    The flow that the depth does not explain, such as that of a crossing car, is kept with its pixels.
    All arguments are in the pixels of `previous`.
    """
    camera = required(previous.camera)
    depth = np.zeros_like(pixels[0]) if previous.inverse_depth is None else previous.inverse_depth
    model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    targets = pixels + previous.flow.transpose(2, 0, 1)
    # A point comes nearer only as fast as its own flow shows. A car that keeps its distance does not.
    approach = np.minimum(model.parallax(targets)[0].clip(0), depth)
    remainder = targets - model.targets(approach)
    depth_ratio = np.maximum(model.at_infinity[2] + approach * model.epipole[2], np.float32(1e-3))
    nearest = find_nearest_parallax(depth)
    next_approach, next_depth = (np.minimum(values / depth_ratio, nearest) for values in (approach, depth))

    # What seems to lie below the road, such as a car ahead, hides the road.
    road = hints.road
    ground = np.zeros_like(depth) if road is None else _to_inverse_depth(road, pixels).clip(0)
    nearness = np.maximum(depth, ground) + MOVING_NEARNESS * previous.moving
    sources = np.empty_like(pixels)
    find_sources(previous.flow, nearness, sources)
    warped = sample(cv2.merge([next_approach, *remainder, previous.confidence]), sources)
    moving = sample(previous.moving * np.uint8(255), sources) > 127

    is_static = ~moving[*np.rint(starts).astype(int).T[::-1]]
    if not is_static.any():
        return None
    starts, ends = starts[is_static], ends[is_static]
    at_corners = sample(warped, starts.T[:, None].astype(np.float32))[0]
    if (fit := fit_camera(camera, starts, ends - at_corners[:, 1:3], at_corners[:, 0])) is None:
        return None
    camera, distance = fit
    approach, remainder_x, remainder_y, confidence = (
        np.asarray(plane, np.float32) for plane in cv2.split(warped)
    )
    depth = sample(next_depth, sources) * np.float32(distance)
    model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    static = model.targets(depth) - pixels
    flow = model.targets(approach * np.float32(distance)) - pixels + np.stack([remainder_x, remainder_y])

    on_road = np.zeros_like(moving)
    if road is not None:
        # The drive measures the road in each pair, whereas the corners lie far away and may drift.
        road_flow = _to_flow(road.camera, pixels, ground)
        on_road = (ground > 0) & ~moving & (length(flow - road_flow) < ROAD_FRAC * length(road_flow))
        if hints.veiled is not None:
            on_road |= hints.veiled & ~moving
        for values, on_plane in ((flow, road_flow), (static, road_flow), (depth, ground)):
            np.copyto(values, on_plane, where=on_road)
    scene = replace(
        previous,
        flow=cv2.merge([*flow]),
        confidence=confidence,
        moving=moving,
        camera=camera,
        inverse_depth=None if previous.inverse_depth is None else depth,
        static_flow=cv2.merge([*static]),
    )
    return ExpectedScene(scene, on_road, sources)


def _to_inverse_depth(road: RoadMotion, pixels: Positions) -> Map:
    """Evaluate the road's plane, which is negative above the horizon."""
    return np.asarray(transform(np.linalg.solve(road.camera.intrinsics.T, road.plane)[None], pixels)[0])


def _to_flow(camera: CameraMotion, pixels: Positions, inverse_depth: Map) -> Positions:
    model = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    return np.asarray(model.targets(inverse_depth) - pixels)
