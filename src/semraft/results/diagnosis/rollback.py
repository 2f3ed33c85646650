"""Rollback of a failing run to a healthy checkpoint, from which it resumes with a changed setting."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from semraft.config import RunConfig
from semraft.results.diagnosis.record import read_whole_lines
from semraft.results.diagnosis.symptoms import Finding, last_healthy_step
from semraft.results.diagnosis.term_symptoms import BIASED, CONFLICT, DEAD, DOMINANT
from semraft.results.diagnosis.upsampling import COLLAPSE, SATURATED
from semraft.results.diagnosis.verdict import Verdict
from semraft.runs.checkpoints import numbered_checkpoints
from semraft.runs.directory import ROLLBACKS

GOES_BACK = ("lower-rate", "drop-term")
"""The values of `when_worse` that need earlier checkpoints to roll back to."""
LOWER_RATE_FRAC = 0.5
MAX_ROLLBACKS = 3
"""Maximum number of rollbacks. A run that fails again after that is stopped."""
VALIDATED_STEPS = 180
"""Longest run in which `when_worse` acts on the findings of IN_SHORT_RUNS."""
OF_ANY_LENGTH = (
    "non-finite",
    "no-flow-truth",
    "half-overflow",
    "learning-rate",
    "term-too-heavy",
    "optimizer-restart",
    "skipped-steps",
    "no-clipping",
    "batch-norm",
    "normalization",
)
"""Findings that show within a single step, so their false-positive rate does not grow in long runs."""
IN_SHORT_RUNS = (
    *("invalid-zeros", "swapped-flow", "flow-scale", "label-resize"),
    *("oversized-updates", DOMINANT, BIASED, DEAD, COLLAPSE),
)
"""Findings that a statistical test detects. A short run cannot wait for the errors to confirm them."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Rollback:
    """One line of rollbacks.jsonl: the run rolled back to `step` and resumed with a change."""

    step: int
    seen_at: int
    """The step at which the failure was detected."""
    first_step: int
    cause: str
    evidence: str
    rate_frac: float = 1.0
    """The factor that is applied to all later learning rates."""
    dropped: str = ""
    """The loss term that was removed."""

    def text(self) -> str:
        """Describe the rollback in one sentence."""
        remedy = (
            f"without {self.dropped}" if self.dropped else f"at {self.rate_frac:g} times the learning rate"
        )
        return (
            f"rolled back from step {self.seen_at} to {self.step} and resumed {remedy}: {self.cause} since "
            f"step {self.first_step} ({self.evidence})"
        )


def acted_on(config: RunConfig, verdict: Verdict, is_last_step: bool = False) -> Finding | None:
    """Return the first finding that `when_worse` acts on, or else a lasting rise of the error."""
    is_short = config.optim.steps - config.start_step <= VALIDATED_STEPS
    names = {*OF_ANY_LENGTH, *(IN_SHORT_RUNS if is_short else ())}
    if not verdict.symptoms_named(SATURATED):
        names.discard(COLLAPSE)
    if is_last_step:  # A dead term has done no harm, and no step is left to save.
        names.discard(DEAD)
    # Oversized updates come first, because they also violate invariants from some later step on.
    for finding in (*verdict.symptoms_named("oversized-updates"), *verdict.causes, *verdict.symptoms):
        if finding.name in names:
            return finding
    rise = verdict.lasting_rise
    if rise and (collapse := next((cause for cause in verdict.causes if cause.name == COLLAPSE), None)):
        return collapse
    if rise and (suspect := _find_suspect(config, verdict)):
        # The rise keeps its dates, because a term may have been biased from the start without doing harm.
        return replace(rise, evidence=f"{rise.evidence}; {suspect.evidence}", term=suspect.term)
    return rise


def _find_suspect(config: RunConfig, verdict: Verdict) -> Finding | None:
    """Return the most severe finding on a term that the run still has. Among equal ones, it is the latest."""
    terms = {chosen.name for chosen in config.loss.terms}
    findings = [finding for finding in verdict.symptoms if finding.term in terms]
    for name in (DOMINANT, BIASED, CONFLICT):
        if named := [finding for finding in findings if finding.name == name]:
            return named[-1]
    return None


def plan(config: RunConfig, cause: Finding, seen_at: int, saved: Iterable[int]) -> Rollback | None:
    """Plan a rollback to the last healthy step in `saved` before the cause. Return None if there is none."""
    before = [step for step in saved if step <= last_healthy_step(cause)]
    if not before:
        return None
    guilty = cause.term if cause.term in {chosen.name for chosen in config.loss.terms} else ""
    dropped = guilty if config.when_worse == "drop-term" else ""
    return Rollback(
        step=max(before),
        seen_at=seen_at,
        first_step=cause.first_step,
        cause=cause.name,
        evidence=cause.evidence,
        rate_frac=1.0 if dropped else LOWER_RATE_FRAC,
        dropped=dropped,
    )


def apply_rollbacks(config: RunConfig, rollbacks: Sequence[Rollback]) -> RunConfig:
    """Return the configuration with which a run continues after its rollbacks."""
    loss, optim = config.loss, config.optim
    for rollback in rollbacks:
        kept = tuple(chosen for chosen in loss.terms if chosen.name != rollback.dropped)
        loss = replace(loss, terms=kept)
        lower = rollback.rate_frac
        restarts = tuple((step, lower * peak) for step, peak in optim.restarts)
        optim = replace(
            optim, learning_rate=lower * optim.learning_rate, head_lr=lower * optim.head_lr, restarts=restarts
        )
    return replace(config, loss=loss, optim=optim)


def read_rollbacks(run: Path) -> list[Rollback]:
    """Read the rollbacks of a run in chronological order."""
    return read_whole_lines(run / ROLLBACKS, Rollback)


def healthy_checkpoints(run: Path, start_step: int = 0) -> dict[int, Path]:
    """Return the checkpoints that have a number in their file name, by step. 0 stands for `start_step`."""
    numbered = numbered_checkpoints(run, "step") | numbered_checkpoints(run, "sound")
    return {number or start_step: path for number, path in numbered.items()}
