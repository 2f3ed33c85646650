"""A histogram filter for the camera's speed, with one probability for each of `SPEEDS`.

A video may lack frames or have uneven steps although its timestamps are regular, so the state also includes
the true duration of the last pair.

`predict` blurs the distribution with the process noise, and shifts it by the change of speed that the depths
of corners in two consecutive pairs show. `update` multiplies it by the likelihood of the distance d that the
camera would drive at each speed v. `measurements.measure_pair` sums three terms for its logarithm.

Corners: almost every static point is at least one camera height away from the camera's path. The observed
parallax therefore needs at least a distance d0, and much shorter distances are penalized:

    -MAX_EVIDENCE * max(1 - 2 d / d0, 0)

Road: R(d) is the evidence of the road's patches, and its median R0 above d0 / 2 is the level of chance:

    max(R(d) - R0 - ROAD_CHANCE, 0)

In a compressed video whose corners show ego-motion, the margin is `DRAG_CHANCE` at low speeds, and at most
R0 / 2 above `DRAG_M_S`.

This term is scaled to at most `MAX_EVIDENCE`. If the corners show no ego-motion, it counts only above
`DRAG_M_S`, unless the camera is known to drive more slowly. If the scenery is motionless as well,
it can only continue a drive, because it may come from traffic.

Rest: if a slow drive shows no ego-motion and most corners rest, the distances that would have moved them are
penalized:

    -min((d / CREEP_M)^2, MAX_EVIDENCE)
"""

from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.inference.estimator.scene.correspondence.corners import Values

# The state.
SPEEDS = np.expm1(np.linspace(0, np.log(101), 280))  # m/s. The range allows for a wrong lens, height or rate.
SPANS = np.array([1.0, 2.0, 3.0, 0.5, 1.5])  # The duration of the pair, in timestamp intervals.
STATIONARY_M_S = 0.25  # m/s: a camera below this speed is considered stationary.
SLOW_M_S = 2.0  # m/s: a camera below this speed can reverse.
CERTAIN = 0.9  # The minimum probability for reporting a stop or a speed.

# The initial probabilities.
STATIONARY_PRIOR = 0.3
MOVING_PRIOR = 0.7  # It is spread evenly over the other speeds.
SPAN_ODDS = np.array([1, 0.01, 0.003, 0.003, 0.003])  # Frames are seldom dropped or resampled.

# The process noise, which `predict` applies.
DRIFT = 1.25  # m/s in a second: the standard deviation of the change of the speed.
START_RATE = 0.2  # 1/s: the probability that a stationary vehicle starts.
RESET_PROBABILITY = 1e-15  # 1/pair: the probability that all earlier evidence was misread.

# The measurement of the change of the speed, which `predict` takes: `odometry.distance_ratio`.
RATIO_SCATTER = 0.1  # The error of its logarithm that braking and a wrong rotation add.
WRONG_RATIO = 0.003  # The likelihood of a ratio that fits no duration, relative to a ratio that fits.

# The measurements of the distance, which `update` takes from `measurements.measure_pair`.
MAX_EVIDENCE = 5.0  # nats/pair: the limit for the road and for the corners, whose errors are shared.
ROAD_CHANCE = 1.0  # nats: the part of the road's evidence that chance explains.
DRAG_CHANCE = 2.0  # nats: the same at low speeds in a video whose encoder drags faint blocks along.
DRAG_M_S = 8.0  # m/s: running raindrops and compression artifacts imitate a road up to this speed.
CREEP_M = 0.012  # m: the distance that moves the corners by as much as the noise of their tracks.
BIAS = 0.02  # The relative error that remains after many pairs, because the road is not a plane.

_WIDTHS = np.gradient(SPEEDS)
_ANY_SPEED = np.r_[STATIONARY_PRIOR, MOVING_PRIOR * np.ones(len(SPEEDS) - 1) / (len(SPEEDS) - 1)]


class SpeedEstimate(NamedTuple):
    """The most probable speed, with the probability that the true speed is near it."""

    speed_m_s: float
    std_m_s: float
    probability: float


@dataclass(frozen=True, slots=True)
class Belief:
    """The probability of each possible duration of the last pair and each of `SPEEDS`."""

    probabilities: Float[np.ndarray, "_ _"] = field(default_factory=lambda: _ANY_SPEED[None])
    durations_s: Values = field(default_factory=lambda: np.ones(1))

    @property
    def duration_s(self) -> float:
        """The most probable duration."""
        return float(self.durations_s[self.probabilities.sum(axis=1).argmax()])

    def below(self, speed_m_s: float) -> float:
        """Return the probability of a lower speed."""
        return float(self.probabilities[:, speed_m_s > SPEEDS].sum())

    def estimate(self) -> SpeedEstimate:
        """Summarize the mode of a moving camera's speeds."""
        marginal = self.probabilities.sum(axis=0) + 1e-300
        best = int(np.convolve(marginal, np.ones(21), "same").argmax())
        near = marginal * (np.abs(SPEEDS - SPEEDS[best]) < 0.5 + 0.35 * SPEEDS[best])
        speed = float(near @ SPEEDS / near.sum())
        variance = near @ (SPEEDS - speed) ** 2 / near.sum() + (BIAS * speed) ** 2
        return SpeedEstimate(speed, float(variance**0.5), float(near.sum()))


def predict(
    before: Belief,
    step_s: float,
    frozen_s: float,
    ratio: tuple[float, float] | None,
    odds: Values = SPAN_ODDS,
) -> Belief:
    """Run the filter's prediction step for the next pair.

    Args:
        step_s: The time between the pair's timestamps.
        frozen_s: The time of the repeated frames before it. A camera that has stalled makes up for it.
        ratio: The result of `distance_ratio` for the last pair and this one.
        odds: The prior odds of each of `SPANS`.
    """
    durations_s = step_s * SPANS
    if frozen_s:
        durations_s = np.r_[durations_s, step_s + frozen_s]
        odds = np.r_[0.1 * odds, 1]
    variance = np.full(len(SPEEDS), DRIFT**2 * (step_s + frozen_s))
    if ratio is None:
        carried = _spread(before.probabilities.sum(axis=0), SPEEDS, variance, step_s)
    else:
        carried = _follow_ratio(before, ratio, durations_s, variance, step_s)
    carried = carried * odds[:, None]
    return Belief(carried / carried.sum() + RESET_PROBABILITY * odds[:, None] * _ANY_SPEED, durations_s)


def _follow_ratio(
    before: Belief, ratio: tuple[float, float], durations_s: Values, variance: Values, step_s: float
) -> np.ndarray:
    """Weigh each duration by the ratio. If both pairs have one span, apply a Kalman update to each speed."""
    log_ratio, ratio_std = ratio
    changes = log_ratio - np.log(durations_s[:, None] / before.durations_s)  # By the new and the last span.
    # A low speed could explain any ratio by braking. It would win wherever the ratios scatter.
    likelihoods = np.exp(-0.5 * changes**2 / (RATIO_SCATTER**2 + ratio_std**2))
    change = changes[0, 0]
    noise = (ratio_std * SPEEDS) ** 2
    gain = variance / (variance + noise)
    # Hard braking is rare but steady, so the test of the ratio is wider than the drift.
    fits = np.exp(-0.5 * (change * SPEEDS) ** 2 / (4 * (variance + noise)))
    steady = (likelihoods * np.isclose(changes, change)) @ before.probabilities * fits / (fits + WRONG_RATIO)
    others = (WRONG_RATIO + likelihoods) @ before.probabilities - steady
    updated = _spread(steady, SPEEDS * np.exp(gain * change), variance * (1 - gain), step_s)
    return np.asarray(updated + _spread(others, SPEEDS, variance, step_s))


def _spread(probabilities: np.ndarray, means: Values, variances: Values, step_s: float) -> np.ndarray:
    """Spread the probability of each speed around a mean. A vehicle that slows down to 0 stays there."""
    speeds = SPEEDS.astype(np.float32)
    widths = _WIDTHS.astype(np.float32)
    squares = np.square(speeds - means.astype(np.float32)[:, None])
    exponents = squares / (-2 * (variances.astype(np.float32) + widths**2 / 4))[:, None]
    transitions = np.exp(np.maximum(exponents, -60)) * widths
    transitions /= transitions.sum(axis=1, keepdims=True)
    starts = min(START_RATE * step_s, 0.5)
    transitions[0] *= starts
    transitions[0, 0] += 1 - starts
    return np.asarray(probabilities @ transitions)


def update(predicted: Belief, distances_m: Values, log_likelihood: Values) -> Belief:
    """Run the filter's update step with the log-likelihood of each distance."""
    evidence = np.interp(np.outer(predicted.durations_s, SPEEDS), distances_m, log_likelihood)
    weighted = predicted.probabilities * np.exp(evidence - evidence.max())
    return Belief(weighted / weighted.sum(), predicted.durations_s)


def stop(belief: Belief) -> Belief:
    """Return the belief of a camera that is known to stand."""
    return Belief((SPEEDS == 0)[None].astype(float), belief.durations_s[:1])
