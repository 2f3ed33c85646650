"""The scene estimation, which runs the stages of this package in order."""

from dataclasses import replace

import cv2
import numpy as np

from semraft.geometry.sizes import reduced_size, resize, resize_flow, resize_mask
from semraft.geometry.types import Hints, Scene, SceneOptions
from semraft.sample import Flow, Image
from semraft.scene.bars import find_picture
from semraft.scene.dense import refine_variationally
from semraft.scene.matches import ObjectIds
from semraft.scene.matching import Box, Region
from semraft.scene.moving import find_moving, static_parallax
from semraft.scene.proposals import Proposals, propose
from semraft.scene.selection import Selection, select


def refine_scene(
    image1: Image,
    image2: Image,
    flow: Flow | None,
    objects: ObjectIds | None = None,
    options: SceneOptions = SceneOptions(),
    hints: Hints = Hints(),
) -> Scene:
    """Refine a finite flow, or DIS if it is None. `semraft.estimate_scene` checks the arguments."""
    size = image1.shape[:2]
    box = find_picture(image1, image2)
    first, second = (np.ascontiguousarray(image[box]) for image in (image1, image2))
    flow, objects = (None if array is None else np.ascontiguousarray(array[box]) for array in (flow, objects))
    scene = _refine(first, second, flow, objects, options, hints.cropped(*box))
    if first.shape[:2] != size:
        scene = _with_bars(scene, box, size)
    if hints.fixed is not None:
        for values in (
            scene.flow.view(np.uint64),
            scene.static_flow.view(np.uint64),
            scene.moving,
            scene.inverse_depth,
        ):
            if values is not None:  # A flow is seen as one number, because a mask on two axes is slow.
                values.reshape(size)[hints.fixed] = 0
        scene.confidence[hints.fixed] = 1
    return scene


def _refine(
    image1: Image,
    image2: Image,
    flow: Flow | None,
    objects: ObjectIds | None,
    options: SceneOptions,
    hints: Hints,
) -> Scene:
    size = image1.shape[:2]
    small = reduced_size(size, options.max_pixels)
    if flow is not None:  # No match lies farther away than this, and the limit keeps all products finite.
        flow = np.ascontiguousarray(flow.clip(-4 * max(size), 4 * max(size)), np.float32)
    proposals, start = propose(
        resize(image1, small),
        resize(image2, small),
        None if flow is None else resize_flow(flow, small),
        None if objects is None else resize_mask(objects, small),
        hints.resized(size, small),
        options,
    )
    if flow is None and objects is None and proposals.is_road_known:
        # No proposal has more detail than the half grid, and a median does most of what the refinement would.
        selection = select(proposals, resize_flow(start, (small[0] // 2, small[1] // 2)), None)
        refined = resize_flow(cv2.medianBlur(selection.flow, 5), size)
    else:
        selection = select(proposals, resize_flow(start, size) if flow is None else flow, objects)
        refined = selection.flow
        if options.subpixel:
            refined = _add_subpixel_detail(image1, image2, selection, proposals, keeps_given=flow is not None)
    if hints.veiled is not None and options.road:
        _unveil_road(refined, proposals, hints.veiled if objects is None else hints.veiled & (objects == 0))
    return _describe(refined, proposals, selection, objects)


def _add_subpixel_detail(
    image1: Image, image2: Image, selection: Selection, proposals: Proposals, keeps_given: bool
) -> Flow:
    """Refine the selected flow. A network's flow that the selector prefers has its own detail."""
    # On a road, occlusions and reflections make further iterations useless.
    iterations = 5 if proposals.geometry.road is None else 2
    refined = refine_variationally(image1, image2, selection.flow.copy(), iterations)
    if keeps_given:
        refined += (selection.flow - refined) * cv2.merge([selection.given_share] * 2)
    return refined


def _unveil_road(flow: Flow, proposals: Proposals, veiled: Region) -> None:
    """Give the road's flow to the pixels that show mainly reflections."""
    road = _to_full_grid(
        cv2.merge(tuple(proposals.candidates.road - proposals.pair.pixels)), proposals.pair.size
    )
    cv2.copyTo(resize_flow(road, flow.shape), veiled.astype(np.uint8), flow)


def _describe(flow: Flow, proposals: Proposals, selection: Selection, objects: ObjectIds | None) -> Scene:
    """Find what moves under the final flow and the depth of the rest, and return both at the flow's size."""
    pair, geometry, small = proposals.pair, proposals.geometry, proposals.pair.size
    targets = pair.targets_of(resize_flow(flow, small))
    moving = np.zeros(pair.texture.shape, bool)
    if geometry.motion is not None:
        moving = find_moving(proposals, targets, selection.moving)
    parallax = static_parallax(proposals, targets, moving)
    static = cv2.merge(tuple(geometry.camera.targets(parallax) - pair.pixels))
    scene = Scene(
        flow=flow,
        confidence=_to_full_grid(selection.confidence, small),
        moving=_to_full_grid(np.uint8(255) * (moving & (proposals.objects == 0)), small) > 100,
        status=geometry.status,
        reason=geometry.reason,
        has_road=geometry.road is not None,
        camera=geometry.motion,
        inverse_depth=_to_full_grid(parallax, small) if geometry.status == "driving" else None,
        static_flow=_to_full_grid(static, small) if geometry.motion else flow.copy(),
    ).resized(flow.shape[:2])
    if objects is not None:  # A labeled object keeps its exact outline.
        is_moving = np.bincount(proposals.objects[moving], minlength=objects.max() + 1) > 0
        np.copyto(scene.moving, is_moving[objects], where=objects > 0)
        if proposals.behind.any():
            scene.moving[resize_mask(proposals.behind, objects.shape)] = False
    return scene


def _to_full_grid(values: np.ndarray, size: tuple[int, int]) -> np.ndarray:
    """Interpolate bilinearly, as the mean of 2 x 2 repeated points, which is faster than a warp."""
    doubled = cv2.resize(values, None, fx=2, fy=2, interpolation=cv2.INTER_NEAREST)[: size[0], : size[1]]
    mean = np.full(2, 0.5)
    return np.asarray(cv2.sepFilter2D(doubled, -1, mean, mean, None, (0, 0), 0, cv2.BORDER_REPLICATE))


def _with_bars(scene: Scene, box: Box, size: tuple[int, ...]) -> Scene:
    """Pad the scene of the picture between black bars, which are fixed to the camera, to the whole image."""
    margins = [(part.start, side - part.stop) for part, side in zip(box, size, strict=True)]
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
