"""The flows that a network gives to the estimator, and its flow without the geometry."""

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from semraft.inference.estimator.inputs import InputFlow
from semraft.inference.estimator.views import Views, resize_estimate
from semraft.inference.pair.classical import fuse_with_classical
from semraft.inference.pair.network_passes import run_network, run_short_pass
from semraft.inference.pair.pair_inputs import ClassMaps, PairInputs, Request
from semraft.models.network import FlowNetwork
from semraft.models.running.network import EARLY_UPDATES
from semraft.models.running.segmentation import has_occlusion_head
from semraft.models.running.settings import Settings
from semraft.sample import Estimate, Flow
from semraft.sample.geometry.sizes import limit_side, resize, resize_mask, shrink


def predict_input_flows(
    network: FlowNetwork, settings: Settings, request: Request, views: Views, labels: ClassMaps = (None, None)
) -> Iterator[InputFlow]:
    """Yield the cheapest flow that the settings allow, and then the full pass. This is a `FlowSource`."""
    if views.seen.is_preprocessed:  # The decoder must see the frames themselves.
        request = request.without_labels()
    frames = PairInputs(*views.frames, labels=labels)
    rectifier = views.seen.pinhole.rectifier
    is_full_pass = settings.network_pixels is None and not settings.fast
    # Rectified images have less detail in their middle, and a motionless margin that holds back the flow of
    # the surfaces that leave the frame.
    if settings.finish != "rigid" or (rectifier is not None and is_full_pass):
        estimate = predict_plainly(network, frames, settings, request)
        yield InputFlow(estimate, is_of_frames=True, needs_backward=request.backward)
        return

    if rectifier is not None:
        labels1, labels2 = (None if ids is None else rectifier.labels_to_pinhole(ids) for ids in labels)
        labels = labels1, labels2
        if isinstance(settings.start, np.ndarray):
            start = resize(np.ascontiguousarray(settings.start, np.float32), frames.image1.shape)
            settings = replace(settings, start=rectifier.flow_to_pinhole(start))
    rectified = PairInputs(views.rectified.image1, views.rectified.image2, labels=labels)
    pair, settings = _reduce(rectified, settings)
    if settings.fast or settings.short_pass:
        estimate = Estimate(flows=[])
        if not settings.fast:
            estimate = run_short_pass(network, pair, settings, request, views.working.hints.is_small_step)
        if "occlusion" in request.outputs and has_occlusion_head(network):
            full_pass = run_network(network, pair, settings, request._replace(keep="last", backward=False))
            estimate = replace(estimate, occluded1=full_pass.occluded1)
        yield InputFlow(estimate, is_trial=not settings.fast, needs_backward=request.backward)
    yield InputFlow(run_network(network, pair, settings, request), needs_backward=request.backward)


def predict_plainly(network: FlowNetwork, pair: PairInputs, settings: Settings, request: Request) -> Estimate:
    """Run the network at the working size, with the finish "fused" if the settings name it."""
    reduced, settings = _reduce(pair, settings)
    estimate = run_network(network, reduced, settings, request)
    if settings.finish == "fused":
        is_last = request.keep == "last"
        early = estimate.flows[0] if is_last else estimate.flows[:EARLY_UPDATES][-1]
        estimate = fuse(reduced, replace(estimate, flows=estimate.flows[-1:]) if is_last else estimate, early)
    size = pair.image1.shape[:2]
    return estimate if reduced.image1.shape[:2] == size else resize_estimate(estimate, size)


def fuse(pair: PairInputs, estimate: Estimate, early: Flow) -> Estimate:
    """Apply the finish "fused". `early` is the flow after `EARLY_UPDATES` iterations, or after the last."""
    *earlier_flows, last = estimate.flows
    backward = estimate.backward_flow
    if backward is not None:
        backward = fuse_with_classical(pair.image2, pair.image1, backward, backward)
    last = fuse_with_classical(pair.image1, pair.image2, last, early)
    return replace(estimate, flows=[*earlier_flows, last], backward_flow=backward)


def _reduce(pair: PairInputs, settings: Settings) -> tuple[PairInputs, Settings]:
    """Reduce the images, their classes and the initial flow to the working size."""
    height, width = pair.image1.shape[:2]
    size = limit_side((height, width), settings.max_side)
    if isinstance(settings.start, np.ndarray) and size != (height, width):
        settings = replace(
            settings, start=settings.start * np.array([size[1] / width, size[0] / height], np.float32)
        )
    labels1, labels2 = (None if ids is None else resize_mask(ids, size) for ids in pair.labels)
    return PairInputs(
        shrink(pair.image1, size), shrink(pair.image2, size), labels=(labels1, labels2)
    ), settings
