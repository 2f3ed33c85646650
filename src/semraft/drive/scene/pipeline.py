"""The scene estimation, which runs the stages of this package in order."""

from dataclasses import replace

import numpy as np

from semraft.drive.hints import Hints
from semraft.drive.imaging.levels import Levels, standardize
from semraft.drive.scene.bare_road import replace_lost_road, restore_bare_road
from semraft.drive.scene.choice.proposals import propose
from semraft.drive.scene.correspondence.dense import search_roughly
from semraft.drive.scene.correspondence.matches import ObjectIds, smooth_colors
from semraft.drive.scene.correspondence.matching import Box, sharp_features
from semraft.drive.scene.draft import build_scene
from semraft.drive.scene.foreground.unlabeled import halve_brightness
from semraft.drive.scene.inputs import SceneInputs, limit_flow
from semraft.drive.scene.picture.bars import crop, find_picture
from semraft.drive.scene.picture.quality import measure_picture
from semraft.drive.scene.stages import choose_flow, mark_moving, restore_hidden_parts, shape_near_cars
from semraft.drive.scene.traffic.stage import add_traffic
from semraft.geometry.derived import to_gray
from semraft.geometry.sizes import reduced_size, resize, resize_mask
from semraft.geometry.types import Scene, SceneOptions
from semraft.ops.kernels.side_tasks import joining_side_tasks, without_spare_threads
from semraft.sample import Flow, Image
from semraft.system.memory import raise_trim_threshold

MIN_THREADED_PIXELS = 60_000
"""On smaller images, waking a thread takes longer than the stage that it would run."""


def refine_scene(
    image1: Image,
    image2: Image,
    flow: Flow | None,
    objects: ObjectIds | None = None,
    options: SceneOptions = SceneOptions(),
    hints: Hints = Hints(),
    stays_reduced: bool = False,
) -> Scene:
    """Refine a finite flow, or DIS if it is None. `semraft.estimate_scene` checks the arguments.

    With `stays_reduced`, a scene that has less detail than the images keeps its smaller size.
    """
    raise_trim_threshold()
    size = image1.shape[:2]
    box, cropped1, cropped2 = _crop_bars(image1, image2)
    hints = replace(hints, levels=hints.levels or measure_picture(image1, image2))
    flow = None if flow is None else limit_flow(flow[box])
    objects = None if objects is None else np.ascontiguousarray(objects[box])
    full = SceneInputs(cropped1, cropped2, flow, objects, hints.cropped(*box))
    with joining_side_tasks() if size[0] * size[1] >= MIN_THREADED_PIXELS else without_spare_threads():
        scene = _refine(full, full.standardized(reduced_size(full.size, options.max_pixels)), options)
    if full.size != size:
        scene = _pad_bars(scene.resized(full.size), box, size)
    size = scene.moving.shape if stays_reduced else size
    fixed = None if hints.fixed is None else resize_mask(hints.fixed, size)
    return scene.resized(size, fixed, on_demand=True)


def _refine(full: SceneInputs, working: SceneInputs, options: SceneOptions) -> Scene:
    """Run the stages. They match the images at the working size, and the flow may have the full size."""
    hints = full.hints
    labeled = None if working.objects is None else working.objects > 0
    proposals, dense_flow = propose(
        working.image1, working.image2, working.flow, labeled, working.hints, options
    )
    if hints.memory and proposals.geometry.motion is not None:
        proposals = add_traffic(proposals, hints.memory)
    proposals, full = replace_lost_road(proposals, full)
    draft = choose_flow(proposals, dense_flow, full, working, options)
    draft = restore_bare_road(draft, hints.veiled)
    draft = restore_hidden_parts(draft)
    # The marks do not use the shapes, because an oncoming car also fits as a nearer car that is parked.
    draft = mark_moving(draft, hints)
    draft = shape_near_cars(draft, hints, options)
    return build_scene(draft)


def precompute(image1: Image, image2: Image, levels: Levels, with_rough_flow: bool) -> None:
    """Cache what `refine_scene` derives from two frames and their levels. See `enable_cache`."""
    _, first, second = _crop_bars(image1, image2)
    working_size = reduced_size(first.shape, SceneOptions().max_pixels)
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
