"""Statistics of paired comparisons: intervals over seeds, scenes and both, tests, effect sizes, power.

A difference is variant minus base with the same seed on the same pairs. Why each method was chosen:
docs/decisions/0009-statistics.md.
"""

from bisect import bisect_left
from typing import Any, NamedTuple

import numpy as np
from jaxtyping import Float64, Int
from scipy import special

CONFIDENCE = 0.95
"""Of every interval."""

POWER = 0.8
"""The chance to see an effect that "seeds needed" and "smallest visible difference" are about."""

MIN_SCENES = 8
"""With fewer scenes there is no interval over scenes: resampling so few covers less than 95 %."""

DRAWS = 4000
"""Bootstrap samples of an interval: its ends then vary by a hundredth of its width from draw to draw."""

MAX_SEEDS = 10_000
"""The most seeds that `seeds_needed` returns."""


class Interval(NamedTuple):
    """The ends of 95 % intervals; NaN where there is none."""

    low: Float64[np.ndarray, "..."]
    high: Float64[np.ndarray, "..."]


class Estimate(NamedTuple):
    """Mean differences, each with its 95 % interval and two-sided p; NaN where there is none.

    `error` is the standard error of the difference, `freedom` its degrees of freedom.
    """

    difference: Float64[np.ndarray, "..."]
    low: Float64[np.ndarray, "..."]
    high: Float64[np.ndarray, "..."]
    p: Float64[np.ndarray, "..."]
    error: Float64[np.ndarray, "..."]
    freedom: Float64[np.ndarray, "..."]


class Sums(NamedTuple):
    """Sums of metrics, or of their parts, by scene: over any set of scenes, a part is total / weight."""

    totals: Float64[np.ndarray, "... P"]
    weights: Float64[np.ndarray, "... P"]

    def over_scenes(self) -> "Sums":
        """The sums of all scenes, of "... C P"."""
        return Sums(self.totals.sum(axis=-2), self.weights.sum(axis=-2))

    def drawn(self, draws: Float64[np.ndarray, "R C"]) -> "Sums":
        """The sums of each bootstrap sample of scenes, "... R P" of "... C P"."""
        return Sums(draws @ self.totals, draws @ self.weights)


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
) -> Estimate:
    """Student's t interval and test of differences, from their standard errors.

    A difference of exactly zero without error is [0, 0] with p = 1. Any other without error comes from runs
    that are no replicates: it has no interval.
    """
    error = np.where((error <= 1e-12 * np.abs(difference)) & (difference != 0), np.nan, error)
    half = half_width(error, freedom)
    t = np.abs(difference) / np.where(error > 0, error, np.nan)
    p = np.where(error == 0, 1.0, 2 * special.stdtr(freedom, -t))
    return Estimate(difference, difference - half, difference + half, p, error, freedom)


def paired_t(differences: Float64[np.ndarray, "S ..."]) -> Estimate:
    """Student's paired t over seeds: valid at any number of seeds if differences are roughly normal.

    One seed has no interval and no p.
    """
    seeds, mean = len(differences), np.asarray(differences.mean(axis=0))
    error = differences.std(axis=0, ddof=1) / np.sqrt(seeds) if seeds > 1 else np.nan
    return student(mean, np.full_like(mean, error), np.full_like(mean, seeds - 1))


def scene_draws(scenes: int, draws: int = DRAWS) -> Float64[np.ndarray, "R C"]:
    """How often each scene is in each bootstrap sample; the same draws for the same number of scenes."""
    counts = np.random.default_rng(scenes).multinomial(scenes, np.full(scenes, 1 / scenes), size=draws)
    return counts.astype(np.float64)


def pooled(sums: Sums, parts: Float64[np.ndarray, "P M"]) -> Float64[np.ndarray, "... M"]:
    """Sums as metrics: the mean of total / weight over a metric's parts; NaN where none has any weight.

    A part without weight is left out: a class that is in no pixel of these scenes has no score.
    """
    there = (sums.weights > 0).astype(np.float64)
    values = np.divide(sums.totals, sums.weights, out=np.zeros_like(sums.totals), where=there > 0)
    count = there @ parts
    return np.asarray((values @ parts) / np.where(count > 0, count, np.nan))


def scene_interval(drawn: Float64[np.ndarray, "R M"], scenes: Float64[np.ndarray, " M"]) -> Interval:
    """Bootstrap over scenes, one interval per column.

    A scene is drawn whole and with both variants: its frames are not independent (Field & Welsh, JRSS B
    2007). Percentiles are widened by the t quantile and sqrt(n / (n - 1)) (Hesterberg, The American
    Statistician 69(4), 2015, "expanded percentile"), as plain ones cover too little with few scenes.

    Args:
        drawn: The quantity, in each sample of `scene_draws`.
        scenes: How many scenes it is of: those that have any weight.
    """
    low, high = np.full(len(scenes), np.nan), np.full(len(scenes), np.nan)
    for count in np.unique(scenes[scenes >= MIN_SCENES]):
        columns = scenes == count
        tail = special.ndtr(special.stdtrit(count - 1, (1 - CONFIDENCE) / 2) * np.sqrt(count / (count - 1)))
        low[columns], high[columns] = np.nanquantile(drawn[:, columns], [tail, 1 - tail], axis=0)
    return Interval(low, high)


def difference_over_scenes(
    variant: Sums, base: Sums, parts: Float64[np.ndarray, "P M"], draws: Float64[np.ndarray, "R C"]
) -> Interval:
    """The interval over scenes of the difference of pooled metrics, mean over seeds; sums are "S C P"."""
    own, other = (
        # Run by run: all at once take twice the memory and longer.
        np.mean([pooled(Sums(*run).drawn(draws), parts) for run in zip(*runs, strict=True)], axis=0)
        for runs in (variant, base)
    )
    return scene_interval(own - other, scene_counts(variant, base, parts))


def scene_counts(variant: Sums, base: Sums, parts: Float64[np.ndarray, "P M"]) -> Float64[np.ndarray, " M"]:
    """How many scenes have any weight in any run, per metric."""
    weights = (variant.weights + base.weights).sum(axis=0) @ parts
    return np.asarray((weights > 0).sum(axis=0), dtype=np.float64)


def crossed_interval(
    variant: Sums, base: Sums, parts: Float64[np.ndarray, "P M"], fewest_scenes: int = MIN_SCENES
) -> Estimate:
    """The interval of the mean difference over other seeds and other scenes at once; sums are "S C P".

    Seeds and scenes are crossed random effects: the difference of seed s on scene c is
    mean + seed effect + scene effect + rest. With the mean squares of a two-way analysis of variance,
    the variance of the mean is (MS_seed + MS_scene - MS_rest) / (S C), and its degrees of freedom are
    Satterthwaite's (Biometrics Bulletin 2(6), 1946). Of three seeds these are sometimes far too many: the
    interval is never narrower than Student's over seeds alone, or over scenes alone.

    A pooled metric is no mean of scenes: a scene's difference is linearised (its influence on the metric).
    There is no interval with one seed, nor with fewer than `fewest_scenes` of any weight.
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
    # Over seeds alone, over scenes alone, over both: the widest interval counts.
    errors = np.sqrt(np.stack([between_seeds, between_scenes, both]) / (seeds * scenes))
    # Where differences are noise of each run and scene alone, Satterthwaite's fall to 1: far too few.
    freedoms[2] = np.maximum(of_both, seeds - 1)
    halves = half_width(errors, freedoms)
    widest = np.nan_to_num(halves).argmax(axis=0), np.arange(len(scenes))
    return student(difference, errors[widest], freedoms[widest])


def scene_influence(runs: Sums, parts: Float64[np.ndarray, "P M"]) -> Float64[np.ndarray, "S C M"]:
    """The influence of each scene on a pooled metric: it sums to zero over the scenes of a run.

    Of a plain mean over C scenes of equal weight it is (own value - mean) / C (Hampel, Journal of the
    American Statistical Association 69, 1974).
    """
    whole = runs.over_scenes()
    weight = np.where(whole.weights > 0, whole.weights, np.inf)[:, None]
    residual = runs.totals - runs.weights * (whole.totals[:, None] / weight)
    count = (whole.weights > 0).astype(np.float64) @ parts
    return np.asarray((residual / weight) @ parts / np.where(count > 0, count, np.nan)[:, None])


def without_best_scene(
    variant: Sums, base: Sums, parts: Float64[np.ndarray, "P M"]
) -> tuple[Int[np.ndarray, " M"], Estimate]:
    """The scene that speaks most for the sign of the whole difference, and what is left without it.

    Both are per metric. Sums are "S C P", of runs of the same seeds. The scene is found by leaving out each
    in turn. Where one scene holds all the weight of a metric, nothing is left: NaN.
    """
    left = pooled(_others(variant), parts) - pooled(_others(base), parts)
    whole = pooled(variant.over_scenes(), parts) - pooled(base.over_scenes(), parts)
    sign = np.where(whole.sum(axis=0) < 0, -1.0, 1.0)
    scene = np.nan_to_num(left.mean(axis=0) * sign, nan=np.inf).argmin(axis=0)
    kept = np.ones(variant.totals.shape[1:])
    kept[scene[parts.argmax(axis=1)], np.arange(len(parts))] = 0
    own, other = (Sums(runs.totals * kept, runs.weights * kept) for runs in (variant, base))
    return scene, crossed_interval(own, other, parts, MIN_SCENES - 1)


def _others(runs: Sums) -> Sums:
    """The sums of all scenes but one, for each."""
    total, weight = (sums[:, None] for sums in runs.over_scenes())
    rest = weight - runs.weights
    # Rounding leaves a few ulp where nothing is left.
    return Sums(total - runs.totals, np.where(rest < 1e-9 * weight, 0.0, rest))


def probability_of_improvement(
    variant: Float64[np.ndarray, "S C M"], base: Float64[np.ndarray, "S C M"]
) -> Float64[np.ndarray, "C M"]:
    """Per scene, how often a run of the variant is below one of the base: all pairs of runs, ties half.

    Its mean over scenes is the probability of improvement of Agarwal et al. (NeurIPS 2021), with scenes for
    tasks. NaN for a scene that has no value.
    """
    ahead = base[:, None] - variant[None]
    wins = np.where(np.isnan(ahead), np.nan, (ahead > 0) + 0.5 * (ahead == 0))
    return np.asarray(wins.mean(axis=(0, 1)))


def holm(p: Float64[np.ndarray, " K"]) -> Float64[np.ndarray, " K"]:
    """P values adjusted for K tests (Holm, Scandinavian Journal of Statistics 6, 1979); NaN is no test."""
    adjusted = np.full_like(p, np.nan)
    order = np.argsort(p)[: np.isfinite(p).sum()]
    steps = np.arange(len(order), 0, -1)
    adjusted[order] = np.minimum(np.maximum.accumulate(p[order] * steps), 1.0)
    return adjusted


def effect_size(differences: Float64[np.ndarray, "S ..."]) -> Float64[np.ndarray, "..."]:
    """Hedges' g of paired differences: mean / standard deviation, times the exact small-sample correction.

    The correction is J(f) = Gamma(f/2) / (sqrt(f/2) Gamma((f-1)/2)), f = seeds - 1 (Hedges, Journal of
    Educational Statistics 6(2), 1981). It needs three seeds: with two there is none, NaN.
    """
    seeds = len(differences)
    if seeds < 3:
        return np.full(differences.shape[1:], np.nan)
    half, mean, spread = (seeds - 1) / 2, differences.mean(axis=0), differences.std(axis=0, ddof=1)
    correction = np.exp(special.gammaln(half) - special.gammaln(half - 0.5)) / np.sqrt(half)
    same = spread <= 1e-12 * np.abs(mean)
    return np.where(same, np.nan, correction * mean / np.where(same, 1, spread))


def power(shift: float, freedom: float | int) -> float:
    """The chance that a t test at 5 % sees a true difference of `shift` standard errors: noncentral t, both
    tails (Cohen, Statistical Power Analysis, 1988, 2.5)."""
    critical = special.stdtrit(freedom, (1 + CONFIDENCE) / 2)
    tails = special.nctdtr(freedom, abs(shift), np.array([critical, -critical]))
    # Far from zero the lower tail underflows to NaN: there is nothing in it.
    return float(1 - tails[0] + np.nan_to_num(tails[1]))


def seeds_needed(effect: float, spread: float) -> int | None:
    """The fewest seeds whose paired t test sees such an effect four times in five.

    `effect` and `spread`, the standard deviation of a paired difference, share a unit. None beyond
    MAX_SEEDS, or for no effect. An effect that matters is asked for, never the one just measured: that
    repeats its p value (Hoenig and Heisey, The American Statistician 55(1), 2001).
    """
    if not (effect and np.isfinite(effect) and np.isfinite(spread)):
        return None
    if spread == 0:
        return 2

    def seen(seeds: int) -> bool:
        return power(np.sqrt(seeds) * effect / spread, seeds - 1) >= POWER

    most = 2  # Doubled until it is seen: far beyond, scipy's power fails.
    while not seen(most):
        if most == MAX_SEEDS:
            return None
        most = min(2 * most, MAX_SEEDS)
    return bisect_left(range(most), True, lo=most // 2 + 1, key=seen)


def smallest_visible(error: float, freedom: float | int) -> float | None:
    """The smallest true difference that a t test with this standard error sees four times in five.

    None without degrees of freedom.
    """
    if not (freedom > 0 and np.isfinite(error)):
        return None
    low, high = 0.0, 1.0  # In standard errors; doubled as in `seeds_needed`.
    while power(high, freedom) < POWER:
        high *= 2
    while high - low > 1e-6:
        middle = (low + high) / 2
        low, high = (low, middle) if power(middle, freedom) >= POWER else (middle, high)
    return high * error


def first_credible(differences: Float64[np.ndarray, "S L"]) -> int | None:
    """The first of L looks at which the difference is credibly not zero, all looks accounted for.

    The paired t tests of all looks are corrected together after Holm, which holds for any dependence
    between them: a variant without effect has a credible look in at most one curve of twenty.
    """
    credible = np.flatnonzero(holm(paired_t(differences).p) < 1 - CONFIDENCE)
    return int(credible[0]) if credible.size else None


def area_under_curve(
    steps: Float64[np.ndarray, " L"], values: Float64[np.ndarray, "S L"]
) -> Float64[np.ndarray, " S"]:
    """The mean height of each curve over its steps, by trapezoids: it has the unit of the values."""
    widths = np.diff(steps)
    return np.asarray((values[:, 1:] + values[:, :-1]) / 2 @ widths / widths.sum())


# Names of release 0.1.0.
FEWEST_SCENES = MIN_SCENES
MOST_SEEDS = MAX_SEEDS
