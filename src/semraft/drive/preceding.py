"""The depth of the preceding pair, for static pixels that leave the image or become hidden.

Such a pixel has no match in image 2, but it usually had one in the frame before image 1.
"""

from dataclasses import replace

import cv2
import numpy as np

from semraft.geometry.sizes import resize, resize_flow
from semraft.geometry.types import CameraMotion, Scene
from semraft.sample import Image, required
from semraft.scene.matching import Map, Positions, Region, length, local_mean, sample, transform

GRID_PIXELS = 40_000
"""The depth is carried on a grid of about this size."""
STATIC_PX, STATIC_FRAC = 1.5, 0.05
"""Flow is static within this distance of the static flow: a constant, plus a fraction of its length."""
MIN_CONFIDENCE = 0.5
MIN_AGREEING_FRAC = 0.6
"""The fraction of the points that both pairs have matched whose depths must agree."""
MISMATCH = 6.0
"""The mean difference of gray levels above which a point is hidden in image 2, or its flow is wrong."""


def use_preceding(previous: Scene, scene: Scene, image1: Image, image2: Image) -> Scene:
    """Correct the static pixels of a scene that have no match in image 2.

    Args:
        previous: The scene of the pair that ends with `image1`, without this correction.
    """
    full = scene.moving.shape
    if previous.inverse_depth is None or scene.inverse_depth is None or previous.moving.shape != full:
        return scene
    step = max(round((full[0] * full[1] / GRID_PIXELS) ** 0.5), 1)
    size = max(full[0] // step, 1), max(full[1] // step, 1)
    scale = full[1] / size[1]
    before, now = previous.resized(size), scene.resized(size)
    pixels = np.ascontiguousarray(np.indices(size, np.float32)[::-1])
    carried, trust = _carry_forward(before, pixels, scale)
    camera, depth = required(now.camera), required(now.inverse_depth)
    static, targets = (pixels + flow.transpose(2, 0, 1) for flow in (now.static_flow, now.flow))
    epipole = (camera.intrinsics @ camera.translation).astype(np.float32)
    along = epipole[:2, None, None] - static * epipole[2]
    ratio = _depth_ratio(camera, pixels, depth)
    is_fixed = ~now.flow.any(axis=2) & (depth == 0)
    usable = (trust > MIN_CONFIDENCE) & ~now.moving & ~is_fixed
    in_view = _is_visible(targets, is_fixed)
    tolerance = (STATIC_PX / scale + STATIC_FRAC * length(static - pixels)) * ratio / (length(along) + 1e-3)
    both = usable & in_view & (now.confidence > MIN_CONFIDENCE)
    expected = _align(carried, depth, tolerance, pixels, both)
    if expected is None:
        return scene
    change = expected - depth
    proposed = static + change * along / np.maximum(ratio + change * epipole[2], np.float32(0.2))

    first, second = (
        resize(cv2.cvtColor(x, cv2.COLOR_RGB2GRAY), size).astype(np.float32) for x in (image1, image2)
    )
    mismatch = local_mean(np.abs(sample(second, np.ascontiguousarray(targets)) - first), 3)
    unmatched = ~in_view | ~_is_visible(proposed, is_fixed) | (mismatch > MISMATCH)
    better = usable & unmatched & ((trust > now.confidence) | ~in_view)
    if not better.any():
        return scene

    # The flow of the other points may differ widely, so the interpolation leaves them out.
    weight = better.astype(np.float32)
    values = cv2.merge([*((proposed - pixels) * weight), expected * weight, weight])
    around = cv2.blur(values, (3, 3))
    values = np.where(better[..., None], values, around / np.maximum(around[..., 3:], np.float32(1e-3)))
    use = ((resize(weight, full) > 0.5) & ~scene.moving).view(np.uint8)
    use &= cv2.inRange(scene.flow, (0, 0), (0, 0)) == 0
    flow = resize_flow(np.ascontiguousarray(values[..., :2]), full)
    return replace(
        scene,
        flow=cv2.copyTo(flow, use, scene.flow.copy()),
        static_flow=cv2.copyTo(flow, use, scene.static_flow.copy()),
        inverse_depth=cv2.copyTo(resize(values[..., 2].copy(), full), use, scene.inverse_depth.copy()),
    )


def _depth_ratio(camera: CameraMotion, pixels: Positions, inverse_depth: Map) -> Map:
    """Return each static point's depth in image 2, divided by its depth in image 1."""
    turned = transform((camera.rotation @ np.linalg.inv(camera.intrinsics))[2:], pixels)[0]
    return np.asarray(np.maximum(turned + inverse_depth * np.float32(camera.translation[2]), np.float32(0.2)))


def _is_visible(targets: Positions, is_fixed: Region) -> Region:
    return np.asarray(cv2.remap((~is_fixed).view(np.uint8), targets[0], targets[1], cv2.INTER_NEAREST) > 0)


def _carry_forward(scene: Scene, pixels: Positions, scale: float) -> tuple[Map, Map]:
    """Move the inverse depth and the confidence to image 2. Where nothing static lands, the latter is 0."""
    depth, flow = required(scene.inverse_depth), scene.flow.transpose(2, 0, 1)
    off_px = length(flow - scene.static_flow.transpose(2, 0, 1))
    is_static = ~scene.moving & (off_px < STATIC_PX / scale + STATIC_FRAC * length(flow))
    trust = scene.confidence * (is_static & scene.flow.any(axis=2))
    depth = depth / _depth_ratio(required(scene.camera), pixels, depth)
    x, y = np.rint(pixels + flow).astype(np.int32)
    inside = (x >= 0) & (x < depth.shape[1]) & (y >= 0) & (y < depth.shape[0])
    # Each key holds a point's nearness above its index, so the largest key names the point in front.
    keys = np.rint(1e5 * (depth[inside].clip(-1, 9).astype(float) + 2)) * depth.size + np.flatnonzero(inside)
    landed = np.zeros(depth.shape)
    np.maximum.at(landed.reshape(-1), y[inside] * depth.shape[1] + x[inside], keys)
    landed = np.where(landed > 0, landed, cv2.dilate(landed, np.ones((3, 3), np.uint8)))
    sources = landed.astype(np.int64) % depth.size
    return cv2.medianBlur(depth.ravel()[sources], 3), cv2.medianBlur(trust.ravel()[sources] * (landed > 0), 3)


def _align(carried: Map, depth: Map, tolerance: Map, pixels: Positions, both: Region) -> Map | None:
    """Convert the carried depth to this pair's, or return None if the two disagree.

    The factor is the ratio of the speeds. A plane is added, which absorbs the errors of both rotations.
    """
    terms = np.stack([carried, *(pixels / np.float32(max(both.shape))), np.ones_like(depth)])
    some = np.flatnonzero(both)[:: 1 + both.sum() // 2000]
    if len(some) < 100:
        return None
    limits = tolerance.ravel()[some].astype(float)
    rows, wanted = terms.reshape(4, -1)[:, some] / limits, depth.ravel()[some] / limits
    misses = wanted - rows[0]
    for softness in (8, 4, 2, 1, 0.5, 0.5):
        weighted = rows / (1 + (misses / softness) ** 2)
        factors = np.linalg.solve(weighted @ rows.T + 1e-3 * np.eye(4), weighted @ wanted)
        misses = wanted - factors @ rows
    if (np.abs(misses) < 1).mean() < MIN_AGREEING_FRAC or not 0.2 < factors[0] < 5:
        return None
    return np.asarray(np.tensordot(factors.astype(np.float32), terms, 1))
