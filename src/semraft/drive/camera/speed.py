"""The camera's speed, as a probability for each speed that changes only as a vehicle's speed can.

A video may lack frames although its stamps are regular, so the belief also covers the true duration of the
last pair.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np
from jaxtyping import Float

from semraft.drive.camera.corners import Values

SPEEDS = np.expm1(np.linspace(0, np.log(101), 280))
"""In meters per second. The range allows for a wrong lens, height or frame rate."""
_WIDTHS = np.gradient(SPEEDS)
_ANY_SPEED = np.r_[0.3, 0.7 * np.ones(len(SPEEDS) - 1) / (len(SPEEDS) - 1)]
DRIFT = 1.25
"""The standard deviation of the change of the speed within a second, in meters per second."""
START_RATE = 0.2
"""The probability per second that a standing vehicle starts."""
SURPRISE = 1e-15
"""The probability per pair that all earlier evidence was misread."""
WRONG_RATIO = 0.003
"""The likelihood of a ratio of distances that fits no duration, relative to one that fits."""
DROPPED_ODDS = (1, 0.01, 0.003)
"""The prior odds that a pair spans one, two and three intervals of its stamps."""
BIAS = 0.02
"""The relative error that remains after many pairs, because the road is no plane."""


class Estimate(NamedTuple):
    """The most probable speed, with the probability that the true speed is near it."""

    speed_m_s: float
    std_m_s: float
    share: float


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

    def estimate(self) -> Estimate:
        """Summarize the mode of a moving camera's speeds."""
        marginal = self.probabilities.sum(axis=0) + 1e-300
        best = int(np.convolve(marginal, np.ones(21), "same").argmax())
        near = marginal * (np.abs(SPEEDS - SPEEDS[best]) < 0.5 + 0.35 * SPEEDS[best])
        speed = float(near @ SPEEDS / near.sum())
        variance = near @ (SPEEDS - speed) ** 2 / near.sum() + (BIAS * speed) ** 2
        return Estimate(speed, float(variance**0.5), float(near.sum()))


def predict(before: Belief, step_s: float, frozen_s: float, ratio: tuple[float, float] | None) -> Belief:
    """Carry the belief to the next pair.

    Args:
        step_s: The time between the pair's stamps.
        frozen_s: The time of the repeated frames before it. A camera that has stalled makes up for it.
        ratio: The result of `distance_ratio` for the last pair and this one.
    """
    durations = step_s * np.arange(1.0, len(DROPPED_ODDS) + 1)
    odds = np.array(DROPPED_ODDS)
    if frozen_s:
        durations, odds = np.r_[durations, step_s + frozen_s], np.r_[0.1 * odds, 1]
    variance = np.full(len(SPEEDS), DRIFT**2 * (step_s + frozen_s))
    carried = np.tile(_move(before.probabilities.sum(axis=0), SPEEDS, variance, step_s), (len(odds), 1))
    if ratio is not None:
        changes = ratio[0] - np.log(durations[:, None] / before.durations_s)
        best = changes.ravel()[np.abs(changes).argmin()]
        noise = (ratio[1] * SPEEDS) ** 2
        gain = variance / (variance + noise)
        # Hard braking is rare but steady, so the test of the ratio is wider than the drift.
        fits = np.exp(-0.5 * (best * SPEEDS) ** 2 / (4 * (variance + noise)))
        matching = (np.abs(changes - best) < 0.05) @ before.probabilities * fits
        means = SPEEDS * np.exp(gain * best)
        carried = WRONG_RATIO * carried + _move(matching, means, variance * (1 - gain), step_s)
    carried = carried * odds[:, None]
    return Belief(carried / carried.sum() + SURPRISE * odds[:, None] * _ANY_SPEED, durations)


def _move(probabilities: np.ndarray, means: Values, variances: Values, step_s: float) -> np.ndarray:
    """Spread the probability of each speed around a mean. A vehicle that slows down to 0 stays there."""
    speeds, widths, means, variances = (one.astype(np.float32) for one in (SPEEDS, _WIDTHS, means, variances))
    exponents = np.square(speeds - means[:, None]) / (-2 * (variances + widths**2 / 4))[:, None]
    transitions = np.exp(np.maximum(exponents, -60)) * widths
    transitions /= transitions.sum(axis=1, keepdims=True)
    starts = min(START_RATE * step_s, 0.5)
    transitions[0] *= starts
    transitions[0, 0] += 1 - starts
    return np.asarray(probabilities @ transitions)


def update(predicted: Belief, distances_m: Values, log_likelihood: Values) -> Belief:
    """Weigh the belief with the evidence for each distance that the pair may have covered."""
    evidence = np.interp(np.outer(predicted.durations_s, SPEEDS), distances_m, log_likelihood)
    weighted = predicted.probabilities * np.exp(evidence - evidence.max())
    return Belief(weighted / weighted.sum(), predicted.durations_s)
