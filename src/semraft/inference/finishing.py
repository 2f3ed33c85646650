"""The prediction of one pair with resolved settings: the network, and then the post-processing."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any, Literal

import numpy as np

from semraft.geometry.derived import to_gray
from semraft.geometry.rectification import Rectifier
from semraft.geometry.sizes import interpolate, reduced_size, resize, resize_flow, resize_mask, shrink
from semraft.geometry.types import Hints, Scene, SceneOptions
from semraft.inference.classical import fuse_with_classical
from semraft.inference.network import (
    EARLY_UPDATES,
    HEAD_OUTPUTS,
    HeadOutput,
    network_turn,
    run_model,
    to_estimate,
)
from semraft.inference.objects.instances import Instances
from semraft.inference.optics.bending import examine_pair, with_bending
from semraft.inference.optics.frames import FrameShape, assume_camera
from semraft.inference.optics.restoring import restore_estimate
from semraft.inference.scene.bars import find_picture, mark_bars, measure_picture
from semraft.inference.scene.carried_labels import carry_labels
from semraft.inference.scene.dense import dense_inverse_search
from semraft.inference.scene.matches import ObjectIds
from semraft.inference.scene.pipeline import refine_scene
from semraft.inference.segmentation import (
    has_decoder,
    has_occlusion_head,
    is_segmented_unchanged,
    segment_frame,
)
from semraft.inference.settings import (
    SHORT_PASS_PIXELS,
    SHORT_PASS_UPDATES,
    Finish,
    Settings,
    TopPadding,
    working_size,
)
from semraft.models.network import FlowNetwork, get_class_list
from semraft.sample import Estimate, Flow, Image, Labels

Keep = Literal["all", "last"]
"""Whether to return the flows of all iterations or only the last one."""


def split_objects(objects: Instances | None, hints: Hints = Hints()) -> tuple[ObjectIds | None, Hints]:
    """Return the instance map of some objects, and the hints with what else is known of them."""
    if objects is None:
        return None, hints
    return objects.ids, replace(
        hints,
        classes=tuple(map(str, () if objects.classes is None else objects.classes)),
        regions=_flagged_numbers(objects.is_region),
        possible_cars=_flagged_numbers(objects.may_be_car),
    )


def _flagged_numbers(flags: np.ndarray | None) -> frozenset[int]:
    return frozenset(() if flags is None else (np.flatnonzero(flags) + 1).tolist())


def estimate_pair(
    network: FlowNetwork,
    image1: Image,
    image2: Image,
    settings: Settings,
    objects: ObjectIds | None = None,
    hints: Hints = Hints(),
    keep: Keep = "last",
    backward: bool = False,
    top_padding: TopPadding = "half",
    labels: tuple[Labels | None, Labels | None] = (None, None),
    outputs: Collection[HeadOutput] = HEAD_OUTPUTS,
) -> Estimate:
    """Predict one pair without checking the arguments and without warnings. See `estimate` for both.

    `labels` are the classes of both images, for a network that is conditioned on them. The heads whose
    `outputs` are not needed may be skipped. The finish "rigid" corrects a lens that the pair clearly shows.
    """
    rectifier = None
    if settings.finish == "rigid":
        hints = replace(hints, levels=measure_picture(image1, image2))
        rectifier = _find_rectifier(image1, image2, hints)
    segments_apart = "labels" in outputs and has_decoder(network)
    segments_apart = segments_apart and (
        rectifier is not None or _needs_own_pass(network, image1, image2, settings)
    )
    if segments_apart:
        outputs = [name for name in outputs if name != "labels"]

    first, second = image1, image2
    if rectifier is not None:
        fixed = mark_bars(image1, image2, hints.fixed)
        first, second = map(rectifier.image_to_pinhole, (image1, image2))
        hints = rectifier.complete_hints(replace(hints, fixed=None), fixed)
        objects = None if objects is None else rectifier.labels_to_pinhole(objects) * ~rectifier.unseen
        given1, given2 = (None if one is None else rectifier.labels_to_pinhole(one) for one in labels)
        labels = given1, given2
        if isinstance(settings.start, np.ndarray):
            start = resize(np.ascontiguousarray(settings.start, np.float32), image1.shape)
            settings = replace(settings, start=rectifier.flow_to_pinhole(start))
    found = estimate_rectified(
        network, first, second, settings, objects, hints, keep, backward, top_padding, labels, outputs
    )
    found = to_full_size(found, first.shape, hints)
    if rectifier is not None:
        found = restore_estimate(rectifier, found, image1, image2, fixed)
    if segments_apart:
        labels1, labels2 = (segment_frame(network, image, settings) for image in (image1, image2))
        found = replace(found, labels1=labels1, labels2=labels2, classes=get_class_list(network))
    return found


def _find_rectifier(image1: Image, image2: Image, hints: Hints) -> Rectifier | None:
    """Return the rectifier of the lens that a pair shows, or None for a straight or a stated lens."""
    if hints.intrinsics is not None:
        return None
    camera = assume_camera(FrameShape.of(image1), is_fisheye=False)
    candidate = examine_pair(camera, image1, image2, hints.fixed, hints.levels).choose()
    return Rectifier(with_bending(camera, candidate)) if candidate else None


def estimate_rectified(
    network: FlowNetwork,
    image1: Image,
    image2: Image,
    settings: Settings,
    objects: ObjectIds | None = None,
    hints: Hints = Hints(),
    keep: Keep = "last",
    backward: bool = False,
    top_padding: TopPadding = "half",
    labels: tuple[Labels | None, Labels | None] = (None, None),
    outputs: Collection[HeadOutput] = HEAD_OUTPUTS,
    objects2: Instances | None = None,
) -> Estimate:
    """Predict a pair of a pinhole camera, with the arguments of `estimate_pair`.

    The result has at most the working size, and the caller passes it to `to_full_size`. `objects2` are the
    objects of image 2, for the backward flow.
    """
    size, working = image1.shape[:2], working_size(image1.shape, settings)
    first, second = shrink(image1, working), shrink(image2, working)
    if isinstance(settings.start, np.ndarray) and working != size:
        factors = np.array([working[1] / size[1], working[0] / size[0]], np.float32)
        settings = replace(settings, start=settings.start * factors)
    ids = None if objects is None else resize_mask(objects, working)
    given1, given2 = (None if one is None else resize_mask(one, working) for one in labels)
    small_labels = given1, given2
    small_hints = hints.resized(size, working)
    options = SceneOptions(car_shape=settings.car_shape)
    found = None
    if settings.fast:
        scene = refine_scene(first, second, None, ids, options, small_hints, stays_reduced=True)
        if not scene.is_rejected:
            back = None
            if backward:
                back = _refine_backward(first, second, None, scene.flow, ids, options, small_hints, objects2)
            found = with_scene(Estimate(flows=[scene.flow], backward_flow=back), scene)
    elif settings.short_pass:
        short = run_short_pass(network, first, second, settings, keep, backward, top_padding)
        trial = replace(small_hints, is_trial=True)
        short = apply_finish(first, second, short, short.flows[-1], "rigid", ids, trial, options, objects2)
        if short.scene is not None and not short.scene.is_rejected:
            found = short
    if found is None:
        found = run_network(
            network, first, second, settings, keep, backward, top_padding, small_labels, outputs
        )
        early = found.flows[0] if keep == "last" else found.flows[:EARLY_UPDATES][-1]
        found = replace(found, flows=found.flows[-1:]) if keep == "last" else found
        found = apply_finish(
            first, second, found, early, settings.finish, ids, small_hints, options, objects2
        )
    elif "occlusion" in outputs and has_occlusion_head(network):
        of_network = run_network(
            network, first, second, settings, "last", False, top_padding, small_labels, outputs
        )
        found = replace(found, occluded1=of_network.occluded1)
    return found


def _needs_own_pass(network: FlowNetwork, image1: Image, image2: Image, settings: Settings) -> bool:
    """Return whether the network's decoder needs other images than the flow is predicted from."""
    if settings.fast or settings.network_pixels is not None:
        return True
    return not all(is_segmented_unchanged(network, image, settings) for image in (image1, image2))


def to_full_size(found: Estimate, size: tuple[int, ...], hints: Hints) -> Estimate:
    """Resize an estimate to the height and width of the images."""
    if found.flows[-1].shape[:2] == size[:2]:
        return found
    if found.scene is not None:
        found = with_scene(found, found.scene.resized(size[:2], hints.fixed, on_demand=True))
    return _resized(found, size[:2])


def run_short_pass(
    network: FlowNetwork,
    image1: Image,
    image2: Image,
    settings: Settings,
    keep: Keep = "last",
    backward: bool = False,
    top_padding: TopPadding = "half",
) -> Estimate:
    """Run a few iterations on small images, starting from a rough DIS. The heads do not run.

    The skipped iterations repeat the last flow, so that all pairs have the same number of flows.
    """
    short = replace(
        settings,
        num_updates=min(SHORT_PASS_UPDATES, settings.num_updates),
        start=dense_inverse_search(to_gray(image1), to_gray(image2), is_rough=True),
        network_pixels=SHORT_PASS_PIXELS,
    )
    found = run_network(network, image1, image2, short, keep, top_padding=top_padding, outputs=())
    if keep == "all":
        skipped = [found.flows[-1].copy() for _ in range(short.num_updates, settings.num_updates)]
        found = replace(found, flows=[*found.flows, *skipped])
    if backward:
        back = run_short_pass(network, image2, image1, settings, top_padding=top_padding)
        found = replace(found, backward_flow=back.flows[-1])
    return found


def run_network(
    network: FlowNetwork,
    image1: Image,
    image2: Image,
    settings: Settings,
    keep: Keep = "last",
    backward: bool = False,
    top_padding: TopPadding = "half",
    labels: tuple[Labels | None, Labels | None] = (None, None),
    outputs: Collection[HeadOutput] = HEAD_OUTPUTS,
) -> Estimate:
    """Run the network. With `network_pixels`, it gets reduced images without their black bars."""
    size, start = image1.shape[:2], settings.start
    box, small = (slice(0, size[0]), slice(0, size[1])), size
    if settings.network_pixels is not None:
        box = find_picture(image1, image2)
        small = reduced_size(image1[box].shape, settings.network_pixels)
    picture = image1[box].shape[:2]
    if isinstance(start, np.ndarray) and small != size:  # A start may have any resolution.
        start = resize_flow(resize(np.ascontiguousarray(start, np.float32), size)[box], small)
    labels1, labels2 = (None if one is None else resize_mask(one[box], small) for one in labels)
    if picture != size:  # A view, even of the whole frame, shares no work with other pairs.
        image1, image2 = image1[box], image2[box]
    with network_turn(network):
        prediction = run_model(
            network,
            resize(image1, small),
            resize(image2, small),
            settings.num_updates,
            precision=settings.precision,
            keep=EARLY_UPDATES if keep == "last" and settings.finish == "fused" else keep,
            top_padding=top_padding,
            backward=backward,
            labels1=labels1,
            labels2=labels2,
            start=start,
            outputs=outputs,
        )
        found = to_estimate(prediction)
    margins = [(part.start, side - part.stop) for part, side in zip(box, size, strict=True)]
    return _resized(found, picture, margins if picture != size else None)


def _resized(
    found: Estimate, size: tuple[int, ...], margins: list[tuple[int, int]] | None = None
) -> Estimate:
    """Resize all outputs to a height and width, and then pad them with zeros."""

    def convert(values: np.ndarray) -> np.ndarray:
        resized = resize_flow(values, size) if values.ndim == 3 else resize_mask(values, size)
        return resized if margins is None else np.pad(resized, [*margins, (0, 0)][: values.ndim])

    names = "backward_flow", "occluded1", "labels1", "labels2"
    others: dict[str, Any] = {
        name: convert(one) for name in names if (one := getattr(found, name)) is not None
    }
    if (uncertainty := found.uncertainty) is not None:
        others["uncertainty"] = convert(interpolate(uncertainty, size) * (size[1] / uncertainty.shape[1]))
    return replace(found, flows=[convert(flow) for flow in found.flows], **others)


def apply_finish(
    image1: Image,
    image2: Image,
    found: Estimate,
    early: Flow,
    finish: Finish,
    objects: ObjectIds | None = None,
    hints: Hints = Hints(),
    options: SceneOptions = SceneOptions(),
    objects2: Instances | None = None,
) -> Estimate:
    """Post-process the last flow of an estimate, and its backward flow if it has one.

    Args:
        early: For "fused", the flow after `EARLY_UPDATES` iterations, or after the last if there are fewer.
        objects: The objects of image 1.
        objects2: The objects of image 2, for the backward flow. Default: `objects`, moved along the flow.
    """
    *before, last = found.flows
    back = found.backward_flow
    if finish == "fused":
        back = None if back is None else fuse_with_classical(image2, image1, back, back)
        last = fuse_with_classical(image1, image2, last, early)
        return replace(found, flows=[*before, last], backward_flow=back)
    if finish == "none" or not np.isfinite(last).all():  # A diverged network must not seem to work.
        return found
    scene = refine_scene(image1, image2, last, objects, options, hints)
    if back is not None and np.isfinite(back).all():
        back = _refine_backward(image1, image2, back, scene.flow, objects, options, hints, objects2)
    return with_scene(replace(found, backward_flow=back), scene)


def _refine_backward(
    image1: Image,
    image2: Image,
    back: Flow | None,
    forward: Flow,
    objects: ObjectIds | None,
    options: SceneOptions,
    hints: Hints,
    objects2: Instances | None,
) -> Flow:
    """Refine a backward flow. Without `objects2`, the refined `forward` flow moves the objects of image 1."""
    # The tracks and the memory describe the forward motion.
    road = hints.road and hints.road.reversed()
    hints = replace(hints, road=road, bodies=(), dropped=None, memory=None, is_trial=False)
    if objects2 is not None:
        _, hints = split_objects(objects2, replace(hints, incomplete=frozenset()))
        objects = resize_mask(objects2.ids, image2.shape)
    elif objects is not None:
        objects = carry_labels(objects, resize_flow(forward, objects.shape))
        # A carried mask lacks the parts that image 1 does not show.
        hints = replace(hints, incomplete=frozenset(range(1, objects.max() + 1)))
    return refine_scene(image2, image1, back, objects, options, hints).flow


def with_scene(found: Estimate, scene: Scene) -> Estimate:
    """Replace the scene of an estimate, and with it the last flow and the moving pixels."""
    moving = None if scene.is_rejected else scene.moving
    return replace(found, flows=[*found.flows[:-1], scene.flow], moving1=moving, scene=scene)
