"""The flow of a pinhole camera's pair: a pass of the network, and then the post-processing."""

from dataclasses import replace

import numpy as np

from semraft.drive.scene.foreground.carried_labels import carry_labels
from semraft.drive.scene.pipeline import refine_scene
from semraft.geometry.sizes import resize_flow, resize_mask
from semraft.geometry.types import Scene, SceneOptions
from semraft.inference.classical import fuse_with_classical
from semraft.inference.network import (
    EARLY_UPDATES,
)
from semraft.inference.network_passes import run_network, run_short_pass
from semraft.inference.pair_inputs import PairInputs, Request, split_objects
from semraft.inference.segmentation import (
    has_occlusion_head,
)
from semraft.inference.settings import (
    Finish,
    Settings,
)
from semraft.models.network import FlowNetwork
from semraft.sample import Estimate, Flow


def predict_and_finish(
    network: FlowNetwork, pair: PairInputs, settings: Settings, request: Request
) -> Estimate:
    """Try the cheapest flow that the settings allow, and the full pass if the scene is not rigid."""
    estimate = None
    if settings.fast:
        estimate = refine_classical(pair, request)
    elif settings.short_pass:
        short_estimate = run_short_pass(network, pair, settings, request)
        trial = pair._replace(hints=replace(pair.hints, is_trial=True))
        estimate = apply_finish(trial, short_estimate, short_estimate.flows[-1], "rigid", request.options)
    if estimate is None or estimate.scene is None or estimate.scene.is_rejected:
        estimate = run_network(network, pair, settings, request)
        early_flow = estimate.flows[0] if request.keep == "last" else estimate.flows[:EARLY_UPDATES][-1]
        estimate = replace(estimate, flows=estimate.flows[-1:]) if request.keep == "last" else estimate
        return apply_finish(pair, estimate, early_flow, settings.finish, request.options)
    if "occlusion" in request.outputs and has_occlusion_head(network):
        network_estimate = run_network(network, pair, settings, request._replace(keep="last", backward=False))
        estimate = replace(estimate, occluded1=network_estimate.occluded1)
    return estimate


def refine_classical(pair: PairInputs, request: Request) -> Estimate:
    """Refine the flow of DIS. The result may be smaller than the images."""
    scene = refine_scene(
        pair.image1, pair.image2, None, pair.objects, request.options, pair.hints, stays_reduced=True
    )
    back = None
    if request.backward and not scene.is_rejected:
        back = _refine_backward(pair, None, scene.flow, request.options)
    return with_scene(Estimate(flows=[scene.flow], backward_flow=back), scene)


def apply_finish(
    pair: PairInputs, estimate: Estimate, early: Flow, finish: Finish, options: SceneOptions = SceneOptions()
) -> Estimate:
    """Post-process the last flow of an estimate, and its backward flow if it has one.

    For "fused", `early` is the flow after `EARLY_UPDATES` iterations, or after the last if there are fewer.
    """
    *earlier_flows, last = estimate.flows
    backward = estimate.backward_flow
    if finish == "fused":
        backward = (
            None if backward is None else fuse_with_classical(pair.image2, pair.image1, backward, backward)
        )
        last = fuse_with_classical(pair.image1, pair.image2, last, early)
        return replace(estimate, flows=[*earlier_flows, last], backward_flow=backward)
    if finish == "none" or not np.isfinite(last).all():  # A diverged network must not seem to work.
        return estimate
    scene = refine_scene(pair.image1, pair.image2, last, pair.objects, options, pair.hints)
    if backward is not None and np.isfinite(backward).all():
        backward = _refine_backward(pair, backward, scene.flow, options)
    return with_scene(replace(estimate, backward_flow=backward), scene)


def _refine_backward(pair: PairInputs, back: Flow | None, forward: Flow, options: SceneOptions) -> Flow:
    """Refine a backward flow. Without `objects2`, the refined `forward` flow moves the objects of image 1."""
    # The tracks and the memory describe the forward motion.
    road = pair.hints.road and pair.hints.road.reversed()
    hints = replace(pair.hints, road=road, bodies=(), dropped=None, memory=None, is_trial=False)
    objects = None
    if pair.objects2 is not None:
        _, hints = split_objects(pair.objects2, replace(hints, incomplete=frozenset()))
        objects = resize_mask(pair.objects2.ids, pair.image2.shape)
    elif pair.objects is not None:
        objects = carry_labels(pair.objects, resize_flow(forward, pair.objects.shape))
        # A carried mask lacks the parts that image 1 does not show.
        hints = replace(hints, incomplete=frozenset(range(1, objects.max() + 1)))
    return refine_scene(pair.image2, pair.image1, back, objects, options, hints).flow


def with_scene(estimate: Estimate, scene: Scene) -> Estimate:
    """Replace the scene of an estimate, and with it the last flow and the moving pixels."""
    moving = None if scene.is_rejected else scene.moving
    return replace(estimate, flows=[*estimate.flows[:-1], scene.flow], moving1=moving, scene=scene)
