"""Propagation of depth from earlier pairs to static pixels that the current pair cannot match.

A pixel that leaves the image or becomes occluded usually had a match some frames before. Each pair keeps the
more reliable of the propagated and the measured depth. "Trust" is that reliability, from 0 to 1.
"""

from dataclasses import dataclass, replace

import cv2
import numpy as np

from semraft.inference.estimator.camera.depth_alignment import align_depth
from semraft.inference.estimator.scene.correspondence.matching import (
    Map,
    Positions,
    Region,
    length,
    local_mean,
    sample,
    transform,
)
from semraft.inference.estimator.scene.ego_motion.camera import find_nearest_parallax
from semraft.inference.estimator.scene.ego_motion.robust import cauchy_weight
from semraft.ops.kernels.side_tasks import SideTask, joining_side_tasks
from semraft.sample import Image, required
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import interpolate, reduced_size, resize_flow, resize_mask, shrink
from semraft.sample.geometry.types import CameraMotion, Scene

MIN_GRID_PIXELS, GRID_PIXELS = 20_000, 52_000
"""Within these limits, the depth is propagated on a grid of every third pixel."""
STATIC_PX = 1.5
"""Two depths agree if their flows lie within this distance."""
STATIC_FRAC = 0.05
"""This fraction of the static flow's length is added to that distance."""
MIN_TRUST = 0.05
"""The trust below which a depth is forgotten."""
GOOD_TRUST = 0.4
"""The minimum trust of the points that align the depths of two pairs."""
MISMATCH = 18.0
"""The mean difference of gray levels that halves the trust in a pair's own match. Propagated depth, which is
less exact, may differ by twice as much."""
FADING = 0.9
"""The factor on the trust for each pair that a depth is propagated."""
UNSEEN = 0.1
"""The factor on the trust in a flow that leaves the image."""
LEAVING = 3.0
"""The factor in favor of a propagated depth that leaves the image, where any match of the pair is false."""


@dataclass(frozen=True, slots=True)
class KnownDepth:
    """The inverse depth of a pair's image 2 in that pair's units, and the trust in it from 0 to 1."""

    inverse_depth: Map
    trust: Map


@joining_side_tasks()
def use_known_depth(
    known: KnownDepth | None,
    scene: Scene,
    image1: Image,
    image2: Image,
    fixed: Region,
    on_object: Region,
) -> tuple[Scene, KnownDepth | None]:
    """Correct a scene with the depth of its image 1, and return it with the depth of its image 2.

    The scene may be smaller than the images. `fixed` marks its pixels that are fixed to the camera.
    The mask `on_object` keeps its flow, but passes on its depth, which also predicts oncoming traffic.
    """
    if scene.inverse_depth is None:
        return scene, known if scene.status != "not rigid" else None
    full = image1.shape[:2]
    size = reduced_size(full, np.clip(full[0] * full[1] / 9, MIN_GRID_PIXELS, GRID_PIXELS))
    shrinking = SideTask(
        lambda: [shrink(to_gray(image), size).astype(np.float32) for image in (image1, image2)]
    )
    now = scene.resized(size)
    static_px = STATIC_PX * size[1] / full[1]
    camera = required(now.camera)
    depth = required(now.inverse_depth)
    pixels = np.ascontiguousarray(np.indices(size, np.float32)[::-1])
    static, targets = (pixels + flow.transpose(2, 0, 1) for flow in (now.static_flow, now.flow))
    is_fixed = interpolate((~fixed).astype(np.float32), size) == 0
    usable = ~now.moving & ~is_fixed
    grays = shrinking.result()
    trust = now.confidence * usable * _rate_match(grays, targets, is_fixed, MISMATCH, UNSEEN)
    tolerance_px = static_px + STATIC_FRAC * length(static - pixels)

    pasted = None
    if known is not None and known.trust.shape == size:
        epipole = (camera.intrinsics @ camera.translation).astype(np.float32)
        along = epipole[:2, None, None] - static * epipole[2]
        ratio = _depth_ratio(camera, pixels, depth)
        both = np.minimum(known.trust, trust) > GOOD_TRUST
        tolerance = tolerance_px * ratio / (length(along) + 1e-3)
        expected = align_depth(known.inverse_depth, depth, tolerance, pixels, both)
        if expected is not None:
            change = expected - depth
            proposed = static + change * along / np.maximum(ratio + change * epipole[2], np.float32(0.2))
            rating = _rate_match(grays, proposed, is_fixed, 2 * MISMATCH, LEAVING)
            better = usable & (known.trust > MIN_TRUST) & (FADING * known.trust * rating > trust)
            better &= ~resize_mask(on_object, size) & (np.abs(expected) < find_nearest_parallax(depth))
            pasted = SideTask(_paste, scene, fixed, better, proposed - pixels, expected)
            trust = np.where(better, FADING * known.trust * np.minimum(rating, 1), trust)
            depth = np.where(better, expected, depth)
            static = np.where(better, proposed, static)
    carried = _carry_forward(depth / _depth_ratio(camera, pixels, depth), trust, static)
    return scene if pasted is None else pasted.result(), carried


def _rate_match(
    grays: list[Map], targets: Positions, is_fixed: Region, mismatch: float, unseen: float
) -> Map:
    """Rate each match from 0 to 1 by its gray levels, or as `unseen` if it is not in image 2."""
    difference = sample(grays[1], np.ascontiguousarray(targets)) - grays[0]
    residuals = local_mean(np.abs(difference - local_mean(difference, 7)), 5) / np.float32(mismatch)
    is_visible = cv2.remap((~is_fixed).view(np.uint8), targets[0], targets[1], cv2.INTER_NEAREST) > 0
    return np.where(is_visible, cauchy_weight(residuals * residuals), np.float32(unseen))


def _paste(scene: Scene, fixed: Region, region: Region, flow: Positions, inverse_depth: Map) -> Scene:
    """Replace the static pixels of a scene with values from a region of the coarse grid."""
    # The flow of the other points may differ widely, so the interpolation leaves them out.
    weight = region.astype(np.float32)
    full = scene.moving.shape
    values = cv2.merge([*(flow * weight), inverse_depth * weight, weight])
    around = cv2.blur(values, (3, 3))
    around = np.asarray(around / cv2.merge([np.maximum(around[..., 3], 1e-3)] * 4), np.float32)
    x, y, coarse, _ = cv2.split(cv2.copyTo(values, region.view(np.uint8), around))
    use = ((interpolate(weight, full) > 0.5) & ~scene.moving & ~fixed).view(np.uint8)
    large = resize_flow(cv2.merge([x, y]), full)
    flow, static_flow = (cv2.copyTo(large, use, old.copy()) for old in (scene.flow, scene.static_flow))
    depth = cv2.copyTo(interpolate(coarse, full), use, required(scene.inverse_depth).copy())
    return replace(scene, flow=flow, static_flow=static_flow, inverse_depth=depth)


def _depth_ratio(camera: CameraMotion, pixels: Positions, inverse_depth: Map) -> Map:
    """Return each static point's depth in image 2, divided by its depth in image 1."""
    turned = transform((camera.rotation @ np.linalg.inv(camera.intrinsics))[2:], pixels)[0]
    return np.asarray(np.maximum(turned + inverse_depth * np.float32(camera.translation[2]), np.float32(0.2)))


def _carry_forward(depth: Map, trust: Map, targets: Positions) -> KnownDepth:
    """Warp the inverse depth and the trust forward to their targets. Holes get a trust of 0."""
    x, y = np.rint(targets).astype(np.int32)
    inside = (x >= 0) & (x < depth.shape[1]) & (y >= 0) & (y < depth.shape[0]) & (trust > MIN_TRUST)
    # Each key holds a point's nearness above its index, so the largest key names the point in front.
    indices = np.flatnonzero(inside)
    base = 1 << depth.size.bit_length()
    keys = np.rint(1e5 * (depth.take(indices).clip(-1, 9).astype(float) + 2)) * base + indices
    nearest = np.zeros(depth.shape)
    square = np.ones((3, 3), np.uint8)
    np.maximum.at(nearest.reshape(-1), (y * depth.shape[1] + x).take(indices), keys)
    # A near surface grows, and what lies behind it must not show through the gaps between its points.
    landed = cv2.morphologyEx(nearest, cv2.MORPH_CLOSE, square)
    landed = np.where(landed > 0, landed, cv2.dilate(landed, square))
    sources = landed.astype(np.int64) & (base - 1)
    depth = depth.take(sources)
    trust = trust.take(sources) * (landed > 0)
    return KnownDepth(cv2.medianBlur(depth, 5), cv2.medianBlur(trust, 5))
