"""The prediction of a single pair, which is a step of the estimator from the empty state."""

from dataclasses import replace
from functools import partial

import numpy as np

from semraft.data.cameras.frames import FrameShape, assume_camera, camera_with_angle
from semraft.data.frames import FramePair
from semraft.inference.estimator.inputs import DrivePair, FrameLabels, InputFlow
from semraft.inference.estimator.state import State
from semraft.inference.estimator.step import FlowSource, StepResult, step
from semraft.inference.lens.pinhole import Pinhole
from semraft.inference.pair.input_flows import fuse, predict_input_flows, predict_plainly
from semraft.inference.pair.pair_inputs import PairInputs, Request
from semraft.models.network import FlowNetwork
from semraft.models.running.segmentation import has_decoder, is_segmented_unchanged, segment_frame
from semraft.models.running.settings import Settings
from semraft.sample import Estimate, Image
from semraft.sample.geometry.bars import find_picture
from semraft.sample.geometry.derived import cache_of


def estimate_pair(
    network: FlowNetwork,
    pair: PairInputs,
    settings: Settings,
    request: Request,
    pinhole: Pinhole | None = None,
) -> Estimate:
    """Predict one pair without checking the arguments and without warnings. See `api.estimate` for both.

    Args:
        pinhole: The known lens. Without it, the finish "rigid" corrects a lens that the pair clearly shows.
    """
    images = pair.image1, pair.image2
    needs_labels = "labels" in request.outputs and has_decoder(network)
    is_segmented_apart = needs_labels and _needs_decoder_pass(network, *images, settings)
    if is_segmented_apart:
        request = request.without_labels()
    if settings.finish == "rigid":
        predict_flow = partial(predict_input_flows, network, settings, request, labels=pair.labels)
        seen, estimate, _ = _step_alone(pair, predict_flow, settings, request, pinhole)
        is_segmented_apart |= needs_labels and seen.is_preprocessed
    else:
        estimate = predict_plainly(network, pair, settings, request)
    if not is_segmented_apart:
        return estimate
    labels1, labels2 = (segment_frame(network, image, settings) for image in images)
    return replace(estimate, labels1=labels1, labels2=labels2, classes=network.class_list)


def finish_pair(
    pair: PairInputs, settings: Settings, request: Request, pinhole: Pinhole | None = None
) -> Estimate:
    """Apply the finish "fused" or "rigid" to the flow of a pair. The second takes DIS if there is none."""
    given = Estimate(flows=[] if pair.flow is None else [pair.flow])
    if settings.finish == "fused":
        return fuse(pair, given, given.flows[-1])
    input_flow = InputFlow(given, is_of_frames=pair.flow is not None)
    return _step_alone(pair, lambda _: [input_flow], settings, request, pinhole).estimate


def _step_alone(
    pair: PairInputs, predict_flow: FlowSource, settings: Settings, request: Request, stated: Pinhole | None
) -> StepResult:
    # The caller may change its arrays later, so the stages share their work through views.
    image1, image2 = (image if cache_of(image) is not None else image.view() for image in pair[:2])
    drive_pair = DrivePair(
        FramePair("0", image1, image2, "1"),
        _find_pinhole(pair._replace(image1=image1, image2=image2), request, stated),
        replace(request.options, car_shape=settings.car_shape),
        settings.max_side,
        is_alone=True,
        measures_lens=stated is None and request.measures_lens,
        describes_objects=False,
    )
    result, _ = step(State(), drive_pair, predict_flow, lambda _: FrameLabels(pair.objects))
    return result


def _find_pinhole(pair: PairInputs, request: Request, stated: Pinhole | None) -> Pinhole:
    """Return the stated pinhole, or else that of a camera whose picture lies between the black bars."""
    if stated is not None:
        return stated if pair.fixed is None else Pinhole(stated.camera, pair.fixed)
    rows, columns = find_picture(pair.image1, pair.image2)
    size = rows.stop - rows.start, columns.stop - columns.start
    shape = FrameShape(size, size, pixel_aspect=1.0)
    if request.measures_lens:
        camera = assume_camera(shape, is_fisheye=False)
    else:
        camera = camera_with_angle(shape, request.options.field_of_view_deg, is_fisheye=False)
    shift = np.array([[1.0, 0, columns.start], [0, 1, rows.start], [0, 0, 1]])
    return Pinhole(camera.warped(shift, pair.image1.shape[:2]), pair.fixed)


def _needs_decoder_pass(network: FlowNetwork, image1: Image, image2: Image, settings: Settings) -> bool:
    """Return whether the network's decoder needs other images than the flow is predicted from."""
    if settings.fast or settings.network_pixels is not None:
        return True
    return not all(is_segmented_unchanged(network, image, settings) for image in (image1, image2))
