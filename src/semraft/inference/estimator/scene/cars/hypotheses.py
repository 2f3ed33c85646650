"""What is known of a car before its fit, as a few Gaussian priors on its state."""

import math
from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.scene.cars import car_state as at
from semraft.inference.estimator.scene.cars.car_state import KnownCar, State
from semraft.inference.estimator.scene.cars.outline import Label
from semraft.inference.estimator.scene.cars.shape import DIMENSIONS_M
from semraft.inference.estimator.scene.cars.view import RoadView

CAMERA_HEIGHT_M, CAMERA_HEIGHT_STD_M = 1.55, 0.3
ALONG_STD_RAD, ACROSS_STD_RAD = 0.07, 0.4
"""The spread of the heading of a car that follows the road, and around each of `OTHER_HEADINGS_RAD`."""
OTHER_HEADINGS_RAD = np.pi * np.array([0.2, 0.5, 0.8, -0.2, -0.5, -0.8])
PITCH_STD_RAD, ROLL_STD_RAD = 0.02, 0.03
STRETCH_STD = 0.12
TRAVEL_STD_FRAC, TRAVEL_STD_PER_M = 0.08, 0.008
"""The error of the road's plane below a car, and its growth with the car's distance."""
PARKED_STD = 0.01, 0.01, 0.01, 0.0005, 0.0005, 0.0005
"""The spread of `car_state.MOTION` for a parked car, which absorbs the error of the camera's motion."""
MOVING_STD = 0.03, 0.015, 1.5, 0.003, 0.015, 0.003

# These are the errors of a track's prediction.
KNOWN_POSITION_STD_M = 0.15
KNOWN_HEADING_STD_RAD = 0.04
KNOWN_SHAPE_FRAC = 0.4
"""The fraction of the spread of the dimensions and the lens that remains for a tracked car."""

# The penalties are negative logarithms of prior odds.
ACROSS_PENALTY = 2.5
REVERSE_PENALTY = 4.0
REVERSE_M = 0.2
"""The backward motion per pair that gets all of its penalty."""
TOUCH_PENALTY = 100.0
CLEARANCE_M = 1.2, 2.5
"""The least distance of the camera beside or before a car's middle. From its surface, any outline fits."""
ROW_BONUS = 4.0
ROW_M = 5.0
"""A heading gets that bonus if it is parallel to a car within this distance."""


class Hypothesis(NamedTuple):
    """A prior, and the best state under it."""

    state: State
    mean: State
    std: State
    penalty: float
    cost: float = 0.0
    """The negative logarithm of the hypothesis's probability, up to a constant."""
    lower: Float[np.ndarray, "entries entries"] = np.eye(at.SIZE)
    """The Cholesky factor of the state's inverse covariance, in units of `std`."""


def guess_distance(view: RoadView, label: Label) -> float:
    """Return the rough depth of a car's middle in meters, from the height of its label."""
    left, top, right, bottom = label.edges
    distance_m = DIMENSIONS_M["height of the roof"][0] * view.focal_px / (bottom - top + 2) + 1
    if label.at_border[2]:
        distance_m *= 0.8
    # A label may show only a low part of its car, but does not reach below the road.
    slope = float(view.rays(np.array([[(left + right) / 2], [bottom]]))[1, 0])
    return min(distance_m, CAMERA_HEIGHT_M / slope + 2) if view.travel and slope > 0 else distance_m


def propose_poses(
    view: RoadView, label: Label, known: KnownCar | None, others: list[State]
) -> list[Hypothesis]:
    """Return parked cars with several headings. A track takes the place of those across the road.

    Args:
        known: The car as its track predicts it.
        others: The cars that have been fitted before. Neighbors park alike.
    """
    left, top, right, bottom = label.edges
    at_left, at_right, _ = label.at_border
    distance_m = guess_distance(view, label)
    hidden_px = max(2 * (bottom - top) - (right - left), 0) * (at_right - at_left)
    roof = distance_m * view.rays(np.array([[(left + right + hidden_px) / 2], [top]]))[:, 0]

    mean = np.zeros(at.SIZE)
    std = np.ones(at.SIZE)
    mean[at.POSITION] = roof[0], CAMERA_HEIGHT_M, roof[2]
    std[at.POSITION] = distance_m / 2, CAMERA_HEIGHT_STD_M, distance_m / 2
    std[[at.PITCH, at.HEADING, at.ROLL]] = PITCH_STD_RAD, ALONG_STD_RAD, ROLL_STD_RAD
    std[at.STRETCH] = STRETCH_STD
    std[at.SHEAR] = 0.01 + abs(np.sin(2 * view.yaw_rad)) / 2  # A cropped image looks like a turned camera.
    std[at.MOTION] = PARKED_STD
    if view.travel is not None:
        mean[at.TRAVEL] = view.travel
        std[at.TRAVEL] = view.travel * (TRAVEL_STD_FRAC + TRAVEL_STD_PER_M * distance_m) + 1e-4

    row = [car[at.HEADING] for car in others if np.linalg.norm((car - mean)[at.POSITION]) < ROW_M]

    def turn(heading_rad: float, std_rad: float, penalty: float) -> Hypothesis:
        turned = with_entry(mean, at.HEADING, heading_rad)
        if row:
            penalty -= ROW_BONUS * float(np.cos(heading_rad - row[-1])) ** 4
        return Hypothesis(turned, turned, with_entry(std, at.HEADING, std_rad), penalty)

    along = [turn(heading, ALONG_STD_RAD, 0.0) for heading in (0.0, np.pi)]
    if known is not None:
        return [_continue_track(along[0], known, any(label.at_border)), *along]
    return along + [turn(heading, ACROSS_STD_RAD, ACROSS_PENALTY) for heading in OTHER_HEADINGS_RAD]


def _continue_track(fresh: Hypothesis, known: KnownCar, is_leaving: bool) -> Hypothesis:
    """Return a track's prior. While the car is seen whole, the track is only a start and can be corrected."""
    mean = with_entry(known.state, at.TRAVEL, fresh.mean[at.TRAVEL])
    mean[at.MOTION] = 0
    if not is_leaving:
        turned = with_entry(fresh.mean, at.HEADING, mean[at.HEADING])
        return Hypothesis(mean, turned, with_entry(fresh.std, at.HEADING, ACROSS_STD_RAD), ACROSS_PENALTY)
    std = fresh.std * KNOWN_SHAPE_FRAC
    std[at.POSITION] = KNOWN_POSITION_STD_M
    std[at.HEADING] = KNOWN_HEADING_STD_RAD
    std[at.TRAVEL] = fresh.std[at.TRAVEL]
    std[at.MOTION] = PARKED_STD
    return Hypothesis(mean, mean, std, 0.0)


def rate_state(state: State) -> float:
    """Return the penalties of a car that drives backward, and of one that touches the camera's vehicle."""
    x, _, z, _, heading_rad = state[: at.HEADING + 1].tolist()
    cos, sin = math.cos(heading_rad), math.sin(heading_rad)
    touches = abs(cos * x - sin * z) < CLEARANCE_M[0] and abs(sin * x + cos * z) < CLEARANCE_M[1]
    reverses = min(max(-state[at.SPEED] / REVERSE_M, 0), 1)
    return float(TOUCH_PENALTY * touches + REVERSE_PENALTY * reverses)


def advance(view: RoadView, state: State) -> State:
    """Predict a car's state in the next pair."""
    position = state[at.POSITION, None].astype(np.float32)
    turn = view.to_rays @ view.projection
    later = state.copy()
    later[at.POSITION] = view.to_rays @ view.transform(state, position)[1][:, 0]
    later[at.HEADING] += state[at.HEADING_RATE] + np.arctan2(turn[0, 2], turn[2, 2])
    return later


def with_entry(state: State, entry: int | slice, value: float | tuple[float, ...]) -> State:
    """Return a copy of a state with one changed entry or range."""
    changed = state.copy()
    changed[entry] = value
    return changed
