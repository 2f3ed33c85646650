"""The first steps of a loss term, in which it waits for its weight and then ramps up."""

from collections.abc import Iterable
from dataclasses import replace

from semraft.config.changes import changed
from semraft.config.run import RunConfig
from semraft.config.term import TermConfig

MEASURED_STEPS = 8
"""The number of batches over which a gradient-norm ratio (`share`) and the initial flow loss are measured."""
BEFORE_FIRST_STEP = -1
"""The value of `measure_after` with which a term never waits for its weight."""
MIN_RAMP_FRAC = 0.1
"""A term that ends below this fraction of its weight has hardly been tested."""


def idle_steps(term: TermConfig) -> int:
    """Return the number of steps in which a term has no weight, because its `share` is not yet measured."""
    if term.share is None or term.measure_after == BEFORE_FIRST_STEP:
        return 0
    return term.measure_after + MEASURED_STEPS


def ramp_frac(term: TermConfig, step: int) -> float:
    """Return the fraction of its weight that a term's ramp has reached at an optimizer step (from 1)."""
    return 1.0 if term.ramp == 0 else min(max(step - idle_steps(term), 0) / term.ramp, 1.0)


def is_idle(term: TermConfig, steps: int) -> bool:
    """Return whether a term has no weight in any of the first `steps` steps."""
    return 0 < steps <= idle_steps(term)


def describe_idle_terms(terms: Iterable[TermConfig], steps: int) -> list[str]:
    """Return a warning for each term that never acts in a run of this length."""
    return [
        f"loss term {term.name!r} never acts up to step {steps}, because it gets its weight only after step "
        f"{idle_steps(term)}"
        for term in terms
        if is_idle(term, steps)
    ]


def describe_untested_terms(terms: Iterable[TermConfig], steps: int) -> list[str]:
    """Return a warning for each term that a run of this length cannot test: it never or hardly acts."""
    lines = []
    for term in terms:
        lines += describe_idle_terms([term], steps)
        if 0 < (reached := ramp_frac(term, steps)) < MIN_RAMP_FRAC:
            lines.append(
                f"loss term {term.name!r} reaches only {100 * reached:.2g} % of its weight up to step "
                f"{steps}, because its ramp ends at step {idle_steps(term) + term.ramp}"
            )
    return lines


def without_loss_warmup(config: RunConfig, measure_after: int = BEFORE_FIRST_STEP) -> RunConfig:
    """Return a configuration whose terms act from the first step, without a ramp."""
    terms = tuple(
        replace(term, measure_after=0 if term.share is None else measure_after, ramp=0)
        for term in config.loss.terms
    )
    return changed(config, loss={"terms": terms})
