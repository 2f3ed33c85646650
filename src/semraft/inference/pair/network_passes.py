"""The short and the full pass of a network over one pair."""

from dataclasses import replace
from typing import Any

import numpy as np

from semraft.inference.estimator.inputs import DRIVE_PIXELS
from semraft.inference.estimator.views import resize_estimate
from semraft.inference.pair.pair_inputs import PairInputs, Request
from semraft.models.heads import given_by
from semraft.models.network import FlowNetwork
from semraft.models.running.network import EARLY_UPDATES, PairInput, network_turn, run_batch, to_estimate
from semraft.models.running.settings import (
    SHORT_PASS_PIXELS,
    SHORT_PASS_UPDATES,
    SMALL_STEP_PIXELS,
    SMALL_STEP_UPDATES,
    Settings,
)
from semraft.ops.classical_flow import search_roughly
from semraft.sample import Estimate
from semraft.sample.geometry.bars import find_picture
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import reduced_size, resize, resize_flow, resize_mask


def run_short_pass(
    network: FlowNetwork, pair: PairInputs, settings: Settings, request: Request, is_small_step: bool = False
) -> Estimate:
    """Run a few iterations on small images, starting from a rough DIS. The heads do not run.

    The skipped iterations repeat the last flow, so that all pairs have the same number of flows.
    """
    size = pair.image1.shape[:2]
    matched_size = reduced_size(size, DRIVE_PIXELS) if is_small_step else size
    grays = (to_gray(resize(image, matched_size)) for image in (pair.image1, pair.image2))
    short_settings = replace(
        settings,
        num_updates=min(SMALL_STEP_UPDATES if is_small_step else SHORT_PASS_UPDATES, settings.num_updates),
        start=resize_flow(search_roughly(*grays), size),
        network_pixels=SMALL_STEP_PIXELS if is_small_step else SHORT_PASS_PIXELS,
    )
    estimate = run_network(network, pair, short_settings, request._replace(backward=False, outputs=()))
    if request.keep == "all":
        skipped = [estimate.flows[-1].copy() for _ in range(short_settings.num_updates, settings.num_updates)]
        estimate = replace(estimate, flows=[*estimate.flows, *skipped])
    if request.backward:
        backward = run_short_pass(
            network, PairInputs(pair.image2, pair.image1), settings, Request(top_padding=request.top_padding)
        )
        estimate = replace(estimate, backward_flow=backward.flows[-1])
    return estimate


def run_network(network: FlowNetwork, pair: PairInputs, settings: Settings, request: Request) -> Estimate:
    """Run the network. With `network_pixels`, it gets reduced images without their black bars."""
    image1, image2 = pair.image1, pair.image2
    size = image1.shape[:2]
    start = settings.start
    box, small = (slice(0, size[0]), slice(0, size[1])), size
    if settings.network_pixels is not None:
        box = find_picture(image1, image2)
        small = reduced_size(image1[box].shape, settings.network_pixels)
    picture = image1[box].shape[:2]
    if isinstance(start, np.ndarray) and small != size:  # A start may have any resolution.
        start = resize_flow(resize(np.ascontiguousarray(start, np.float32), size)[box], small)
    labels1, labels2 = (None if labels is None else resize_mask(labels[box], small) for labels in pair.labels)
    if picture != size:  # A view, even of the whole frame, shares no work with other pairs.
        image1, image2 = image1[box], image2[box]
    with network_turn(network):
        prediction = run_batch(
            network,
            [PairInput(resize(image1, small), resize(image2, small), labels1, labels2)],
            settings.num_updates,
            precision=settings.precision,
            keep=EARLY_UPDATES if request.keep == "last" and settings.finish == "fused" else request.keep,
            top_padding=request.top_padding,
            backward=request.backward,
            start=start,
            outputs=request.outputs,
        )
        untrained: dict[str, Any] = dict.fromkeys(given_by(network.untrained_heads))
        estimate = to_estimate(replace(prediction, **untrained))
    margins = [(part.start, side - part.stop) for part, side in zip(box, size, strict=True)]
    return resize_estimate(estimate, picture, margins if picture != size else None)
