"""One step of the estimator: from a state and a pair of frames to a result and the next state.

Most of a drive's image is a static scene, whose flow follows from the camera's motion and one depth per
pixel. The road is a plane, so its flow is known even where the asphalt is blank. A step estimates this
geometry, turns it into candidate flows, and chooses for each pixel among them and the flow of a network.

Neighboring pairs are almost alike, so the option `fast` solves only some pairs, and carries their scene on.

A single pair is a step from the empty `State()`. A stream calls `step` for each pair. A job, which predicts a
whole file, runs `estimate_flow` for several pairs at once, and each stage waits only for its own state.

A pair is "in a drive" unless it is alone, a cut or a repeated frame. It "follows" if no gap or cut lies
before it. It is "rejected" if it shows no rigid scene, and then gets only the better of the dense flows.
A "mark" says that a pixel moves independently of the static scene.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from semraft.inference.estimator.camera.agreement import adopt_travel
from semraft.inference.estimator.carrying.stage import carry_scene, carry_traffic
from semraft.inference.estimator.confidence import lower_confidence
from semraft.inference.estimator.depth_map import keep_measured_depth
from semraft.inference.estimator.description import describe_motions
from semraft.inference.estimator.history import (
    Corrected,
    apply_known_depth,
    collect_depth_sources,
    find_fixed,
    recall_cars,
    recall_confirmed,
    remember,
)
from semraft.inference.estimator.inputs import NO_INPUT_FLOW, DrivePair, FrameLabels, InputFlow
from semraft.inference.estimator.lost_road import adopt_likely_road
from semraft.inference.estimator.observation import (
    Observation,
    find_pinhole,
    follow_camera,
    follow_labels,
    follow_levels,
    follow_schedule,
)
from semraft.inference.estimator.scene.bare_road import replace_lost_road, restore_bare_road
from semraft.inference.estimator.scene.cropping import sharing_work
from semraft.inference.estimator.scene.draft import Draft, Proposed, build_scene
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.inference.estimator.scene.stages import (
    mark_moving,
    match_picture,
    propose_flows,
    restore_hidden_parts,
    select_flow,
    shape_near_cars,
)
from semraft.inference.estimator.scene.traffic.stage import add_traffic
from semraft.inference.estimator.state import Link, Memory, Observer, State, Traffic
from semraft.inference.estimator.texture import follow_texture
from semraft.inference.estimator.tracking.facts import Outlook
from semraft.inference.estimator.tracking.marks import confirm_moving, mark_tracked, outline_objects
from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.inference.estimator.views import Views, build_views
from semraft.sample import Estimate, Flow
from semraft.sample.geometry.sizes import resize_mask
from semraft.sample.geometry.types import Scene, SceneOptions

type FlowSource = Callable[[Views], Iterable[InputFlow]]
"""Yields the input flows of a pair, from the cheapest to the best. They usually come from a network."""
type LabelSource = Callable[[Outlook], FrameLabels]
"""Returns the labeled objects of a pair. The camera's motion tells a detector when and where to look."""


class StepResult(NamedTuple):
    """The result for one pair."""

    seen: Observation
    """The camera's motion and speed, and whether the pair is a cut or a repeated frame."""
    estimate: Estimate
    """The flow, and the scene with its depth, its confidence and its moving pixels."""
    objects: list[ObjectMotion]


def step(
    state: State, pair: DrivePair, predict_flow: FlowSource, find_labels: LabelSource
) -> tuple[StepResult, State]:
    """Estimate one pair, and return its result with the state for the next pair."""
    seen, observer = observe(state.observer, pair)
    # A filter tracks the distance and the velocity of each labeled object.
    seen, tracks = follow_labels(state.tracks, seen, find_labels(seen.outlook))
    outgoing = Link()
    estimate = estimate_flow(Link().close(state), outgoing, seen, predict_flow)
    objects, discovered = describe_motions(state, seen, estimate)
    return StepResult(seen, estimate, objects), outgoing.to_state(observer, tracks, discovered)


def estimate_flow(incoming: Link, outgoing: Link, seen: Observation, predict_flow: FlowSource) -> Estimate:
    """Carry or solve an observed pair, and pass each part of the state on as soon as it is known."""
    try:
        views = build_views(seen)
        if not seen.must_solve and (
            carried := carry(incoming.traffic.result(), incoming.memory.result(), views)
        ):
            corrected, traffic, memory = carried
            outgoing.traffic.set_result(traffic)
            outgoing.memory.set_result(memory)
            return finish(incoming, outgoing, views, NO_INPUT_FLOW, corrected)
        return solve(incoming, outgoing, views, predict_flow)
    finally:
        # A pair that has failed or has no scene leaves nothing, and the next pair must not wait for it.
        outgoing.close()


def solve(incoming: Link, outgoing: Link, views: Views, predict_flow: FlowSource) -> Estimate:
    """Estimate a pair from its own images, with the help of the state."""
    input_flow, proposed = propose(views, predict_flow)
    if proposed is None:
        return views.restore(input_flow)
    proposed, traffic = follow_traffic(incoming.traffic.result(), views.seen, proposed)
    outgoing.traffic.set_result(traffic)
    draft = choose(proposed)
    corrected, memory = correct(incoming.memory.result(), views, draft)
    outgoing.memory.set_result(memory)
    return finish(incoming, outgoing, views, input_flow, corrected)


def observe(observer: Observer, pair: DrivePair) -> tuple[Observation, Observer]:
    """Learn from the images what needs no dense flow."""
    # The contrast, the noise and the compression tell which texture can be trusted.
    levels = follow_levels(observer, pair)
    # All geometry assumes a pinhole camera, so the frames of a distorted lens are rectified.
    pinhole = find_pinhole(pair, levels)
    # Tracked corners give the camera's rotation and heading, and patches of the road give its speed.
    # What stays sharp while the street moves, such as a hood, is fixed to the camera.
    seen, camera = follow_camera(observer, pair, pinhole, levels)
    # A fast video must solve a pair after a cut, after a dropped frame, and six times per second.
    seen, schedule = follow_schedule(observer.schedule, seen)
    return seen, Observer(pair.frames.name2, seen.motion.is_cut, levels, camera, schedule=schedule)


def carry(traffic: Traffic, memory: Memory, views: Views) -> tuple[Corrected, Traffic, Memory] | None:
    """Move the preceding pair's scene on, or return None if the pair must be solved."""
    seen = views.seen
    fixed = find_fixed(views)
    # The static scene follows the camera's measured motion, and a short search measures the moving objects.
    # If the images contradict the result, the pair is solved.
    if (carried := carry_scene(memory, views, fixed)) is None:
        return None
    scene = recall_confirmed(carried)
    traffic = carry_traffic(traffic, scene, views)
    scene = mark_tracked(scene, seen.objects, seen.readings, views.working.size, views.rectified.hints.fixed)
    sources = collect_depth_sources(views, resize_mask(fixed, scene.moving.shape))
    return Corrected(scene, scene.flow, sources), traffic, carried


def propose(views: Views, predict_flow: FlowSource) -> tuple[InputFlow, Proposed | None]:
    """Compute the candidate flows from the first input flow that shows a rigid scene, or from the last.

    There are no candidates if the input flow is to stay unrefined.
    """
    pair = views.seen.pair
    for input_flow in predict_flow(views):
        proposed = None
        if pair.has_geometry and input_flow.is_finite:
            proposed = _propose_from(views.with_flow(input_flow), pair.options)
            if not proposed.is_rejected:
                break
    return input_flow, proposed


def _propose_from(inputs: SceneInputs, options: SceneOptions) -> Proposed:
    # Each point gets the better match of the input flow and of OpenCV's DIS.
    picture, matched = match_picture(inputs, options)
    # Without a known speed, the road that the patches suggest counts only if these matches move too little.
    picture, matched = adopt_likely_road(picture, matched)
    # The matches give the pair's own camera. The candidates are the two dense flows, the static scene from a
    # search along the epipolar lines, the road's plane, and the motions of the objects that fit neither.
    return propose_flows(picture, matched)


def follow_traffic(traffic: Traffic, seen: Observation, proposed: Proposed) -> tuple[Proposed, Traffic]:
    """Propose the motions of the remembered and the new moving objects that the images confirm."""
    traffic = traffic if seen.follows else ()
    if not seen.is_in_drive or proposed.is_rejected:
        # Nothing has moved in a repeated frame, so what is known stays true.
        return proposed, (traffic if seen.motion.is_repeated else ())
    with sharing_work(proposed.picture):
        proposals, traffic = add_traffic(proposed.proposals, traffic)
    return proposed._replace(proposals=proposals), traffic


def choose(proposed: Proposed) -> Draft:
    """Choose a candidate for each pixel, and correct that choice where the images cannot decide."""
    with sharing_work(proposed.picture):
        # Compressed asphalt matches without moving, so many input flows have lost the road.
        proposed = replace_lost_road(proposed)
        # A small network weighs the candidates by their matching costs.
        draft = select_flow(proposed)
        # Blank road and reflections in the windshield get the road's flow.
        draft = restore_bare_road(draft)
        # The part of an object that becomes hidden has no match, and moves with the rest of it.
        draft = restore_hidden_parts(draft)
        # A pixel moves independently if no static point could have its flow.
        return mark_moving(draft)


def correct(memory: Memory, views: Views, draft: Draft) -> tuple[Corrected, Memory]:
    """Complete the flow with the shapes of near cars, and with the depth that earlier pairs have measured."""
    seen = views.seen
    memory = memory if seen.follows else Memory()
    with sharing_work(draft.picture):
        draft, cars = shape_near_cars(draft, recall_cars(memory, seen))
        scene = build_scene(draft, stays_reduced=True)
    # Whether a labeled object moves is decided by its track, which has seen more than one pair.
    scene = mark_tracked(scene, seen.objects, seen.readings, views.working.size, views.rectified.hints.fixed)
    if not seen.is_in_drive:
        return Corrected(scene, scene.flow), (memory if seen.motion.is_repeated else Memory())
    # A pixel that leaves the image or becomes hidden has no match, but it had one some frames before.
    corrected, depth = apply_known_depth(memory, views, draft.proposals, scene)
    # A false match seldom recurs, so a moving region must have moved in the preceding pair too.
    confirmed = confirm_moving(memory.scene, corrected.scene, views.rectified.objects)
    new_marks = corrected.scene.moving & ~confirmed.moving
    # The unconfirmed marks are remembered too, so that the next pair can confirm them.
    memory = remember(seen, corrected.scene, depth, cars)
    if new_marks.any():
        memory = replace(memory, new_marks=new_marks)
    return corrected._replace(scene=confirmed), memory


def finish(
    incoming: Link, outgoing: Link, views: Views, input_flow: InputFlow, corrected: Corrected
) -> Estimate:
    """Return to the frames' pixels, and let their texture correct the flow."""
    scene = keep_supported(views, corrected)
    backward = _refine_backward(views, input_flow, corrected.own_flow) if input_flow.needs_backward else None
    scene = views.distort(scene, input_flow)
    # Walkers, poles and fine detail differ from the scene by too little for one pair to show it.
    scene, texture = follow_texture(incoming.texture.result(), views, scene)
    outgoing.texture.set_result(texture)
    return views.restore(input_flow, scene, backward)


def keep_supported(views: Views, corrected: Corrected) -> Scene:
    """Keep only the depths and the confidence that the images support."""
    scene, _, sources = corrected
    if sources is not None:
        # The drive knows the camera's motion better than one pair does, and gives the depth its scale.
        travel = views.seen.motion.travel.resized(views.rectified.size, scene.moving.shape)
        scene = adopt_travel(scene, travel)
    if views.seen.pair.needs_large_flow:
        image1, image2, *_ = views.working
        may_drive = sources is not None and scene.status != "standing"
        scene = lower_confidence(scene, image1, image2, views.seen.pinhole.hints.fixed, may_drive)
    if sources is not None:
        scene = keep_measured_depth(scene, sources)
        # A vehicle's shadow has its flow and no depth, but is no part of it.
        outline_objects(scene.moving, sources.objects, sources.readings)
        scene.moving[sources.fixed] = False
    return scene


def _refine_backward(views: Views, input_flow: InputFlow, forward: Flow) -> Flow:
    inputs = views.reversed(input_flow, forward)
    if inputs.flow is not None and not np.isfinite(inputs.flow).all():
        return inputs.flow
    return refine_scene(inputs, views.seen.pair.options).flow


def refine_scene(inputs: SceneInputs, options: SceneOptions = SceneOptions()) -> Scene:
    """Run the stages that need no state, as the flow from image 2 to image 1 does."""
    draft = choose(_propose_from(inputs, options))
    with sharing_work(draft.picture):
        return build_scene(shape_near_cars(draft, {})[0])
