"""Each piece of evidence supports or contradicts a cause, or is omitted if it does not apply."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Literal

import numpy as np
import pytest

from semraft.results.diagnosis import evidence
from semraft.results.diagnosis.evidence import Fact
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.symptoms import worsening
from tests.unit.results.diagnosis.made_runs import CONFIG, ONSET, health, made, pulse, set_from

TERM = "matching"


def says(told: Iterable[Fact], *expected: tuple[str, bool]) -> bool:
    """Check the facts by a fragment of each text, and by whether each supports the cause."""
    found = list(told)
    return len(found) == len(expected) and all(
        part in fact.text and fact.supports == supports
        for fact, (part, supports) in zip(found, expected, strict=True)
    )


def step_statistics(record: Record, onset: int | None, subject: str) -> list[Fact]:
    """Return the facts about training steps that start with their subject."""
    return [fact for fact in evidence.step_statistics(record, onset) if fact.text.startswith(subject)]


def test_how_far_steps_move() -> None:
    lines = [line | {"moved_encoder": 1e-3} for line in health(moved=5, onset=20)]
    lines[0]["moved_update"] = 1.0
    assert says(step_statistics(made(healths=lines), 20, "updates"), ("update module are 5 times", True))
    assert says(step_statistics(made(healths=health(moved=1.5)), ONSET, "updates"), ("1.5 times", False))
    assert says(step_statistics(made(), None, "updates"))


@pytest.mark.parametrize(("times", "supports"), [(4.0, True), (2.0, None), (1.0, False)])
def test_how_long_gradients_are(times: float, supports: bool | None) -> None:
    told = step_statistics(made(pulse({"gradient_norm": times})), ONSET, "the gradient")
    assert says(told, *([] if supports is None else [(f"{times:.2g} times as large", supports)]))


def test_little_evidence_is_given_soon_after_the_onset() -> None:
    late = made(pulse({"gradient_norm": 4.0}, onset=115))
    assert says(step_statistics(late, 115, "the gradient"), ("4 times as large", True))


def test_whether_later_iterations_help_after_the_onset() -> None:
    record = made(pulse({"first_epe_px": 0.5}, onset=111))
    assert says(step_statistics(record, 111, "the last"), ("no better", True))
    assert says(step_statistics(record, None, "the last"), ("is better", False))


@pytest.mark.parametrize(("part", "supports"), [(0.8, True), (0.3, None), (0.1, False)])
def test_where_in_the_schedule(part: float, supports: bool | None) -> None:
    record = made(healths=set_from(health(), onset=60, learning_rate=2e-3 * part))
    percent = f"at step 60 the learning rate is {part:.0%}"
    assert says(
        step_statistics(record, ONSET, "at step"), *([] if supports is None else [(percent, supports)])
    )


@pytest.mark.parametrize(("motion", "hard"), [(3.0, True), (1.0, False)])
def test_a_spell_of_hard_batches(motion: float, hard: bool) -> None:
    """The error is raised for 8 lines, and the first 30 lines have no ground-truth flow."""
    spell = pulse({"epe_px": 9.0 * motion, "true_length_px": motion})
    lines = [b if a["step"] >= ONSET + 8 else a for a, b in zip(spell, pulse(), strict=True)]
    without = {"trusted_frac": 0.0, "epe_px": 0.0, "true_length_px": 0.0}
    lines = [line | (without if line["step"] <= 30 else {}) for line in lines]
    told = list(evidence.recovery(made(lines), ONSET))
    assert says(told, ("recovers at step 6", True), ("as usual", hard))
    assert float(told[1].text.split()[6]) == pytest.approx(motion, rel=0.4)
    stays = pulse({"epe_px": 2.0})
    assert says(evidence.recovery(made(stays), ONSET), ("after 59 steps", False), ("", False))


@pytest.mark.parametrize("times", [1.25, 2.0])
def test_a_few_easy_batches_are_no_recovery(times):
    risen = zip(pulse({"epe_px": times}), pulse(), strict=True)
    lines = [easy if 90 <= line["step"] < 95 else line for line, easy in risen]
    assert says(evidence.recovery(made(lines), ONSET), ("not recovered", False), ("", False))


def test_training_since() -> None:
    for times, expected in ((0.5, ("fell by", True)), (2.0, ("rose by", False))):
        lines = pulse({"epe_px": times})
        for line in lines[:20]:
            line["epe_px"] *= 6
        assert says(evidence.training_since(made(lines), ONSET - 1), expected)


@pytest.mark.parametrize(
    ("precision", "largest", "scales", "expected"),
    [
        ("float32", 2e4, (1, 0.5), (False,)),
        ("bfloat16", 2e4, (1, 0.5), (True,)),
        ("float16", 2e4, (1, 2, 1), (True, True, True)),
        ("float16", 1e4, (1, 2, 4), (True, False, False)),
    ],
)
def test_evidence_about_the_numeric_range(
    precision: Literal["float32", "bfloat16", "float16"],
    largest: float,
    scales: Sequence[float],
    expected: tuple[bool, ...],
) -> None:
    healths = [{"step": step, "loss_scale": float(scale)} for step, scale in enumerate(scales, 1)]
    pulses = [line | {"correlation_abs_max": largest} for line in pulse()]
    told = evidence.numeric_precision(made(pulses, healths, replace(CONFIG, precision=precision)))
    assert tuple(fact.supports for fact in told) == expected


def test_evidence_about_a_term() -> None:
    for share, heavy in ((50.0, True), (40.0, False)):
        lines = set_from(health(share_pct=share), onset=100, share_pct_matching=4.0)
        says_share = (f"up to {share:g}% of the gradient, most recently 4%", heavy)
        assert says(evidence.share(made(healths=lines), TERM), says_share)
    for floor, expected in ((0.2, ("away from", True)), (0.05, ("toward", False))):
        lines = [line | {"floor_matching": floor, "value_matching": 0.1} for line in health()]
        assert says(evidence.floor(made(healths=lines), TERM), expected)
    for cosine, works in ((-0.3, [("opposes", True)]), (0.3, [("with", False)]), (-0.04, [])):
        lines = [line | {"cosine_matching_update": cosine} for line in health()]
        assert says(evidence.agreement(made(healths=lines), TERM), *works)
    for times, shorter in ((0.5, True), (0.95, False)):
        record = made(pulse({"length_px": times}))
        assert says(evidence.lengths(record, ONSET), ("from 90% to", shorter))


def test_an_early_collapse_is_dated_to_its_start_and_has_no_recovery() -> None:
    """Zero flow has a relative error of 1 in nearly every batch, so the later lines hardly vary."""
    random = np.random.default_rng(0)
    errors = np.concatenate([0.55 * random.lognormal(0, 0.65, 70), random.lognormal(0, 0.02, 530)])
    errors[272::15] = 2.2  # These batches have almost no motion.
    lines = [
        {"step": step, "trusted_frac": 1.0, "true_length_px": 3.0, "epe_px": 3 * error}
        for step, error in enumerate(errors, 1)
    ]
    (rise,) = worsening(made(lines))
    assert rise.first_step == pytest.approx(71, abs=8)
    assert says(evidence.recovery(made(lines), rise.first_step), ("has not recovered", False), ("", False))
