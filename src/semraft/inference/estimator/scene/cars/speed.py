"""The first guess of a car's speed. Once the outline has placed the car, its flow has only that unknown."""

import numpy as np

from semraft.inference.estimator.scene.cars import car_state as at
from semraft.inference.estimator.scene.cars.car_state import State
from semraft.inference.estimator.scene.cars.hypotheses import MOVING_STD, Hypothesis, with_entry
from semraft.inference.estimator.scene.cars.patch import Patch, PointMatches
from semraft.inference.estimator.scene.cars.view import RoadView
from semraft.inference.estimator.scene.correspondence.matching import sample

PARKED_STDS, MOVING_STDS = 2.0, 7.0
"""A car is only tried as parked if its matches are this near to a parked car's, and as moving if this far."""
MAX_SPEED_M = 4.0
SPEEDS_M = np.linspace(-MAX_SPEED_M, MAX_SPEED_M, 201, dtype=np.float32)
"""The motions per pair that the search tries."""


def start_motions(view: RoadView, pose: Hypothesis, matches: PointMatches) -> list[Hypothesis]:
    """Return a pose as a parked car, as a moving car or as both, with the median motion of the matches."""
    rays = view.rays(matches.pixels)
    _, moved, directions = view.transform(pose.state, rays * view.surface(pose.state, rays).depths_m)
    errors = matches.targets * moved[2] - moved[:2]

    def solve(entry: int) -> tuple[float, np.ndarray]:
        """Return the best value of one translation, and the errors in pixels that no value removes."""
        slopes = directions[entry, :2] - matches.targets * directions[entry, 2]
        steps = (errors * slopes).sum(axis=0) / ((slopes**2).sum(axis=0) + 1e-9)
        across_px = np.hypot(*(errors - steps * slopes)) / moved[2].clip(0.1)
        return float(pose.state[entry]) + _weighted_median(steps, matches.weights), across_px

    travel, across_px = solve(at.TRAVEL)
    along_stds = abs(travel - pose.mean[at.TRAVEL]) / pose.std[at.TRAVEL]
    across_stds = _weighted_median(across_px / matches.std_px, matches.weights)
    deviation = np.hypot(along_stds, across_stds)
    started = []
    if deviation < MOVING_STDS:
        started.append(pose._replace(state=with_entry(pose.state, at.TRAVEL, travel)))
    if not deviation < PARKED_STDS:
        speed_m = min(max(solve(at.SPEED)[0], -MAX_SPEED_M), MAX_SPEED_M)
        std = with_entry(pose.std, at.MOTION, MOVING_STD)
        started.append(pose._replace(std=std, state=with_entry(pose.state, at.SPEED, speed_m)))
    return started


def _weighted_median(values: np.ndarray, weights: np.ndarray) -> float:
    order = values.argsort()
    totals = weights[order].cumsum()
    return float(values[order[totals.searchsorted(totals[-1] / 2)]])


def search_speed(view: RoadView, state: State, patch: Patch) -> State:
    """Find the speed at which the car looks most like image 2, without using any flow."""
    pixels = np.vstack([sample(axis, patch.corners.T[:, None]) for axis in patch.pixels])
    rays = view.rays(pixels)
    _, moved, directions = view.transform(state, rays * view.surface(state, rays).depths_m)
    moved = moved[:, None] + (directions[at.SPEED] * SPEEDS_M)[..., None]
    targets = moved[:2] / np.maximum(moved[2], 0.1)
    costs = patch.pair.cost_of_points(pixels[:, None].repeat(len(SPEEDS_M), axis=1), targets)
    is_inside = patch.pair.contains(targets)
    gains = ((costs * is_inside).sum() / max(is_inside.sum(), 1) - costs) * is_inside
    scores = np.convolve(gains.sum(axis=1) / np.sqrt(is_inside.sum(axis=1) + 10), [1, 2, 1], "same")
    return with_entry(state, at.SPEED, state[at.SPEED] + float(SPEEDS_M[scores.argmax()]))
