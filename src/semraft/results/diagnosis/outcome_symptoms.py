"""Turn the outcome of a run into symptoms, for which the diagnosis then seeks a cause."""

from collections.abc import Iterator

from semraft.results.diagnosis.symptoms import Finding
from semraft.runs.course import is_at_zero_flow
from semraft.runs.evidence import DIVERGENCE
from semraft.runs.outcome import Evidence, Outcome


def validation_symptoms(evidence: Evidence, outcome: Outcome) -> Iterator[Finding]:
    """Yield the validation sets that have risen from a level after the start, or do not beat zero flow."""
    for split in outcome.grave_splits:
        rise = outcome.rises[split]
        if rise.best_step and (rise.is_lasting or not evidence.settled_step):
            last_step = evidence.validations[split].steps[-1]
            errors = f"{rise.best:.2f} at step {rise.best_step}, {rise.last:.2f} at step {last_step}"
            text = f"{split}: the error is {errors}"
            yield Finding("validation-worsening", rise.first_step, text, healthy_step=rise.best_step)
    if outcome.first_step and (evidence.must_beat_zero_flow or outcome.kind == "collapsed"):
        training = {"training pairs": evidence.training} if evidence.training else {}
        for split, curve in (evidence.validations or training).items():
            if is_at_zero_flow(curve.errors[-1], curve.zero_flow):
                text = (
                    f"{split}: the error is {curve.errors[-1]:.2f}, and {curve.zero_flow:.2f} for zero flow"
                )
                yield Finding("no-better-than-zero-flow", outcome.first_step, text)


def divergence(outcome: Outcome) -> Iterator[Finding]:
    """Yield the divergence of a run's errors."""
    if outcome.kind == "diverged" and outcome.first_step is not None:
        yield Finding(DIVERGENCE, outcome.first_step, outcome.reason)
