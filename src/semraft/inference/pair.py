"""The pipeline of one pair: rectify the images, predict and refine the flow, and undo the rectification."""

from dataclasses import replace
from typing import Protocol, runtime_checkable

import numpy as np

from semraft.drive.hints import Hints
from semraft.drive.optics.frames import FrameShape, assume_camera
from semraft.drive.optics.pinhole import Pinhole, measure_pinhole
from semraft.drive.optics.rectification import Rectifier
from semraft.drive.optics.restoring import restore_estimate
from semraft.drive.scene.picture.bars import mark_bars, mark_black_corners
from semraft.drive.scene.picture.quality import denoise_pair, measure_picture
from semraft.geometry.derived import cache_of, enable_cache
from semraft.geometry.sizes import resize
from semraft.inference.finishing import apply_finish, predict_and_finish, refine_classical, with_scene
from semraft.inference.network_passes import resize_estimate
from semraft.inference.pair_inputs import PairInputs, Request
from semraft.inference.segmentation import (
    has_decoder,
    is_segmented_unchanged,
    segment_frame,
)
from semraft.inference.settings import (
    Settings,
    working_size,
)
from semraft.models.network import FlowNetwork
from semraft.sample import Estimate, Image, required


@runtime_checkable
class Drive(Protocol):
    """What a sequence knows about one of its pairs, in the pixels of the pinhole."""

    def add_priors(self, pair: PairInputs) -> PairInputs:
        """Add the road, the fixed parts and the tracked objects to a rectified pair."""

    def reconcile(self, pair: PairInputs, estimate: Estimate) -> Estimate:
        """Correct the estimate of that pair with the earlier pairs. It may be smaller than the images."""


def estimate_pair(
    network: FlowNetwork | None,
    raw_pair: PairInputs,
    settings: Settings,
    request: Request,
    pinhole: Pinhole | None = None,
    drive: Drive | None = None,
) -> Estimate:
    """Predict one pair without checking the arguments and without warnings. See `api.estimate` for both.

    Args:
        network: None refines the flow of `raw_pair`, or DIS if it has none.
        pinhole: The known lens. Without it, the finish "rigid" corrects a lens that the pair clearly shows.
    """
    images = raw_pair.image1, raw_pair.image2
    pair = raw_pair
    if settings.finish == "rigid":
        pair, pinhole = _measure_and_denoise(raw_pair, pinhole, request.measures_lens)
    rectifier = None if pinhole is None else pinhole.rectifier
    segmenter = None
    if network is not None and "labels" in request.outputs and has_decoder(network):
        is_preprocessed = rectifier is not None or (
            pair.hints.levels is not None and pair.hints.levels.noisiness > 0
        )
        segmenter = network if is_preprocessed or _needs_decoder_pass(network, *images, settings) else None
    if segmenter is not None:
        request = request._replace(outputs=[name for name in request.outputs if name != "labels"])

    if rectifier is None:
        estimate = _estimate_undistorted(network, pair, settings, request, drive)
    else:
        pair = pair._replace(hints=replace(pair.hints, fixed=mark_bars(*images, pair.hints.fixed)))
        if network is not None and _is_refined_afterwards(settings):
            estimate = _rectify_after_network(network, pair, settings, request, rectifier, drive)
        else:
            estimate = _estimate_rectified(network, pair, settings, request, rectifier, drive)

    if segmenter is not None:
        labels1, labels2 = (segment_frame(segmenter, image, settings) for image in images)
        estimate = replace(estimate, labels1=labels1, labels2=labels2, classes=segmenter.class_list)
    return estimate


def _measure_and_denoise(
    raw_pair: PairInputs, pinhole: Pinhole | None, measures_lens: bool
) -> tuple[PairInputs, Pinhole | None]:
    """Measure what is not known of the frames' levels and lens, and remove their noise."""
    # The caller may change its arrays later, so the stages share their work through views.
    image1, image2 = (image if cache_of(image) is not None else image.view() for image in raw_pair[:2])
    enable_cache(image1, image2)
    levels = raw_pair.hints.levels or measure_picture(image1, image2)
    if pinhole is None and measures_lens:
        assumed_camera = assume_camera(FrameShape.of(raw_pair.image1), is_fisheye=False)
        pinhole = measure_pinhole(assumed_camera, image1, image2, raw_pair.hints.fixed, levels)
    hints = replace(
        raw_pair.hints,
        levels=levels,
        intrinsics=None if pinhole is None else pinhole.hints.intrinsics,
        fixed=mark_black_corners(image1, image2, raw_pair.hints.fixed),
    )
    image1, image2 = denoise_pair(image1, image2, levels)
    return raw_pair._replace(image1=image1, image2=image2, hints=hints), pinhole


def _is_refined_afterwards(settings: Settings) -> bool:
    """Return whether the geometry refines a full pass of the network, which does not depend on it."""
    return settings.finish == "rigid" and settings.network_pixels is None and not settings.fast


def _rectify_after_network(
    network: FlowNetwork,
    pair: PairInputs,
    settings: Settings,
    request: Request,
    rectifier: Rectifier,
    drive: Drive | None,
) -> Estimate:
    """Run the network on the distorted frames, and refine its flow in the pinhole.

    Rectified images have less detail in their middle, and a motionless margin that holds back the flow of
    the surfaces that leave the frame.
    """
    plain = _estimate_undistorted(network, pair, replace(settings, finish="none"), request, None)
    if not np.isfinite(plain.flows[-1]).all():  # A diverged network must not seem to work.
        return plain
    pair = pair._replace(flow=plain.flows[-1], backward_flow=plain.backward_flow)
    refined = _estimate_rectified(None, pair, replace(settings, start="zero"), request, rectifier, drive)
    return with_scene(replace(plain, backward_flow=refined.backward_flow), required(refined.scene))


def _estimate_rectified(
    network: FlowNetwork | None,
    pair: PairInputs,
    settings: Settings,
    request: Request,
    rectifier: Rectifier,
    drive: Drive | None,
) -> Estimate:
    """Predict two distorted frames in the pinhole, and convert the result to the frames."""
    fixed = pair.hints.fixed
    if isinstance(settings.start, np.ndarray):
        initial_flow = resize(np.ascontiguousarray(settings.start, np.float32), pair.image1.shape)
        settings = replace(settings, start=rectifier.flow_to_pinhole(initial_flow))
    estimate = _estimate_undistorted(network, pair.rectified(rectifier, fixed), settings, request, drive)
    return restore_estimate(rectifier, estimate, pair.image1, pair.image2, fixed, pair.flow)


def _estimate_undistorted(
    network: FlowNetwork | None, pair: PairInputs, settings: Settings, request: Request, drive: Drive | None
) -> Estimate:
    """Predict the pair of a pinhole at the working size, and enlarge the result."""
    if drive is not None:
        pair = drive.add_priors(pair)
    request = request._replace(options=replace(request.options, car_shape=settings.car_shape))
    full_size = pair.image1.shape[:2]
    work_size = working_size(full_size, settings)
    if network is not None:
        if isinstance(settings.start, np.ndarray) and work_size != full_size:
            flow_scale = np.array([work_size[1] / full_size[1], work_size[0] / full_size[0]], np.float32)
            settings = replace(settings, start=settings.start * flow_scale)
        estimate = predict_and_finish(network, pair.reduced(work_size), settings, request)
    elif pair.flow is not None:
        reduced = pair if work_size == full_size else pair.reduced(work_size)
        given = Estimate(flows=[required(reduced.flow)], backward_flow=reduced.backward_flow)
        estimate = apply_finish(reduced, given, given.flows[-1], settings.finish, request.options)
    else:
        estimate = refine_classical(pair, request)
    if drive is not None:
        estimate = drive.reconcile(pair, estimate)
    return _to_full_size(estimate, full_size, pair.hints)


def _needs_decoder_pass(network: FlowNetwork, image1: Image, image2: Image, settings: Settings) -> bool:
    """Return whether the network's decoder needs other images than the flow is predicted from."""
    if settings.fast or settings.network_pixels is not None:
        return True
    return not all(is_segmented_unchanged(network, image, settings) for image in (image1, image2))


def _to_full_size(estimate: Estimate, size: tuple[int, ...], hints: Hints) -> Estimate:
    """Resize an estimate to the height and width of the images."""
    if estimate.flows[-1].shape[:2] == size[:2]:
        return estimate
    if estimate.scene is not None:
        estimate = with_scene(estimate, estimate.scene.resized(size[:2], hints.fixed, on_demand=True))
    return resize_estimate(estimate, size[:2])
