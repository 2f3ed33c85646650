"""Statistics against known answers, and the coverage of confidence intervals in simulations."""

from collections.abc import Callable

import numpy as np
import pytest
from scipy import stats

from semraft.results.analysis.statistics import (
    MIN_SCENES,
    IntervalEstimate,
    Sums,
    crossed_interval,
    holm,
    paired_t,
    pooled,
    power,
    scene_influence,
    seeds_needed,
    smallest_visible,
    without_best_scene,
)

SIMULATIONS = 2000


def test_paired_t_by_hand() -> None:
    """The mean is 2, the standard error is 1/sqrt(3), and a t table gives t(0.975; 2) = 4.3027."""
    mean, low, high, p, *_ = paired_t(np.array([[1.0, 5.0], [2.0, 5.0], [3.0, 5.0]]))
    assert (mean[0], mean[1]) == (2.0, 5.0)
    assert low[0] == pytest.approx(2 - 2.48414, abs=1e-5)
    assert high[0] == pytest.approx(2 + 2.48414, abs=1e-5)
    assert p[0] == pytest.approx(0.0741799, abs=1e-7)
    assert np.isnan([low[1], high[1], p[1]]).all()  # Identical seeds are not replicates.


def test_one_seed_has_no_interval_and_no_difference_is_none() -> None:
    mean, low, high, p, *_ = paired_t(np.array([[0.3, -0.2]]))
    assert mean.tolist() == [0.3, -0.2]
    assert np.isnan([low, high, p]).all()
    equal = paired_t(np.zeros((3, 2)))
    assert (equal.low == 0).all()
    assert (equal.p == 1).all()


@pytest.mark.parametrize("effect", [0.0, 0.4])
@pytest.mark.parametrize("seeds", [3, 5])
def test_the_interval_over_seeds_covers(rng: np.random.Generator, seeds: int, effect: float) -> None:
    """With three seeds, a bootstrap would cover only 74 % and a normal quantile only 82 %."""
    paired = paired_t(rng.normal(effect, 0.7, (seeds, SIMULATIONS)))
    assert 0.93 < ((paired.low <= effect) & (effect <= paired.high)).mean() < 0.97


@pytest.mark.extended
@pytest.mark.parametrize("effect", [0.0, -0.4])
@pytest.mark.parametrize("scenes", [20, 100])
def test_the_interval_over_scenes_covers(rng: np.random.Generator, scenes: int, effect: float) -> None:
    """Errors are correlated within a scene, so resampling frames instead of scenes would cover under 60 %."""
    frames = 5
    weights = rng.lognormal(0, 0.4, (1, scenes, SIMULATIONS))
    of_scene = rng.normal(effect, 1, (scenes, 1, SIMULATIONS))
    gains = (of_scene + rng.normal(0, 0.5, (scenes, frames, SIMULATIONS))).mean(axis=1) * weights
    variant, base = Sums(gains, weights), Sums(np.zeros_like(gains), weights)
    assert 0.93 < covered(variant, base, effect, over_scenes) < 0.97


@pytest.mark.extended
def test_the_interval_over_scenes_covers_scores_of_heads(rng: np.random.Generator) -> None:
    scenes = 40
    sizes = rng.lognormal(3, 0.6, (1, scenes, SIMULATIONS))
    shares = (0.6, 0.5)
    variant, base = (
        Sums((share + rng.normal(0, 0.1, sizes.shape)) * weights, weights)
        for share, weights in ((share, sizes * rng.uniform(0.5, 1.5, sizes.shape)) for share in shares)
    )
    assert 0.93 < covered(variant, base, shares[0] - shares[1], over_scenes) < 0.97


def covered(
    variant: Sums,
    base: Sums,
    truth: float,
    find: Callable[[Sums, Sums, np.ndarray], IntervalEstimate],
) -> float:
    """Return the fraction of the intervals, one per column, that contain the true value."""
    found = []
    for start in range(0, variant.totals.shape[-1], 100):  # Memory grows quadratically with the batch.
        some = slice(start, start + 100)
        own, other = (Sums(*(array[..., some] for array in sums)) for sums in (variant, base))
        interval = find(own, other, np.eye(own.totals.shape[-1]))
        found.append((interval.low <= truth) & (truth <= interval.high))
    return float(np.mean(found))


def over_scenes(variant: Sums, base: Sums, parts: np.ndarray) -> IntervalEstimate:
    """Return the interval of two equal seeds, which is Student's t over only the scenes."""
    twice = (Sums(*(np.stack([array.mean(axis=0)] * 2) for array in sums)) for sums in (variant, base))
    return crossed_interval(*twice, parts)


def test_the_crossed_interval_by_hand() -> None:
    """MS_seed = 16, MS_scene = 16/7 and MS_rest = 0 give a variance of 8/7 with 1.3 degrees of freedom."""
    effects = np.array([1.0, -1.0] * 4)

    def found(*means: float) -> IntervalEstimate:
        gains = np.stack([mean + effects for mean in means])[..., None]
        return crossed_interval(
            Sums(gains, np.ones_like(gains)), Sums(0 * gains, np.ones_like(gains)), np.eye(1)
        )

    apart = found(1.0, 3.0)
    assert (apart.error[0], apart.freedom[0]) == pytest.approx((1.0, 1.0))
    assert apart.high[0] - 2 == pytest.approx(stats.t.ppf(0.975, 1))
    close = found(1.98, 2.02)
    squares = (0.0064, 16 / 7)
    variance, freedom = sum(squares) / 16, sum(squares) ** 2 / (squares[0] ** 2 + squares[1] ** 2 / 7)
    assert (close.error[0] ** 2, close.freedom[0]) == pytest.approx((variance, freedom))
    assert 2 - close.low[0] == pytest.approx(stats.t.ppf(0.975, freedom) * variance**0.5)
    assert close.p[0] == pytest.approx(2 * stats.t.sf(2 / variance**0.5, freedom))
    assert found(2.0, 2.0).error[0] ** 2 == pytest.approx(1 / 7)
    assert np.isnan(found(2.0).high).all()


@pytest.mark.extended
@pytest.mark.parametrize(("seeds", "scenes"), [(2, 12), (3, 24), (3, 200), (5, 50)])
@pytest.mark.parametrize("of_seeds", [0.0, 0.1, 1.0])
def test_the_crossed_interval_covers(
    rng: np.random.Generator, seeds: int, scenes: int, of_seeds: float
) -> None:
    """`of_seeds` is the standard deviation between seeds, where scenes have 1 and the residual 0.5."""
    variant, base = simulated(rng, seeds, scenes, of_seeds)
    assert covered(variant, base, 0.3, crossed_interval) > 0.935
    if of_seeds == 1.0 and scenes == 200:
        assert covered(variant, base, 0.3, over_scenes) < 0.6
    if of_seeds == 0.0 and seeds == 3:
        assert covered(variant, base, 0.3, over_seeds) < 0.8


def test_the_crossed_interval_is_no_wider_than_needed(rng: np.random.Generator) -> None:
    variant, base = simulated(rng, 5, 50, of_seeds=0.0)
    variant, base = (Sums(*(array[..., :200] for array in sums)) for sums in (variant, base))
    crossed, alone = (find(variant, base, np.eye(200)) for find in (crossed_interval, over_scenes))
    assert (crossed.high - crossed.low).mean() < 1.1 * (alone.high - alone.low).mean()


def simulated(rng: np.random.Generator, seeds: int, scenes: int, of_seeds: float) -> tuple[Sums, Sums]:
    """Simulate SIMULATIONS studies, one per column, with a true difference of 0.3 from a base of zero."""
    weights = np.broadcast_to(rng.lognormal(0, 0.4, (scenes, SIMULATIONS)), (seeds, scenes, SIMULATIONS))
    gains = 0.3 + of_seeds * rng.normal(size=(seeds, 1, SIMULATIONS))
    gains = gains + rng.normal(size=(1, scenes, SIMULATIONS)) + 0.5 * rng.normal(size=weights.shape)
    return Sums(gains * weights, weights), Sums(np.zeros_like(gains), weights)


def over_seeds(variant: Sums, base: Sums, parts: np.ndarray) -> IntervalEstimate:
    return paired_t(pooled(variant.over_scenes(), parts) - pooled(base.over_scenes(), parts))


def test_influence_equals_the_finite_difference(rng: np.random.Generator) -> None:
    """The influence of a scene is the derivative of the pooled metric with respect to the scene's weight."""
    weights = rng.uniform(1, 9, (2, 9, 3)) * (rng.random((2, 9, 3)) > 0.3)
    weights[:, :, 2] = 0
    totals = rng.normal(size=weights.shape) * weights
    parts = np.array([[1.0, 0.0], [1.0, 1.0], [1.0, 0.0]])
    found = scene_influence(Sums(totals, weights), parts)
    np.testing.assert_allclose(found.sum(axis=1), 0, atol=1e-12)
    for scene in range(9):
        more = np.ones(9)
        more[scene] += 1e-6
        moved = pooled(Sums(totals * more[:, None], weights * more[:, None]).over_scenes(), parts)
        slope = (moved - pooled(Sums(totals, weights).over_scenes(), parts)) / 1e-6
        np.testing.assert_allclose(found[:, scene], slope, atol=1e-4)


def test_few_scenes_have_no_interval() -> None:
    gains = np.arange(1.0, 21.0).reshape(1, 10, 2)
    weights, nothing = np.ones((1, 10, 2)), np.zeros((1, 10, 2))

    def interval(scenes: int) -> tuple[np.ndarray, ...]:
        variant, base = (Sums(array[:, :scenes], weights[:, :scenes]) for array in (gains * weights, nothing))
        return over_scenes(variant, base, np.eye(2))[1:3]

    assert np.isfinite(interval(10)).all()
    weights[:, MIN_SCENES - 1 :, 1] = 0
    low, high = interval(10)
    assert np.isfinite([low[0], high[0]]).all()
    assert np.isnan([low[1], high[1]]).all()
    assert np.isnan(interval(1)).all()


def test_a_metric_is_the_mean_of_its_parts() -> None:
    parts = np.array([[1.0, 0.0], [1.0, 0.0], [0.0, 1.0]])
    totals = np.array([[30.0, 8.0, 5.0], [30.0, 0.0, 5.0], [0.0, 0.0, 0.0]])
    weights = np.array([[10.0, 2.0, 1.0], [10.0, 0.0, 1.0], [0.0, 0.0, 0.0]])
    expected = [[3.5, 5.0], [3.0, 5.0], [np.nan, np.nan]]
    np.testing.assert_array_equal(pooled(Sums(totals, weights), parts), expected)


def test_without_the_best_scene_by_hand() -> None:
    """Scene 2 holds most of the gain, and scene 0 has an equally large loss."""
    one_seed = np.array([[31.0, 2.0], [0.5, 2.0], [-30.0, 2.0], [-8.0, -90.0]])
    gains = np.stack([one_seed, one_seed + np.array([0.25, 0.0])])
    weights = np.ones((2, 4, 2))
    variant, base = Sums(gains, weights), Sums(np.zeros_like(gains), weights)
    scene, rest = without_best_scene(variant, base, np.eye(2))
    assert scene.tolist() == [2, 3]
    np.testing.assert_allclose(rest.difference, [(23.5 / 3 + 24.25 / 3) / 2, 2.0])
    _, rest = without_best_scene(base, variant, np.eye(2))
    np.testing.assert_allclose(rest.difference, [-(23.5 / 3 + 24.25 / 3) / 2, -2.0])
    one = [Sums(sums.totals[:, :1], sums.weights[:, :1]) for sums in (variant, base)]
    _, alone = without_best_scene(*one, np.eye(2))
    assert np.isnan(alone.difference).all()  # No scenes remain.


def test_without_the_best_of_eight_scenes_there_is_an_interval() -> None:
    gains = -1 + 0.01 * np.random.default_rng(0).standard_normal((5, MIN_SCENES, 1))
    weights = np.ones_like(gains)
    _, rest = without_best_scene(Sums(gains, weights), Sums(np.zeros_like(gains), weights), np.eye(1))
    assert -1.1 < rest.low < rest.high < -0.9


def test_holm_as_in_r() -> None:
    """The expected values come from R's `p.adjust(c(.01, .04, .03, .005), "holm")`."""
    np.testing.assert_allclose(holm(np.array([0.01, 0.04, 0.03, 0.005])), [0.03, 0.06, 0.06, 0.02])
    np.testing.assert_allclose(holm(np.array([np.nan, 0.5, 0.6])), [np.nan, 1.0, 1.0])
    assert holm(np.empty(0)).shape == (0,)


@pytest.mark.parametrize(("effect", "seeds"), [(0.2, 199), (0.5, 34), (0.8, 15), (1.0, 10)])
def test_seeds_needed_as_in_the_tables(effect: float, seeds: int) -> None:
    """The expected values are G*Power's sample sizes for a two-sided paired t test at 80 % power."""
    assert seeds_needed(effect, 1.0) == seeds
    assert seeds_needed(-3 * effect, 3.0) == seeds
    assert smallest_visible(2.0 / seeds**0.5, seeds - 1) == pytest.approx(2 * effect, rel=0.06)


def test_power_matches_a_simulation(rng: np.random.Generator) -> None:
    seen = paired_t(rng.normal(0.9, 0.6, (4, 20_000))).p < 0.05
    assert power(2 * 0.9 / 0.6, 3) == pytest.approx(seen.mean(), abs=0.01)
    assert power(1e6, 2) == pytest.approx(1.0)


def test_effects_that_no_number_of_seeds_can_detect() -> None:
    assert seeds_needed(0.0, 1.0) is None
    assert seeds_needed(1e-4, 1.0) is None
    assert seeds_needed(0.0285, 1.0) is not None
    assert seeds_needed(0.025, 1.0) is None  # About 12,500, which exceeds MAX_SEEDS.
    assert seeds_needed(0.3, np.nan) is None
    assert smallest_visible(1.0, 0) is None
    assert smallest_visible(np.nan, np.nan) is None


def test_three_seeds_are_not_called_significant_when_they_are_not(rng: np.random.Generator) -> None:
    """Without an effect, three seeds agree in sign one time in four, but only 5 % may be significant."""
    differences = rng.normal(0, 1, (3, SIMULATIONS))
    assert (np.abs(np.sign(differences).sum(axis=0)) == 3).mean() > 0.2
    assert (paired_t(differences).p < 0.05).mean() < 0.065
