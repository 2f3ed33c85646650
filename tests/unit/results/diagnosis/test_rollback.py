"""The step that a rollback returns to, and the settings that it changes."""

from dataclasses import replace
from typing import Literal

import pytest

from semraft.config import LossConfig, RunConfig, parse_term
from semraft.results.diagnosis.rollback import acted_on, apply_rollbacks, plan
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.verdict import Verdict

CONFIG = RunConfig(loss=LossConfig(terms=(parse_term("matching:0.5"), parse_term("semantic-v1:20"))))


def wrong(first_step: int, term: str = "", name: str = "term-too-heavy") -> Finding:
    return Finding(name=name, first_step=first_step, evidence="heavy", term=term)


@pytest.mark.parametrize(
    ("names", "steps", "expected"),
    [
        (("swapped-flow",), 180, "swapped-flow"),
        (("swapped-flow",), 181, None),
        (("swapped-flow", "learning-rate"), 100_000, "learning-rate"),
        (("worse-than-start", "spike", "worsening"), 100, None),
        (("spike", "term-dominant"), 100, "term-dominant"),
        ((), 100, None),
    ],
)
def test_only_validated_causes_are_acted_on(names: tuple[str, ...], steps: int, expected: str | None) -> None:
    config = replace(CONFIG, optim=replace(CONFIG.optim, steps=steps))
    causes = tuple(wrong(10, name=name) for name in names)
    found = acted_on(config, Verdict(state="worse", first_step=10, causes=causes, symptoms=()))
    assert (found and found.name) == expected


def test_a_cause_that_is_only_reported_does_not_hide_a_loss_that_is_not_finite() -> None:
    config = replace(CONFIG, optim=replace(CONFIG.optim, steps=1000))
    causes, symptoms = (
        (wrong(10, name="term-biased"),),
        (wrong(20, name="spike"), wrong(30, name="non-finite")),
    )
    assert (
        acted_on(config, Verdict(state="diverged", first_step=10, causes=causes, symptoms=symptoms))
        == symptoms[1]
    )


@pytest.mark.parametrize(
    ("wish", "term", "dropped", "rate_frac"),
    [
        ("lower-rate", "semantic-v1", "", 0.5),
        ("drop-term", "semantic-v1", "semantic-v1", 1.0),
        ("drop-term", "", "", 0.5),
        ("drop-term", "census", "", 0.5),
    ],
)
def test_the_settings_that_a_rollback_changes(
    wish: Literal["lower-rate", "drop-term"], term: str, dropped: str, rate_frac: float
) -> None:
    config = replace(CONFIG, when_worse=wish, optim=CONFIG.optim.extended(9, peak=1e-5))
    found = plan(config, wrong(101, term), seen_at=130, saved=(0, 60, 100, 120))
    assert found is not None
    assert (found.step, found.dropped, found.rate_frac) == (100, dropped, rate_frac)
    after = apply_rollbacks(config, [found, found])
    names = [chosen.name for chosen in after.loss.terms]
    assert names == [name for name in ("matching", "semantic-v1") if name != dropped]
    peaks = [cycle.peak * rate_frac**2 for cycle in config.optim.cycles]
    assert [cycle.peak for cycle in after.optim.cycles] == pytest.approx(peaks)
    assert "130" in found.text()


def test_a_dead_term_does_not_discard_a_run_after_its_last_step() -> None:
    config = replace(CONFIG, optim=replace(CONFIG.optim, steps=10))
    dead = wrong(1, "matching", "dead-term")
    verdict = Verdict(state="worse", first_step=1, causes=(dead,), symptoms=(dead,))
    assert acted_on(config, verdict) == dead
    assert acted_on(config, verdict, is_last_step=True) is None


def test_a_checkpoint_of_the_first_bad_step_is_not_sound() -> None:
    assert plan(CONFIG, wrong(100), seen_at=130, saved=(100, 120)) is None
