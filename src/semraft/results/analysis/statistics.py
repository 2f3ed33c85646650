"""Statistics of paired comparisons: confidence intervals, tests and power.

A difference is the variant minus the base, with the same seed on the same pairs. In shapes, S is the number
of seeds, C of scenes, M of metrics and P of parts of metrics.

- The deciding interval treats seeds and scenes as crossed random effects. It is never narrower than Student's
  t over only one of them, which covers far less when the other source dominates.
- The interval over only seeds is Student's t. A bootstrap over 3 seeds would cover only 74 %.
- Detectable changes are for a power of 80 %. With few seeds, they are rough estimates.
"""

import math
from bisect import bisect_left
from typing import Any, NamedTuple

import numpy as np
from jaxtyping import Float64, Int
from scipy import special

CONFIDENCE = 0.95

POWER = 0.8
"""The statistical power that `seeds_needed` and `smallest_visible` require."""

MIN_SCENES = 8
"""Minimum number of scenes for an interval over scenes. With fewer, its coverage would be below 95 %."""

MAX_SEEDS = 10_000


class IntervalEstimate(NamedTuple):
    """Mean differences with their 95 % intervals and two-sided p-values. Undefined values are NaN.

    `error` is the standard error of the difference, and `freedom` is its degrees of freedom.
    """

    difference: Float64[np.ndarray, "..."]
    low: Float64[np.ndarray, "..."]
    high: Float64[np.ndarray, "..."]
    p: Float64[np.ndarray, "..."]
    error: Float64[np.ndarray, "..."]
    freedom: Float64[np.ndarray, "..."]


class Sums(NamedTuple):
    """Per-scene sums of metrics or of their parts. The value over any set of scenes is total / weight."""

    totals: Float64[np.ndarray, "... P"]
    weights: Float64[np.ndarray, "... P"]

    def over_scenes(self) -> Sums:
        """Sum over the scenes, reducing shape (..., C, P) to (..., P)."""
        return Sums(self.totals.sum(axis=-2), self.weights.sum(axis=-2))


def half_width(
    error: Float64[np.ndarray, "..."] | float,
    freedom: Float64[np.ndarray, "..."] | float | int,
    confidence: float = CONFIDENCE,
) -> Any:
    """Return half the width of Student's t interval, given a standard error and its degrees of freedom."""
    return special.stdtrit(freedom, (1 + confidence) / 2) * error


def student(
    difference: Float64[np.ndarray, "..."],
    error: Float64[np.ndarray, "..."],
    freedom: Float64[np.ndarray, "..."],
) -> IntervalEstimate:
    """Compute Student's t intervals and tests from differences and their standard errors.

    A difference of exactly zero with zero error gets the interval [0, 0] and p = 1. Any other difference with
    zero error comes from runs that are not true replicates, and gets no interval.
    """
    error = np.where((error <= 1e-12 * np.abs(difference)) & (difference != 0), np.nan, error)
    half = half_width(error, freedom)
    t = np.abs(difference) / np.where(error > 0, error, np.nan)
    p = np.where(error == 0, 1.0, 2 * special.stdtr(freedom, -t))
    return IntervalEstimate(difference, difference - half, difference + half, p, error, freedom)


def paired_t(differences: Float64[np.ndarray, "S ..."]) -> IntervalEstimate:
    """Compute the paired t-test over seeds.

    The test is valid for any number of seeds if the differences are roughly normal. With a single seed, the
    interval and the p-value are NaN.
    """
    seeds, mean = len(differences), np.asarray(differences.mean(axis=0))
    error = differences.std(axis=0, ddof=1) / np.sqrt(seeds) if seeds > 1 else np.nan
    return student(mean, np.full_like(mean, error), np.full_like(mean, seeds - 1))


def pooled(sums: Sums, parts: Float64[np.ndarray, "P M"]) -> Float64[np.ndarray, "... M"]:
    """Convert sums to metrics by averaging total / weight over the parts of each metric.

    Parts with zero weight are skipped, because a class that does not occur in these scenes has no score. A
    metric is NaN if none of its parts has any weight.
    """
    has_weight = (sums.weights > 0).astype(np.float64)
    values = np.divide(sums.totals, sums.weights, out=np.zeros_like(sums.totals), where=has_weight > 0)
    count = has_weight @ parts
    return np.asarray((values @ parts) / np.where(count > 0, count, np.nan))


def scene_counts(variant: Sums, base: Sums, parts: Float64[np.ndarray, "P M"]) -> Float64[np.ndarray, " M"]:
    """Count, for each metric, the scenes that have nonzero weight in at least one run."""
    weights = (variant.weights + base.weights).sum(axis=0) @ parts
    return np.asarray((weights > 0).sum(axis=0), dtype=np.float64)


def crossed_interval(
    variant: Sums, base: Sums, parts: Float64[np.ndarray, "P M"], fewest_scenes: int = MIN_SCENES
) -> IntervalEstimate:
    """Compute the interval of the mean difference over seeds and scenes together, from (S, C, P) sums.

    Seeds and scenes are crossed random effects: the difference of seed s on scene c is mean + seed effect +
    scene effect + residual. With the mean squares of a two-way analysis of variance, the variance of the mean
    is (MS_seed + MS_scene - MS_residual) / (S C). Its degrees of freedom are Satterthwaite's (Biometrics
    Bulletin 2(6), 1946). With three seeds this approximation is sometimes far too high, so the interval is
    never made narrower than Student's t interval over only seeds or only scenes.

    A pooled metric is not a mean over scenes, so each scene is represented by its linearized influence on the
    metric. There is no interval with one seed, or with fewer than `fewest_scenes` scenes of nonzero weight.
    """
    by_seed = pooled(variant.over_scenes(), parts) - pooled(base.over_scenes(), parts)
    seeds, difference = len(by_seed), by_seed.mean(axis=0)
    if seeds < 2:
        return student(difference, *np.full((2, len(difference)), np.nan))
    scenes = scene_counts(variant, base, parts)
    scenes = np.where(scenes >= fewest_scenes, scenes, np.nan)
    influence = scenes * (scene_influence(variant, parts) - scene_influence(base, parts))
    of_scene = influence.mean(axis=0)
    between_seeds = scenes * by_seed.var(axis=0, ddof=1)
    between_scenes = seeds * (of_scene**2).sum(axis=0) / (scenes - 1)
    rest = ((influence - of_scene) ** 2).sum(axis=(0, 1)) / ((seeds - 1) * (scenes - 1))
    squares = np.stack([between_seeds, between_scenes, rest])
    freedoms = np.stack([np.full_like(scenes, seeds - 1), scenes - 1, (seeds - 1) * (scenes - 1)])
    both = np.maximum(between_seeds + between_scenes - rest, 0.0)
    of_both = both**2 / np.maximum((squares**2 / freedoms).sum(axis=0), np.finfo(np.float64).tiny)
    # Use the widest of three intervals: over seeds, over scenes, and over both.
    errors = np.sqrt(np.stack([between_seeds, between_scenes, both]) / (seeds * scenes))
    # If the differences are pure residual noise, Satterthwaite's estimate drops to 1, which is far too low.
    freedoms[2] = np.maximum(of_both, seeds - 1)
    halves = half_width(errors, freedoms)
    widest = np.nan_to_num(halves).argmax(axis=0), np.arange(len(scenes))
    return student(difference, errors[widest], freedoms[widest])


def scene_influence(runs: Sums, parts: Float64[np.ndarray, "P M"]) -> Float64[np.ndarray, "S C M"]:
    """Compute the influence of each scene on a pooled metric. The influences of a run sum to zero.

    For a plain mean over C scenes of equal weight, the influence is (value - mean) / C (Hampel, Journal of
    the American Statistical Association 69, 1974).
    """
    whole = runs.over_scenes()
    weight = np.where(whole.weights > 0, whole.weights, np.inf)[:, None]
    residual = runs.totals - runs.weights * (whole.totals[:, None] / weight)
    count = (whole.weights > 0).astype(np.float64) @ parts
    return np.asarray((residual / weight) @ parts / np.where(count > 0, count, np.nan)[:, None])


def without_best_scene(
    variant: Sums, base: Sums, parts: Float64[np.ndarray, "P M"]
) -> tuple[Int[np.ndarray, " M"], IntervalEstimate]:
    """Find the scene that most favors the overall difference, and estimate the difference without it.

    Both results are per metric. The sums have shape (S, C, P) and come from runs with the same seeds. The
    scene is found by leaving out each scene in turn. If a single scene has all the weight of a metric, the
    estimate is NaN.
    """
    leave_one_out = pooled(_others(variant), parts) - pooled(_others(base), parts)
    overall = pooled(variant.over_scenes(), parts) - pooled(base.over_scenes(), parts)
    sign = np.where(overall.sum(axis=0) < 0, -1.0, 1.0)
    scene = np.nan_to_num(leave_one_out.mean(axis=0) * sign, nan=np.inf).argmin(axis=0)
    scene_mask = np.ones(variant.totals.shape[1:])
    scene_mask[scene[parts.argmax(axis=1)], np.arange(len(parts))] = 0
    variant_sums, base_sums = (
        Sums(runs.totals * scene_mask, runs.weights * scene_mask) for runs in (variant, base)
    )
    return scene, crossed_interval(variant_sums, base_sums, parts, MIN_SCENES - 1)


def _others(runs: Sums) -> Sums:
    """Return the leave-one-out sums: for each scene, the sums over all other scenes."""
    total, weight = (sums[:, None] for sums in runs.over_scenes())
    rest = weight - runs.weights
    # Rounding can leave a few ulp where the remaining weight should be zero.
    return Sums(total - runs.totals, np.where(rest < 1e-9 * weight, 0.0, rest))


def holm(p: Float64[np.ndarray, " K"]) -> Float64[np.ndarray, " K"]:
    """Adjust p-values for multiple tests (Holm, Scandinavian Journal of Statistics 6, 1979), skipping NaN."""
    adjusted = np.full_like(p, np.nan)
    order = np.argsort(p)[: np.isfinite(p).sum()]
    steps = np.arange(len(order), 0, -1)
    adjusted[order] = np.minimum(np.maximum.accumulate(p[order] * steps), 1.0)
    return adjusted


def power(shift: float, freedom: float | int) -> float:
    """Return the probability that a two-sided t-test at 5 % detects a difference of `shift` standard errors.

    It uses both tails of the noncentral t distribution (Cohen, Statistical Power Analysis, 1988, 2.5).
    """
    critical = special.stdtrit(freedom, (1 + CONFIDENCE) / 2)
    below_upper = special.nctdtr(freedom, abs(shift), critical)
    below_lower = special.nctdtr(freedom, abs(shift), -critical)
    # Far from zero the lower tail underflows to NaN, and its true value is negligible.
    return float(1 - below_upper + (0.0 if math.isnan(below_lower) else below_lower))


def seeds_needed(effect: float, spread: float) -> int | None:
    """Return the smallest number of seeds with which a paired t-test detects an effect with 80 % power.

    `effect` has the same unit as `spread`, the standard deviation of the paired differences. The result is
    None if the effect is zero or needs more than MAX_SEEDS seeds. Pass an effect that matters in practice,
    not the observed one, whose power only restates its p-value (Hoenig and Heisey, The American Statistician
    55(1), 2001).
    """
    if not (effect and np.isfinite(effect) and np.isfinite(spread)):
        return None
    if spread == 0:
        return 2

    def seen(seeds: int) -> bool:
        return power(np.sqrt(seeds) * effect / spread, seeds - 1) >= POWER

    most = 2  # Search by doubling, because SciPy's noncentral t fails for very large shifts.
    while not seen(most):
        if most == MAX_SEEDS:
            return None
        most = min(2 * most, MAX_SEEDS)
    return bisect_left(range(most), True, lo=most // 2 + 1, key=seen)


def smallest_visible(error: float, freedom: float | int) -> float | None:
    """Return the smallest true difference that a t-test with this standard error detects with 80 % power.

    The result is None if there are no degrees of freedom.
    """
    if not (freedom > 0 and np.isfinite(error)):
        return None
    low, high = 0.0, 1.0  # The unit is standard errors. The search doubles as in `seeds_needed`.
    while power(high, freedom) < POWER:
        high *= 2
    while high - low > 1e-6:
        middle = (low + high) / 2
        low, high = (low, middle) if power(middle, freedom) >= POWER else (middle, high)
    return high * error
