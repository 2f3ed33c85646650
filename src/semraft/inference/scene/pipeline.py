"""The scene estimation, which runs the stages of this package in order."""

from dataclasses import replace

import cv2
import numpy as np

from semraft.geometry.types import Hints, Scene, SceneOptions
from semraft.imaging.derived import to_gray
from semraft.imaging.levels import Levels, standardize
from semraft.imaging.sizes import reduced_size, resize, resize_flow, resize_mask, scaling
from semraft.inference.scene.cars.stage import is_car_shape_enabled, shape_cars
from semraft.inference.scene.choice.proposals import Proposals, propose
from semraft.inference.scene.choice.selection import Selection, select
from semraft.inference.scene.corrections.hidden_parts import find_hidden_parts
from semraft.inference.scene.corrections.labels import apply_labels
from semraft.inference.scene.corrections.moving import find_moving, static_parallax
from semraft.inference.scene.correspondence.dense import refine_variationally, search_roughly
from semraft.inference.scene.correspondence.matches import ObjectIds, can_distinguish, smooth_colors
from semraft.inference.scene.correspondence.matching import (
    Box,
    ImagePair,
    Positions,
    Region,
    from_half_grid,
    local_mean,
    sharp_features,
)
from semraft.inference.scene.ego_motion.consistency import is_lagging, is_not_static
from semraft.inference.scene.foreground.unlabeled import halve_brightness
from semraft.inference.scene.picture.bars import crop, find_picture
from semraft.inference.scene.picture.quality import measure_picture
from semraft.inference.scene.traffic.stage import add_traffic
from semraft.ops.kernels.side_tasks import SideTask, joining_side_tasks, without_spare_threads
from semraft.sample import Flow, Image, required
from semraft.system.memory import raise_trim_threshold

MIN_THREADED_PIXELS = 60_000
"""On smaller images, waking a thread takes longer than the stage that it would run."""
BARE_FRAC = 0.2
"""Road whose flow lags and that has a smaller fraction of texture is bare."""
OFF_ROAD_SMOOTHNESS = 15.0
"""The smoothness of the subpixel refinement without a road. A street's value flattens small moving things."""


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
    flow, objects = (None if array is None else np.ascontiguousarray(array[box]) for array in (flow, objects))
    with joining_side_tasks() if size[0] * size[1] >= MIN_THREADED_PIXELS else without_spare_threads():
        scene = _refine(cropped1, cropped2, flow, objects, options, hints.cropped(*box))
    if cropped1.shape[:2] != size:
        scene = _pad_bars(scene.resized(cropped1.shape[:2]), box, size)
    size = scene.moving.shape if stays_reduced else size
    fixed = None if hints.fixed is None else resize_mask(hints.fixed, size)
    return scene.resized(size, fixed, on_demand=True)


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


def _refine(
    image1: Image,
    image2: Image,
    flow: Flow | None,
    objects: ObjectIds | None,
    options: SceneOptions,
    hints: Hints,
) -> Scene:
    size = image1.shape[:2]
    working_size = reduced_size(size, options.max_pixels)
    if flow is not None:  # No match lies farther away than this, and the limit keeps all products finite.
        flow = np.ascontiguousarray(flow.clip(-4 * max(size), 4 * max(size)), np.float32)
    working_hints = hints.resized(size, working_size)
    first, second = (
        standardize(resize(image, working_size), required(working_hints.levels)) for image in (image1, image2)
    )
    proposals, dense_flow = propose(
        first,
        second,
        None if flow is None else resize_flow(flow, working_size),
        None if objects is None else resize_mask(objects, working_size) > 0,
        working_hints,
        options,
    )
    if hints.memory and proposals.geometry.motion is not None:
        proposals = add_traffic(proposals, hints.memory)
    if flow is None and objects is None and proposals.is_road_known:
        # No proposal has more detail than the half grid, and a median does most of what the refinement would.
        selection = select(
            proposals, resize_flow(dense_flow, (working_size[0] // 2, working_size[1] // 2)), None
        )
        refined_flow = np.asarray(cv2.medianBlur(selection.flow, 5))
    else:
        input_flow = resize_flow(dense_flow, size) if flow is None else flow
        selection = select(proposals, input_flow, None)
        if objects is not None:
            proposals, selection, objects = apply_labels(
                proposals, selection, input_flow, objects, working_hints, options
            )
        refined_flow = selection.flow
        if options.subpixel:
            if working_size != size:
                first, second = (standardize(image, required(hints.levels)) for image in (image1, image2))
            refined_flow = _add_subpixel_detail(
                first, second, selection, proposals, keeps_input=flow is not None
            )
    if proposals.is_road_known:
        _restore_road(refined_flow, proposals, hints.veiled, objects)
    targets = proposals.pair.targets_of(resize_flow(refined_flow, working_size))
    if proposals.geometry.motion is not None and (objects is not None or proposals.on_object.any()):
        proposals, targets = _restore_hidden_parts(refined_flow, targets, proposals)
    if hints.memory:
        hints.memory.on_object = proposals.on_object
    # The marks do not use the shapes, because an oncoming car also fits as a nearer car that is parked.
    moving = np.zeros(targets.shape[1:], bool)
    if proposals.geometry.motion is not None:
        moving = find_moving(proposals, targets, selection.moving)
    if objects is not None and is_car_shape_enabled(options):
        proposals = shape_cars(refined_flow, proposals, selection, objects, hints)
        targets = proposals.pair.targets_of(resize_flow(refined_flow, working_size))
        moving &= ~proposals.box_background
    return _build_scene(refined_flow, targets, moving, proposals, selection, objects)


def _add_subpixel_detail(
    image1: Image, image2: Image, selection: Selection, proposals: Proposals, keeps_input: bool
) -> Flow:
    """Refine the selected flow. A network's flow that the selector prefers has its own detail."""
    refined_flow = selection.flow.copy()
    if proposals.geometry.road is None:
        refined_flow = refine_variationally(image1, image2, refined_flow, smoothness=OFF_ROAD_SMOOTHNESS)
    else:  # On a road, occlusions and reflections make further iterations useless.
        refined_flow = refine_variationally(image1, image2, refined_flow, iterations=2)
    if keeps_input:
        refined_flow += (selection.flow - refined_flow) * cv2.merge([selection.input_share] * 2)
    return refined_flow


def _restore_road(
    flow: Flow, proposals: Proposals, reflections: Region | None, objects: ObjectIds | None
) -> None:
    """Give the road's flow to bare road and to reflections, which both match without moving."""
    pair = proposals.pair
    size = flow.shape[:2]
    targets = pair.targets_of(resize_flow(flow, pair.size))
    is_bare = _find_bare_road(proposals, targets)
    is_road = from_half_grid(np.uint8(255) * is_bare, pair, size) > 50
    if reflections is not None:
        is_road |= resize_mask(reflections, size)
    if objects is not None:
        is_road &= (objects == 0) | resize_mask(proposals.box_background, size)
    if is_road.any():
        cv2.copyTo(_targets_to_flow(proposals.candidates.road, pair, size), is_road.view(np.uint8), flow)


def _find_bare_road(proposals: Proposals, targets: Positions) -> Region:
    """Return the points of the road whose flow lags, and that have no texture to justify it."""
    pair = proposals.pair
    is_bare = (required(proposals.geometry.road) > 0) & ~proposals.on_object
    # The margin above the horizon covers the windows of the filters.
    box = slice(max(int(is_bare.any(axis=1).argmax()) - 3, 0), None), slice(None)
    targets, road, pixels = (
        positions[:, *box] for positions in (targets, proposals.candidates.road, pair.pixels)
    )
    is_bare[box] &= is_lagging(targets - pixels, road - pixels)
    is_bare[box] &= is_not_static(pair, proposals.geometry, targets, box)
    if is_bare.any():
        is_textured = can_distinguish(pair, targets, road, box)
        is_bare[box] &= local_mean(is_textured.astype(np.float32), 5) < BARE_FRAC
    return np.asarray(is_bare)


def _restore_hidden_parts(
    flow: Flow, targets: Positions, proposals: Proposals
) -> tuple[Proposals, Positions]:
    """Give the parts of moving objects that become hidden their objects' flow, in place.

    Returns:
        The proposals, in which these parts count as objects, and the flow's new targets.
    """
    pair = proposals.pair
    hidden, corrected = find_hidden_parts(proposals, targets)
    if not hidden.any():
        return proposals, targets
    hidden_pixels = from_half_grid(np.uint8(255) * hidden, pair, flow.shape) > 100
    cv2.copyTo(_targets_to_flow(corrected, pair, flow.shape), hidden_pixels.view(np.uint8), flow)
    return proposals._replace(on_object=proposals.on_object | hidden), np.where(hidden, corrected, targets)


def _build_scene(
    flow: Flow,
    targets: Positions,
    moving: Region,
    proposals: Proposals,
    selection: Selection,
    objects: ObjectIds | None,
) -> Scene:
    """Compute the depth from the final flow's targets, and return the scene at the flow's size."""
    pair = proposals.pair
    geometry = proposals.geometry
    size = flow.shape[:2]
    confidence = SideTask(from_half_grid, selection.confidence, pair, size)
    parallax = static_parallax(proposals, targets, moving)
    inverse_depth = SideTask(from_half_grid, parallax, pair, size) if geometry.status == "driving" else None
    static_flow = (
        _targets_to_flow(geometry.camera.targets(parallax), pair, size) if geometry.motion else flow.copy()
    )
    is_unlabeled = (proposals.objects == 0) | proposals.added
    scene = Scene(
        flow=flow,
        confidence=confidence.result(),
        moving=from_half_grid(np.uint8(255) * (moving & is_unlabeled), pair, size) > 100,
        status=geometry.status,
        reason=geometry.reason,
        has_road=geometry.road is not None,
        camera=geometry.motion and geometry.motion.warped(scaling(pair.size, size)),
        inverse_depth=None if inverse_depth is None else inverse_depth.result(),
        static_flow=static_flow,
    )
    if objects is not None:  # A labeled object keeps its exact outline.
        is_moving = np.bincount(proposals.objects[moving], minlength=objects.max() + 1) > 0
        np.copyto(scene.moving, is_moving[objects], where=objects > 0)
        if proposals.box_background.any():
            scene.moving[resize_mask(proposals.box_background, objects.shape)] = False
    return scene


def _targets_to_flow(targets: Positions, pair: ImagePair, size: tuple[int, ...]) -> Flow:
    """Return the flow to the targets of the half grid, for images of any size."""
    factors = scaling(pair.size, size).diagonal()[:2, None, None].astype(np.float32)
    flow = (targets - pair.pixels) * factors
    return np.asarray(cv2.merge([from_half_grid(component, pair, size) for component in flow]))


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
