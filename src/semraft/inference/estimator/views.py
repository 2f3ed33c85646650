"""A pair in the pixels of its frames, of its pinhole and of the working size, and the way back."""

import math
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from semraft.inference.estimator.hints import Hints, split_objects
from semraft.inference.estimator.inputs import InputFlow
from semraft.inference.estimator.observation import Observation
from semraft.inference.estimator.scene.foreground.carried_labels import carry_labels
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.inference.estimator.scene.picture.quality import denoise_pair
from semraft.inference.estimator.tracking.marks import useful_labels
from semraft.inference.lens.restoring import restore_estimate, restore_flow
from semraft.sample import Estimate, Flow, Image, Mask
from semraft.sample.geometry.bars import mark_bars, mark_black_corners
from semraft.sample.geometry.sizes import interpolate, limit_side, reduced_size, resize_flow, resize_mask
from semraft.sample.geometry.types import Scene

MAX_SMALL_STEP_S = 1 / 16
"""Slower footage, such as KITTI's 10 frames per second, needs the full search for its large motions."""
MIN_CONVERTED_PIXELS = 640 * 360
"""The coarsest grid on which a flow that is stored or returned is converted to a distorted frame."""


class Views(NamedTuple):
    """The images of an observed pair, with all that is known of them in their pixels."""

    seen: Observation
    frames: tuple[Image, Image]
    """The frames without their noise."""
    fixed: Mask | None
    """The pixels of the frames that the user has marked as fixed, or that lie outside the picture."""
    rectified: SceneInputs
    """Its objects have the size at which they are tracked."""
    working: SceneInputs
    """The rectified pair at the size at which it is solved."""

    def with_flow(self, input_flow: InputFlow) -> SceneInputs:
        """Return the working pair with an input flow."""
        flow = (
            self._to_working(input_flow, input_flow.estimate.flows[-1]) if input_flow.estimate.flows else None
        )
        return self.working._replace(
            flow=flow, hints=replace(self.working.hints, is_trial=input_flow.is_trial)
        )

    def reversed(self, input_flow: InputFlow, forward: Flow) -> SceneInputs:
        """Return the working pair from image 2 to image 1. The refined `forward` flow may move its labels."""
        image1, image2, _, objects, hints = self.working
        # The tracks describe the forward motion.
        road, likely_road = (road and road.reversed() for road in (hints.road, hints.likely_road))
        hints = replace(hints, road=road, likely_road=likely_road, bodies=(), dropped=None)
        if (objects2 := self.seen.labels.objects2) is not None:
            rectified = self.seen.pinhole.rectify_objects(objects2)
            _, hints = split_objects(rectified, replace(hints, incomplete=frozenset()))
            objects = resize_mask(rectified.ids, image2.shape)
        elif objects is not None:
            objects = carry_labels(objects, resize_flow(forward, objects.shape))
            # A carried mask lacks the parts that image 1 does not show.
            hints = replace(hints, incomplete=frozenset(range(1, objects.max() + 1)))
        back = input_flow.estimate.backward_flow
        flow = None if back is None else self._to_working(input_flow, back)
        return SceneInputs(image2, image1, flow, objects, hints)

    def _to_working(self, input_flow: InputFlow, flow: Flow) -> Flow:
        if not input_flow.is_of_frames:
            return flow
        return resize_flow(self.seen.pinhole.rectify_flow(flow), self.working.size)

    @property
    def frame_size(self) -> tuple[int, int]:
        """The height and width of the frames."""
        return self.frames[0].shape[0], self.frames[0].shape[1]

    def distort(self, scene: Scene, input_flow: InputFlow) -> Scene:
        """Convert a scene of the pinhole to one of the frames. A reduced scene stays reduced."""
        rectifier = self.seen.pinhole.rectifier
        if rectifier is None:
            return scene
        # An enlarged flow has little detail, and a video stores its colors at half the height and width.
        max_pixels = max(2 * scene.moving.size, MIN_CONVERTED_PIXELS)
        if not self.seen.pair.needs_large_flow:
            max_pixels = min(max_pixels, math.prod(self.frame_size) // 4)
        border_flow = input_flow.estimate.flows[-1] if input_flow.is_of_frames else None
        if border_flow is None:
            rectifier = rectifier.resized(reduced_size(self.frame_size, max_pixels))
        scene = scene.resized(rectifier.size, self.rectified.hints.fixed, on_demand=True)
        flow = restore_flow(rectifier, scene.flow, self.frames, self.fixed, border_flow)
        return rectifier.scene_to_frame(scene, flow)

    def restore(
        self, input_flow: InputFlow, scene: Scene | None = None, backward: Flow | None = None
    ) -> Estimate:
        """Combine an input flow with the result of `distort` and the backward flow, at the frames' size."""
        given = input_flow.estimate
        if scene is None:
            return given if input_flow.is_of_frames else self._to_frames(given)
        others = replace(given, flows=given.flows[:-1], backward_flow=backward)
        if input_flow.is_of_frames:
            backward = self._to_frames(Estimate(flows=[], backward_flow=backward)).backward_flow
            others = replace(others, backward_flow=backward)
        else:
            others = self._to_frames(others)
        if scene.moving.shape != self.frame_size:
            scene = scene.resized(self.frame_size, self.fixed_in_frames, on_demand=True)
        moving = None if scene.is_rejected else scene.moving
        return replace(others, flows=[*others.flows, scene.flow], moving1=moving, scene=scene)

    @property
    def fixed_in_frames(self) -> Mask | None:
        """The pixels of `fixed`, and those that the drive has found to be fixed to the camera."""
        masks = [mask for mask in (self.seen.frame_motion.hints.fixed, self.fixed) if mask is not None]
        return masks[0] | masks[-1] if masks else None

    def _to_frames(self, estimate: Estimate) -> Estimate:
        estimate = resize_estimate(estimate, self.rectified.size)
        rectifier = self.seen.pinhole.rectifier
        return (
            estimate if rectifier is None else restore_estimate(rectifier, estimate, self.frames, self.fixed)
        )


def build_views(seen: Observation) -> Views:
    """Collect a pair's road, fixed parts and tracked objects, and reduce it to its working size."""
    pinhole = seen.pinhole
    raw_images = seen.pair.frames.image1, seen.pair.frames.image2
    fixed = mark_black_corners(*raw_images, pinhole.fixed)
    stated = Hints(fixed=fixed)
    if pinhole.rectifier is not None:
        fixed = mark_bars(*raw_images, fixed)
        stated = pinhole.rectifier.complete_hints(Hints(), fixed)

    _, hints = split_objects(seen.objects, seen.motion.hints)
    ids = useful_labels(seen.objects, seen.readings)
    tracked = Hints(bodies=tuple(reading.expected_body for reading in seen.readings))
    masks = [mask for mask in (hints.fixed, stated.fixed) if mask is not None]
    hints = replace(
        hints,
        fixed=masks[0] | masks[-1] if masks else None,
        unseen=stated.unseen,
        levels=seen.levels,
        is_small_step=seen.is_in_drive and (seen.rectified.duration_s or np.inf) < MAX_SMALL_STEP_S,
        bodies=tracked.resized(seen.tracking.size, pinhole.size).bodies,
        incomplete=seen.labels.incomplete if seen.readings else frozenset(),
        dropped=None if seen.objects is None or ids is None else seen.objects.ids != ids,
    )
    rectified = SceneInputs(seen.rectified.image1, seen.rectified.image2, None, ids, hints)
    working = rectified.reduced(limit_side(rectified.size, seen.pair.max_side))
    return Views(seen, denoise_pair(*raw_images, seen.levels), fixed, rectified, working)


def resize_estimate(
    estimate: Estimate, size: tuple[int, ...], margins: list[tuple[int, int]] | None = None
) -> Estimate:
    """Resize all outputs to a height and width, and then pad them with zeros."""

    def convert(values: np.ndarray) -> np.ndarray:
        resized = resize_flow(values, size) if values.ndim == 3 else resize_mask(values, size)
        return resized if margins is None else np.pad(resized, [*margins, (0, 0)][: values.ndim])

    names = "backward_flow", "occluded1", "labels1", "labels2"
    maps: dict[str, Any] = {
        name: convert(output_map) for name in names if (output_map := getattr(estimate, name)) is not None
    }
    if (uncertainty := estimate.uncertainty) is not None:
        maps["uncertainty"] = convert(interpolate(uncertainty, size) * (size[1] / uncertainty.shape[1]))
    return replace(estimate, flows=[convert(flow) for flow in estimate.flows], **maps)
