"""The stages between the proposals and the scene. Each decides whether it applies to a pair."""

import cv2
import numpy as np

from semraft.inference.estimator.scene.cars.car_state import KnownCar
from semraft.inference.estimator.scene.cars.stage import is_car_shape_enabled, shape_cars
from semraft.inference.estimator.scene.choice.proposals import (
    MatchedPair,
    Proposals,
    add_labels,
    match_pair,
    propose,
)
from semraft.inference.estimator.scene.choice.selection import Selection, select
from semraft.inference.estimator.scene.corrections.hidden_parts import find_hidden_parts
from semraft.inference.estimator.scene.corrections.labels import apply_labels
from semraft.inference.estimator.scene.corrections.moving import find_moving
from semraft.inference.estimator.scene.correspondence.matching import from_half_grid
from semraft.inference.estimator.scene.cropping import Picture, crop_picture, sharing_work
from semraft.inference.estimator.scene.draft import Draft, Proposed, flow_to_targets, targets_to_flow
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.ops.classical_flow import refine_variationally
from semraft.sample import Flow
from semraft.sample.geometry.sizes import resize_flow, resize_mask
from semraft.sample.geometry.types import SceneOptions

OFF_ROAD_SMOOTHNESS = 15.0
"""The smoothness of the subpixel refinement without a road. A street's value flattens small moving things."""


def match_picture(inputs: SceneInputs, options: SceneOptions) -> tuple[Picture, MatchedPair]:
    """Crop a pair, and match its points with the input flow and DIS."""
    picture = crop_picture(inputs, options)
    with sharing_work(picture):
        return picture, match_pair(picture.working, options)


def propose_flows(picture: Picture, matched: MatchedPair) -> Proposed:
    """Fit the geometry of a matched pair, and compute the candidate flows."""
    with sharing_work(picture):
        return Proposed(picture, propose(matched, picture.working.hints, picture.options), matched.flow)


def select_flow(proposed: Proposed) -> Draft:
    """Select among the proposals, repeat that with labels, and add subpixel detail."""
    picture, proposals, dense_flow = proposed
    *_, full, working, options = picture
    # No proposal has more detail than the half grid, and a median does most of what the refinement would.
    is_coarse = (
        full.flow is None and proposals.is_road_known and (full.objects is None or full.hints.is_small_step)
    )
    # Only a full pass of a network or a label has more detail than the size at which a video is matched.
    if full.hints.is_small_step and (full.flow is None or full.hints.is_trial) and full.objects is None:
        full = working
    height, width = proposals.pair.size
    size = (height // 2, width // 2) if is_coarse else full.size
    input_flow = resize_flow(dense_flow, size) if full.flow is None else full.flow
    objects = None if full.objects is None else resize_mask(full.objects, input_flow.shape)
    # A fast video saves the selection without labels if they cannot be misplaced, as those of a file can.
    is_detected = len(full.hints.incomplete) == len(full.hints.bodies) > 0
    is_trusted = is_coarse and is_detected and not full.hints.regions
    if objects is not None and is_trusted:
        proposals = add_labels(proposals, resize_mask(objects, proposals.pair.size), working.hints, options)
    selection = select(proposals, input_flow, objects if is_trusted else None)
    if objects is not None and not is_trusted:
        proposals, selection, objects = apply_labels(
            proposals, selection, input_flow, objects, working.hints, options
        )
    flow = selection.flow
    if is_coarse:
        flow = np.asarray(cv2.medianBlur(flow, 5))
    elif options.subpixel:
        flow = _add_subpixel_detail(full, working, selection, proposals)
    targets = flow_to_targets(flow, proposals.pair)
    return Draft(
        picture, proposals, selection, objects, flow, targets, moving=np.zeros(targets.shape[1:], bool)
    )


def _add_subpixel_detail(
    full: SceneInputs, working: SceneInputs, selection: Selection, proposals: Proposals
) -> Flow:
    """Refine the selected flow. A network's flow that the selector prefers has its own detail."""
    image1, image2, *_ = working if working.size == full.size else full.standardized(full.size)
    refined_flow = selection.flow.copy()
    is_brief = full.hints.is_small_step
    if proposals.geometry.road is None:
        iterations = 2 if is_brief else 5
        refined_flow = refine_variationally(image1, image2, refined_flow, iterations, OFF_ROAD_SMOOTHNESS)
    else:  # On a road, occlusions and reflections make further iterations useless.
        refined_flow = refine_variationally(image1, image2, refined_flow, iterations=1 if is_brief else 2)
    if full.flow is not None:
        refined_flow += (selection.flow - refined_flow) * cv2.merge([selection.input_share] * 2)
    return refined_flow


def restore_hidden_parts(draft: Draft) -> Draft:
    """Give the parts of moving objects that become hidden their objects' flow, and count them as objects."""
    proposals = draft.proposals
    if proposals.geometry.motion is None or (draft.objects is None and not proposals.on_object.any()):
        return draft
    hidden, corrected = find_hidden_parts(proposals, draft.targets)
    if not hidden.any():
        return draft
    size = draft.flow.shape
    hidden_pixels = from_half_grid(np.uint8(255) * hidden, proposals.pair, size) > 100
    cv2.copyTo(targets_to_flow(corrected, proposals.pair, size), hidden_pixels.view(np.uint8), draft.flow)
    return draft._replace(
        proposals=proposals._replace(on_object=proposals.on_object | hidden),
        targets=np.where(hidden, corrected, draft.targets),
    )


def mark_moving(draft: Draft) -> Draft:
    """Mark the points that move independently.

    This precedes the cars' shapes, because an oncoming car also fits as a nearer car that is parked.
    """
    if draft.proposals.geometry.motion is None:
        return draft
    return draft._replace(moving=find_moving(draft.proposals, draft.targets, draft.selection.moving))


def shape_near_cars(draft: Draft, known: dict[int, KnownCar]) -> tuple[Draft, dict[int, KnownCar]]:
    """Give the near labeled cars the flow of their shapes. Also return them as the next pair expects them."""
    if draft.objects is None or not is_car_shape_enabled(draft.picture.options):
        return draft, {}
    hints = draft.picture.full.hints
    proposals, cars = shape_cars(draft.flow, draft.proposals, draft.selection, draft.objects, hints, known)
    moving = draft.moving & ~proposals.box_background
    return draft.with_flow(draft.flow)._replace(proposals=proposals, moving=moving), cars
