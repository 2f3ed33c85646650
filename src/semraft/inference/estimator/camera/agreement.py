"""Reconciliation of a pair's scene with the ego-motion that is estimated over the drive."""

from dataclasses import replace

import numpy as np

from semraft.inference.estimator.camera.travel import Travel
from semraft.inference.estimator.scene.correspondence.matching import Map
from semraft.inference.estimator.scene.ego_motion.camera import to_parallax_model
from semraft.sample.geometry.types import CameraMotion, Scene

SAMPLES_PER_SIDE = 40
REASONS = {
    "driving": "the scenery spreads from one point",
    "standing": "the scenery has rested for half a second",
    "unknown": "the last half second shows neither a drive nor a stop",
}


def adopt_travel(scene: Scene, travel: Travel) -> Scene:
    """Give a scene the drive's state and camera motion. Only a camera that drives has a depth."""
    if scene.camera is None:
        return scene
    if travel.state != scene.status:
        scene = replace(scene, status=travel.state, reason=REASONS[travel.state], inverse_depth=None)
    if travel.camera is None:
        return scene
    inverse_depth = scene.inverse_depth
    if inverse_depth is not None:
        inverse_depth = _convert_depth(scene, inverse_depth, travel.camera)
    return replace(scene, camera=travel.camera, inverse_depth=inverse_depth)


def _convert_depth(scene: Scene, inverse_depth: Map, camera: CameraMotion) -> Map:
    """Return the inverse depth that explains the static flow under another fit of the same motion.

    The two differ by a factor and a plane. Fitting those avoids the noise near the focus of expansion.
    """
    height, width = inverse_depth.shape
    grid = np.s_[:: 1 + height // SAMPLES_PER_SIDE, :: 1 + width // SAMPLES_PER_SIDE]
    rows, columns = (axis.astype(np.float32) for axis in np.ogrid[:height, :width])
    pixels = np.stack(np.broadcast_arrays(columns[:, grid[1]], rows[grid[0]]))
    on_grid = to_parallax_model(camera.intrinsics, camera.rotation, camera.translation, pixels)
    wanted, weights = on_grid.parallax(pixels + scene.static_flow[grid].transpose(2, 0, 1))
    weights = (weights * (inverse_depth[grid] != 0)).ravel()
    terms = np.stack([inverse_depth[grid], *pixels, np.ones_like(wanted)]).reshape(4, -1).astype(float)
    solution = np.linalg.lstsq((terms * weights).T, wanted.ravel() * weights)[0]
    factor, by_x, by_y, offset = solution.astype(np.float32)
    converted = factor * inverse_depth + by_x * columns + (by_y * rows + offset)
    return np.asarray(np.maximum(converted, 0) * (inverse_depth != 0))
