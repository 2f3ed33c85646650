"""On synthetic records, the detectors find each symptom at its step and report nothing for healthy noise."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import numpy as np
import pytest
from benchmarks.results import long_runs

from semraft.config import ModelConfig, OptimConfig, RunConfig, with_terms
from semraft.results.diagnosis import invariants, symptoms, term_symptoms
from semraft.results.diagnosis.record import Record, Series
from semraft.results.diagnosis.verdict import judge

STEPS = 200
CONFIG = with_terms(RunConfig(optim=OptimConfig(steps=2 * STEPS)), "matching:0.5", "semantic-v1:0.5")
"""A short run whose records end halfway."""


def sound(seed: int = 0, config: RunConfig = CONFIG, count: int = STEPS) -> Record:
    """Return the record of a healthy run, whose error falls with noise."""
    rng = np.random.default_rng(seed)
    steps = np.arange(1, count + 1)
    true_px = rng.lognormal(1.5, 0.3, count)
    error = true_px * (0.3 + 0.7 * np.exp(-steps / 60)) * rng.lognormal(0, 0.15, count)
    ones = np.ones(count)
    pulse = {
        "total_loss": 2 * error,
        "flow_loss": 1.3 * error,
        "l1_px": 1.3 * error * rng.lognormal(0, 1e-5, count),
        "epe_px": error,
        "first_epe_px": error * rng.lognormal(0.1, 0.02, count),
        "length_px": true_px * (1 - np.exp(-steps / 40)) * rng.lognormal(0, 0.05, count),
        "true_length_px": true_px,
        "trusted_frac": 0.7 * ones,
        "swapped_samples": 0 * ones,
        "scaled_samples": 0 * ones,
        "seen_samples": 4 * ones,
        "false_still_samples": 0 * ones,
        "between_classes_frac": 0.015 * ones,
        "rate_ratio": ones,
        "optimizer_steps_missing": 0 * ones,
        "clipped_ratio_max": np.where(steps % 5, np.nan, 1.0),
        "correlation_abs_max": 8 * ones,
        "batch_norm_sum": 3 * ones,
        "weight_semantic-v1": 0.5 * ones,
    }
    watched = np.arange(30, count + 1, 30)
    flat = np.ones(len(watched))
    health = {
        "share_pct_semantic-v1": 5 * flat,
        "cosine_semantic-v1_update": 0.05 * flat,
        "gradient_norm_semantic-v1": flat,
        "floor_semantic-v1": 0.2 * flat,
        "value_semantic-v1": 0.1 * flat,
    }
    validated = np.arange(40, count + 1, 40)
    validation = Series(steps=validated, values={"epe": 2 + 3 * np.exp(-validated / 60)})
    return Record(
        config=config,
        pulse=Series(steps=steps, values=pulse),
        health=Series(steps=watched, values=health),
        validation={"world-val": validation},
    )


def changed(record: Record, name: str, change: Callable[[np.ndarray, np.ndarray], np.ndarray]) -> Record:
    """Return the record with one series of its pulse or health lines replaced."""
    part = "pulse" if name in record.pulse.values else "health"
    old: Series = getattr(record, part)
    values = {**old.values, name: change(old.steps, old.values[name])}
    return replace(record, **{part: replace(old, values=values)})


def from_step(step: int, factor: float) -> Callable[[np.ndarray, np.ndarray], np.ndarray]:
    return lambda steps, values: np.where(steps >= step, factor * values, values)


def set_from(step: int, value: float) -> Callable[[np.ndarray, np.ndarray], np.ndarray]:
    return lambda steps, values: np.where(steps >= step, value, values)


@pytest.mark.parametrize("seed", range(40))
def test_ordinary_noise_is_healthy(seed: int) -> None:
    verdict = judge(sound(seed))
    assert (verdict.state, verdict.symptoms, verdict.causes) == ("healthy", (), ())


@pytest.mark.parametrize(
    ("detector", "name", "change", "near"),
    [
        (symptoms.non_finite, "flow_loss", set_from(120, np.inf), 0),
        (symptoms.non_finite, "total_loss", set_from(120, np.inf), 0),
        (symptoms.spike, "epe_px", from_step(120, 10.0), 0),
        (term_symptoms.dead_term, "gradient_norm_semantic-v1", set_from(120, 0.0), 0),
    ],
)
def test_a_sign_is_seen_where_it_begins(
    detector, name: str, change: Callable[..., np.ndarray], near: int
) -> None:
    record = sound(3)
    assert not list(detector(record))
    (found,) = detector(changed(record, name, change))
    assert abs(found.first_step - 120) <= near


def quiet() -> Record:
    """Return a record with almost no noise, in which later iterations do not change the flow."""
    record, rng = sound(), np.random.default_rng(2)
    true_px = record.pulse.values["true_length_px"]
    near = {
        name: part * true_px * rng.lognormal(0, 0.002, STEPS)
        for name, part in (("epe_px", 0.3), ("first_epe_px", 0.3), ("length_px", 0.9))
    }
    record = replace(record, pulse=replace(record.pulse, values={**record.pulse.values, **near}))
    return changed(record, "share_pct_semantic-v1", set_from(1, 30.0))


@pytest.mark.parametrize(
    ("detector", "name", "too_little", "enough"),
    [
        (symptoms.spike, "epe_px", from_step(120, 3.5), from_step(120, 4.5)),
        (symptoms.spike, "epe_px", lambda steps, values: values * np.where(steps == 120, 10, 1), None),
        (
            term_symptoms.dead_term,
            "gradient_norm_semantic-v1",
            lambda steps, values: np.where((steps >= 120) & (steps < 180), 0, values),
            set_from(120, 0.0),
        ),
    ],
)
def test_a_change_too_small_or_too_short_is_no_sign(
    detector,
    name: str,
    too_little: Callable[..., np.ndarray],
    enough: Callable[..., np.ndarray] | None,
) -> None:
    """Without noise, every change is statistically significant, so only the thresholds can reject it."""
    assert not list(detector(changed(quiet(), name, too_little)))
    assert enough is None or list(detector(changed(quiet(), name, enough)))


@pytest.mark.parametrize(
    ("cosine", "share_pct", "lines", "since"),
    [(-0.5, 30, 21, [120]), (-0.3, 30, 90, [120]), (-0.9, 30, 5, []), (-0.15, 30, 90, []), (-0.5, 9, 90, [])],
)
def test_a_conflict_is_large_and_lasts(cosine: float, share_pct: int, lines: int, since: list[int]) -> None:
    record = changed(sound(count=90 + 30 * lines), "share_pct_semantic-v1", set_from(1, share_pct))
    record = changed(record, "cosine_semantic-v1_update", set_from(120, cosine))
    assert [found.first_step for found in term_symptoms.conflict(record)] == since


@pytest.mark.extended
@pytest.mark.parametrize("case", long_runs.SOUND)
def test_sound_runs_of_days_are_healthy(case: str) -> None:
    rng = np.random.default_rng(2)
    assert sum(long_runs.is_accused(long_runs.SOUND[case](rng)) for _ in range(40)) <= 1


@pytest.mark.slow
@pytest.mark.parametrize("case", long_runs.HARMFUL)
def test_harm_in_runs_of_days_is_found(case: str) -> None:
    rng = np.random.default_rng(2)
    assert sum(long_runs.is_detected(long_runs.HARMFUL[case](rng)) for _ in range(20)) >= 17


def test_a_term_that_rules_is_named_at_once_in_a_long_run() -> None:
    record = changed(sound(config=long_runs.EMPTY.config), "share_pct_semantic-v1", set_from(180, 60.0))
    assert not list(term_symptoms.pulling_term(record))
    (found,) = term_symptoms.pulling_term(changed(record, "value_semantic-v1", set_from(180, 0.001)))
    assert (found.name, found.first_step) == ("term-dominant", 180)


@pytest.mark.parametrize(
    ("where", "truth", "named"),
    [("things", "static", 0), ("unsupervised", "all", 0), ("things", "all", 1), ("all", "static", 1)],
)
def test_a_term_that_replaces_truth_may_oppose_the_flow_loss(where: str, truth: Any, named: int) -> None:
    record = changed(sound(count=900), "share_pct_semantic-v1", set_from(1, 18.0))
    record = changed(record, "cosine_semantic-v1_update", set_from(120, -0.6))
    config = record.config
    loss = replace(config.loss, terms=tuple(replace(term, where=where) for term in config.loss.terms))
    config = replace(config, loss=loss, data=replace(config.data, truth=truth))
    assert len(list(term_symptoms.conflict(replace(record, config=config)))) == named


def test_an_extension_keeps_a_bias_that_was_found() -> None:
    optim = OptimConfig(steps=100_000, restarts=((STEPS, 1e-4),))
    record = changed(sound(config=replace(CONFIG, optim=optim)), "share_pct_semantic-v1", set_from(180, 60.0))
    assert [found.name for found in term_symptoms.pulling_term(record)] == ["term-biased"]


def test_a_run_of_any_length_is_judged() -> None:
    assert {judge(sound(count=count)).state for count in range(1, 30)} == {"healthy"}


def test_the_new_rate_of_an_extension_is_no_symptom() -> None:
    """An extension restarts the learning rate, which raises the errors for a while."""
    planned = replace(CONFIG.optim, steps=200)
    extended = replace(CONFIG, optim=planned.extended(400))
    times = np.interp(np.arange(1, 601), (200, 225), (1.0, 1.5))
    record = changed(sound(count=600, config=extended), "epe_px", lambda steps, values: times * values)
    record = changed(record, "first_epe_px", lambda steps, values: times * values)
    record = changed(record, "flow_loss", lambda steps, values: times * values)
    record = changed(record, "l1_px", lambda steps, values: times * values)
    steps = np.arange(40, 601, 40)
    back = np.where(steps <= 200, 2.0, np.where(steps < 600, 2.5, 1.9))
    record = replace(record, validation={"world-val": Series(steps=steps, values={"epe": back})})
    assert judge(record).state == "healthy"
    ended = Series(steps=steps, values={"epe": np.where(steps <= 200, 2.0, 2.5)})
    worse, risen = judge(replace(record, validation={"world-val": ended})).symptoms
    assert (worse.name, worse.first_step, risen.name) == ("worse-than-start", 240, "validation-worsening")
    assert "2.00 at step 200, before the extension" in worse.evidence


def test_a_repeated_symptom_needs_three_of_five_lines() -> None:
    found = {
        text: symptoms.again(np.array([mark == "x" for mark in text])) for text in ("..x.x.x", "xx...x", "x")
    }
    assert found == {"..x.x.x": 2, "xx...x": None, "x": None}


@pytest.mark.parametrize(
    ("epe", "seen"),
    [
        ((3.0, 2.3, 2.25, 2.19, 2.17, 2.55, 2.6), True),
        ((3.0, 2.3, 2.25, 2.19, 2.17, 2.55, 2.2), False),
        ((3.0, 2.3, 2.25, 2.19, 2.17, 2.32, 2.33), False),
    ],
)
def test_a_validation_that_gets_worse(epe: tuple[float, ...], seen: bool) -> None:
    split = Series(steps=np.arange(1, len(epe) + 1) * 40, values={"epe": np.array(epe)})
    found = judge(replace(sound(), validation={"kitti": split})).symptoms
    assert [(sign.first_step, sign.evidence[:5]) for sign in found] == ([(240, "kitti")] if seen else [])


@pytest.mark.parametrize(
    ("cause", "name", "change"),
    [
        ("learning-rate", "rate_ratio", set_from(120, 2.0)),
        ("learning-rate", "rate_ratio", set_from(120, 0.5)),
        ("optimizer-restart", "optimizer_steps_missing", set_from(120, 119.0)),
        ("skipped-steps", "optimizer_steps_missing", lambda steps, _: np.maximum(steps - 119, 0.0)),
        ("no-clipping", "clipped_ratio_max", from_step(120, 7.0)),
        ("batch-norm", "batch_norm_sum", lambda steps, values: values + 1e-6 * np.maximum(steps - 119, 0)),
        ("normalization", "flow_loss", from_step(120, 0.98)),
        (
            "swapped-flow",
            "swapped_samples",
            lambda steps, values: values + ((steps - 120) % 25 == 0) * (steps > 100),
        ),
        ("flow-scale", "scaled_samples", set_from(120, 1.0)),
        ("invalid-zeros", "false_still_samples", set_from(120, 2.0)),
        ("label-resize", "between_classes_frac", set_from(120, 0.08)),
        ("half-overflow", "correlation_abs_max", set_from(120, invariants.HALF_RANGE)),
        ("half-overflow", "correlation_abs_max", set_from(120, np.inf)),
        ("term-too-heavy", "weight_semantic-v1", set_from(120, 5.0)),
    ],
)
def test_a_contradiction_names_its_cause(cause: str, name: str, change: Callable[..., np.ndarray]) -> None:
    config = replace(CONFIG, model=ModelConfig(batch_norm="freeze"))
    record = sound(7, config)
    verdict = judge(changed(record, name, change))
    assert [found.name for found in verdict.causes] == [cause]
    assert verdict.first_step is not None
    assert abs(verdict.first_step - 120) <= (10 if cause == "skipped-steps" else 0)
    assert verdict.state == "worse"


@pytest.mark.parametrize("term", ["semantic-v1:share=0.3", "semantic-v1:0.1,modulation=uncertainty"])
def test_a_weight_that_is_measured_or_learned_may_have_any_value(term):
    assert judge(sound(config=with_terms(RunConfig(), term))).causes == ()


@pytest.mark.parametrize(("largest", "causes"), [(1e6, []), (np.inf, ["half-overflow"])])
def test_large_correlations_do_not_overflow_float32(largest, causes):
    record = sound(config=replace(CONFIG, precision="float32"))
    verdict = judge(changed(record, "correlation_abs_max", set_from(120, largest)))
    assert [cause.name for cause in verdict.causes] == causes


def test_the_shares_of_the_loss_follow_the_weights():
    record = sound()
    values = {"flow_loss": np.ones(STEPS), "value_semantic-v1": np.full(STEPS, 2.0)}
    values["weight_semantic-v1"] = np.where(record.pulse.steps < 100, 1.5, 0.5)
    record = replace(record, pulse=replace(record.pulse, values={**record.pulse.values, **values}))
    assert term_symptoms.find_loss_shares(record) == [("semantic-v1", 75.0, 50.0)]


def holds(check: invariants.Invariant, record: Record) -> bool:
    found = check(record)
    return found is not None and found.first_step is None


def test_valid_records_violate_no_invariant() -> None:
    learning = changed(sound(), "batch_norm_sum", lambda steps, values: values + steps)
    assert holds(invariants.batch_norm, learning)
    searching = changed(sound(), "optimizer_steps_missing", lambda steps, values: np.minimum(steps, 6.0))
    assert judge(searching).state == "healthy"
    once = changed(sound(), "swapped_samples", lambda steps, values: values + (steps == 90))
    assert holds(invariants.swapped_flow, once)
    for name, value in (("false_still_samples", 4.0), ("between_classes_frac", 0.2)):
        one_line = changed(sound(), name, lambda steps, values, odd=value: np.where(steps == 90, odd, values))
        assert judge(one_line).state == "healthy"
    for name, value in (("between_classes_frac", 0.04), ("clipped_ratio_max", 1.001)):
        assert judge(changed(sound(), name, set_from(1, value))).state == "healthy"
    asked = replace(CONFIG, loss=replace(CONFIG.loss, normalize="all"))
    assert holds(invariants.normalization, sound(config=asked))
    by_valid = changed(sound(config=asked), "flow_loss", lambda steps, values: 1.4 * values)
    found = invariants.normalization(by_valid)
    assert found is not None
    assert "over all pixels (--loss.normalize all)" in found.text
    assert found.first_step == 1


def test_skipped_steps_of_lines_of_several_steps() -> None:
    record = sound()
    record = replace(record, pulse=replace(record.pulse, steps=5 * record.pulse.steps))
    name = "optimizer_steps_missing"
    one_in_five = changed(record, name, lambda steps, values: steps / 5)
    assert holds(invariants.skipped_steps, one_in_five)
    found = invariants.skipped_steps(changed(record, name, lambda steps, values: 0.0 + steps))
    assert found is not None
    assert found.text.startswith("100%")


def test_a_term_is_heavy_where_it_pulls_with_much_of_the_gradient() -> None:
    heavy = changed(sound(), "share_pct_semantic-v1", set_from(120, 60.0))
    near = changed(heavy, "value_semantic-v1", set_from(1, 0.17))
    assert not list(term_symptoms.pulling_term(near))
    before = changed(heavy, "value_semantic-v1", lambda steps, values: np.where(steps < 90, 0.01, values))
    assert [found.name for found in term_symptoms.pulling_term(before)] == ["term-biased"]
    early = changed(heavy, "share_pct_semantic-v1", lambda steps, values: np.where(steps == 30, 60.0, 5.0))
    steps = np.where(early.health.steps == 30, 1, early.health.steps)
    assert not list(term_symptoms.pulling_term(replace(early, health=replace(early.health, steps=steps))))


def test_a_term_that_pulls_is_a_symptom_and_no_cause() -> None:
    record = changed(sound(), "rate_ratio", set_from(120, 30.0))
    verdict = judge(changed(record, "share_pct_semantic-v1", set_from(90, 30.0)))
    assert [cause.name for cause in verdict.causes] == ["learning-rate"]
    assert [symptom.name for symptom in verdict.symptoms] == ["term-biased"]
    assert verdict.first_step == 120


@pytest.mark.parametrize("seed", range(5))
def test_batches_without_ground_truth_are_ignored(seed: int) -> None:
    record, rng = sound(seed), np.random.default_rng(seed)
    without = rng.random(STEPS) < 0.33
    for name in (
        "trusted_frac",
        "flow_loss",
        "l1_px",
        "epe_px",
        "first_epe_px",
        "length_px",
        "true_length_px",
    ):
        record = changed(record, name, lambda steps, values: np.where(without, 0.0, values))
    assert judge(record).state == "healthy"


def test_states() -> None:
    broken = sound()
    for name in ("total_loss", "flow_loss", "l1_px", "epe_px", "first_epe_px", "length_px"):
        broken = changed(broken, name, set_from(199, np.inf))
    verdict = judge(broken)
    assert (verdict.state, verdict.first_step) == ("diverged", 199)
    assert [sign.name for sign in verdict.symptoms] == ["non-finite"]
    assert judge(broken, stopped=True).state == "diverged"
    assert judge(sound(), stopped=True).state == "stopped"
    verdict = judge(changed(sound(), "epe_px", from_step(120, 10.0)))
    assert verdict.state == "worse"
    assert (verdict.causes, [symptom.name for symptom in verdict.symptoms]) == ((), ["spike"])


def test_an_alarm_is_rare_and_near() -> None:
    rng = np.random.default_rng(4)
    seen = np.full(300, 4.0)
    usual = [rng.binomial(4, 0.01, 300).astype(float) for _ in range(1000)]
    false = sum(invariants.alarm(hits, seen, (0.01, 0.12), 12.0) is not None for hits in usual)
    assert false <= 10
    starts = []
    for hits in usual[:200]:
        hits[200:] = rng.binomial(4, 0.15, 100)
        starts.append(invariants.alarm(hits, seen, (0.01, 0.12), 12.0))
    found = [start for start in starts if start is not None]
    assert len(found) >= 198
    assert sum(abs(start - 200) <= 20 for start in found) >= 180
    # Four hits in four samples give 4 * log(0.12 / 0.01) = 9.94.
    assert invariants.alarm(np.full(1, 4.0), np.full(1, 4.0), (0.01, 0.12), 9.9) == 0


def test_a_floor_on_sparse_ground_truth_counts_only_with_its_pixels() -> None:
    heavy = changed(sound(), "share_pct_semantic-v1", set_from(1, 60.0))
    sparse = changed(heavy, "trusted_frac", set_from(1, 0.2))
    assert list(term_symptoms.pulling_term(heavy))
    assert not list(term_symptoms.pulling_term(sparse))
    values = {**sparse.health.values, "pixels_semantic-v1": np.full(len(sparse.health.steps), 900.0)}
    assert list(term_symptoms.pulling_term(replace(sparse, health=replace(sparse.health, values=values))))


def test_samples_that_could_not_be_checked_rule_nothing_out() -> None:
    record = sound()
    assert invariants.swapped_flow(record).is_conclusive
    values = {**record.pulse.values, "checked_samples": np.zeros(len(record.pulse.steps))}
    unchecked = replace(record, pulse=replace(record.pulse, values=values))
    assert not invariants.swapped_flow(unchecked).is_conclusive
