"""The picture between a pair's black bars, at the size of its flow and at the size at which it is matched."""

from contextlib import AbstractContextManager
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.imaging.levels import Levels, standardize
from semraft.inference.estimator.scene.correspondence.matches import smooth_colors
from semraft.inference.estimator.scene.correspondence.matching import sharp_features
from semraft.inference.estimator.scene.foreground.unlabeled import halve_brightness
from semraft.inference.estimator.scene.inputs import SceneInputs, limit_flow
from semraft.inference.estimator.scene.picture.quality import measure_picture
from semraft.ops.classical_flow import search_roughly
from semraft.ops.kernels.side_tasks import joining_side_tasks, without_spare_threads
from semraft.sample import Image
from semraft.sample.geometry.bars import Box, crop, find_picture
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import reduced_size, resize, resize_mask
from semraft.sample.geometry.types import Scene, SceneOptions
from semraft.system.memory import raise_trim_threshold

MIN_THREADED_PIXELS = 60_000
"""On smaller images, waking a thread takes longer than the stage that it would run."""


class Picture(NamedTuple):
    """The inputs of a pair without its black bars."""

    uncropped: SceneInputs
    box: Box
    full: SceneInputs
    """The picture at the size of the flow."""
    working: SceneInputs
    """The picture at the size at which it is matched, with standard gray levels."""
    options: SceneOptions

    def uncrop(self, scene: Scene, stays_reduced: bool) -> Scene:
        """Add the bars to the picture's scene. With `stays_reduced`, only bars make it larger."""
        size = self.uncropped.size
        if self.full.size != size:
            scene = _pad_bars(scene.resized(self.full.size), self.box, size)
        new_size = scene.moving.shape if stays_reduced else size
        fixed = self.uncropped.hints.fixed
        return scene.resized(
            new_size, None if fixed is None else resize_mask(fixed, new_size), on_demand=True
        )


def crop_picture(inputs: SceneInputs, options: SceneOptions) -> Picture:
    """Remove the black bars of a pair, whose flow must be finite."""
    raise_trim_threshold()
    image1, image2, flow, objects, hints = inputs
    box, cropped1, cropped2 = _crop_bars(image1, image2)
    hints = replace(hints, levels=hints.levels or measure_picture(image1, image2))
    flow = None if flow is None else limit_flow(flow[box])
    objects = None if objects is None else np.ascontiguousarray(objects[box])
    full = SceneInputs(cropped1, cropped2, flow, objects, hints.cropped(*box))
    return Picture(inputs, box, full, full.standardized(reduced_size(full.size, options.max_pixels)), options)


def sharing_work(picture: Picture) -> AbstractContextManager[None]:
    """Let the stages of a block use spare cores, unless the picture is small."""
    height, width = picture.uncropped.size
    return joining_side_tasks() if height * width >= MIN_THREADED_PIXELS else without_spare_threads()


def precompute(image1: Image, image2: Image, levels: Levels, max_pixels: int, with_rough_flow: bool) -> None:
    """Cache what the proposals derive from two frames and their levels. See `enable_cache`."""
    _, first, second = _crop_bars(image1, image2)
    working_size = reduced_size(first.shape, max_pixels)
    first, second = (standardize(resize(image, working_size), levels) for image in (first, second))
    gray1, gray2 = to_gray(first), to_gray(second)
    smooth_colors(first)
    halve_brightness(sharp_features(gray2))
    if with_rough_flow:
        search_roughly(gray1, gray2)


def _crop_bars(image1: Image, image2: Image) -> tuple[Box, np.ndarray, np.ndarray]:
    box = find_picture(image1, image2)
    cropped1, cropped2 = (
        crop(image, *((span.start, span.stop) for span in box)) for image in (image1, image2)
    )
    return box, cropped1, cropped2


def _pad_bars(scene: Scene, box: Box, size: tuple[int, ...]) -> Scene:
    """Pad a scene with the black bars that were cropped, which are fixed to the camera."""
    margins = [(span.start, side - span.stop) for span, side in zip(box, size, strict=True)]
    shift = np.array([[1.0, 0, box[1].start], [0, 1, box[0].start], [0, 0, 1]])
    return replace(
        scene,
        flow=np.pad(scene.flow, [*margins, (0, 0)]),
        confidence=np.pad(scene.confidence, margins, constant_values=1),
        moving=np.pad(scene.moving, margins),
        camera=scene.camera and scene.camera.warped(shift),
        inverse_depth=None if scene.inverse_depth is None else np.pad(scene.inverse_depth, margins),
        static_flow=np.pad(scene.static_flow, [*margins, (0, 0)]),
    )
