"""The flow of one car: its corners are matched and its shape is fitted in turn."""

import numpy as np

from semraft.inference.estimator.scene.cars import fit
from semraft.inference.estimator.scene.cars.car_state import State
from semraft.inference.estimator.scene.cars.fit import Effort, fit_hypotheses
from semraft.inference.estimator.scene.cars.hypotheses import Hypothesis
from semraft.inference.estimator.scene.cars.outline import Label
from semraft.inference.estimator.scene.cars.patch import (
    Patch,
    PointMatches,
    cut_patch,
    match_corners,
    sample_flow,
)
from semraft.inference.estimator.scene.cars.speed import search_speed, start_motions
from semraft.inference.estimator.scene.cars.summary import CarFlow, summarize_fit
from semraft.inference.estimator.scene.cars.view import RoadView
from semraft.inference.estimator.scene.correspondence.matching import ImagePair, Positions

MAX_MISFIT = 2.5
"""The limit on the outline's misfit for an object that is labeled as a car."""
MAX_UNNAMED_MISFIT = 1.3
"""The limit for an object without a class."""
WELL_MATCHED = 60.0
"""With less total weight of its matches, a car's flow may be far off, so its speed is searched."""
FIRST_MATCHES = Effort(3, 4, 25.0)
MATCHES = Effort(4, 3, 10.0)


def estimate_car(
    pair: ImagePair, view: RoadView, label: Label, flow: Positions, poses: list[Hypothesis], is_named: bool
) -> CarFlow | None:
    """Fit a car to a label, starting from the flow of the half grid. Return None if the label fits no car.

    Args:
        poses: The hypotheses to start from.
        is_named: Whether the label's class is a car, as opposed to unknown.
    """
    misfit, poses, outline = fit.fit_outline(pair, view, label, poses)
    if not misfit < (MAX_MISFIT if is_named else MAX_UNNAMED_MISFIT):
        return None
    patch = cut_patch(pair, label)
    if not len(patch.corners):
        return None

    corners, dense = _match_first(view, patch, flow[:, *patch.box], poses)
    both = _join(corners, dense)
    cars = [car for pose in poses for car in start_motions(view, pose, both)]
    matches = fit.weigh_matches(view, both, cars[0])
    cars = fit_hypotheses(view, cars, outline, matches, FIRST_MATCHES)
    cars = fit_hypotheses(view, cars, outline, matches, MATCHES)
    corners = _match_along(view, patch, cars[0].state)
    matches = fit.weigh_matches(view, _join(corners, dense), cars[0])
    cars = fit_hypotheses(view, cars, outline, matches, MATCHES)
    if cars[0].cost == np.inf:
        return None
    of_corners = fit.MatchTerm(*(array[..., : len(corners.weights)] for array in matches))
    return summarize_fit(view, patch, cars, of_corners)


def _match_first(
    view: RoadView, patch: Patch, flow: Positions, poses: list[Hypothesis]
) -> tuple[PointMatches, PointMatches]:
    """Return the matches of the corners and samples of the dense flow, which a better start devalues."""
    corners = match_corners(patch, flow)
    dense = sample_flow(patch, flow)
    for pose in poses[:2]:
        weights = fit.weigh_matches(view, corners, pose).weights
        if weights.sum() < WELL_MATCHED:
            searched = _match_along(view, patch, search_speed(view, pose.state, patch))
            if fit.weigh_matches(view, searched, pose).weights.sum() > weights.sum() + 1:
                corners = searched
                dense = dense._replace(weights=dense.weights / 10)
    return corners, dense


def _match_along(view: RoadView, patch: Patch, state: State) -> PointMatches:
    targets = view.surface(state, view.rays(patch.grid.reshape(2, -1))).targets
    return match_corners(patch, targets.reshape(patch.grid.shape) - patch.grid)


def _join(first: PointMatches, second: PointMatches) -> PointMatches:
    return PointMatches(*(np.concatenate(both, axis=-1) for both in zip(first, second, strict=True)))
