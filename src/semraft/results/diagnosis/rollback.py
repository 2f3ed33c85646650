"""Rollback of a failing run to a healthy checkpoint, from which it resumes with a changed setting."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from semraft.config import RunConfig
from semraft.results.diagnosis.record import read_whole_lines
from semraft.results.diagnosis.symptoms import Finding, last_healthy_step
from semraft.results.diagnosis.upsampling import COLLAPSE
from semraft.results.diagnosis.verdict import Verdict
from semraft.runs.checkpoints import numbered_checkpoints
from semraft.runs.directory import ROLLBACKS

GOES_BACK = ("lower-rate", "drop-term")
"""The values of `when_worse` that need earlier checkpoints to roll back to."""
LOWER_RATE_FRAC = 0.5
MAX_ROLLBACKS = 3
"""Maximum number of rollbacks. A run that fails again after that is stopped."""
VALIDATED_STEPS = 180
"""Longest run in which `when_worse` acts on the causes of IN_SHORT_RUNS."""
OF_ANY_LENGTH = (
    "non-finite",
    "no-flow-truth",
    "half-overflow",
    "learning-rate",
    "optimizer-restart",
    "skipped-steps",
    "no-clipping",
    "batch-norm",
    "normalization",
)
"""Causes that are detected within a single step, so their false-positive rate does not grow in long runs."""
IN_SHORT_RUNS = (
    *("invalid-zeros", "swapped-flow", "flow-scale", "label-resize"),
    *("oversized-updates", "term-too-heavy", "term-biased", "dead-term", COLLAPSE),
)
"""Causes that a statistical test detects. A short run cannot wait for the errors to confirm them."""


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


def is_acted_on(config: RunConfig, cause: Finding) -> bool:
    """Return whether `when_worse` acts on a cause, given the length of the run."""
    return cause.name in OF_ANY_LENGTH or (
        cause.name in IN_SHORT_RUNS and config.optim.steps <= VALIDATED_STEPS
    )


def acted_on(config: RunConfig, verdict: Verdict, is_last_step: bool = False) -> Finding | None:
    """Return the most likely cause that `when_worse` acts on, or else a lasting rise of the error."""
    # A cause that is only reported must not hide a loss that is not finite.
    for cause in (*verdict.causes, *verdict.symptoms_named("non-finite")):
        if cause.name == COLLAPSE and verdict.collapse is None:
            continue
        if cause.name == "dead-term" and is_last_step:  # It has done no harm, and no step is left to save.
            continue
        if is_acted_on(config, cause):
            return cause
    rise = verdict.lasting_rise
    if rise and verdict.collapse:
        return verdict.collapse
    if rise and verdict.causes and verdict.causes[0].name == COLLAPSE:  # The weights have begun to sharpen.
        return verdict.causes[0]
    if rise and (suspect := _find_suspect(config, verdict)):
        # The rise keeps its dates, because a term may have been biased from the start without doing harm.
        evidence = f"{rise.evidence}; the likely cause is {suspect.name}: {suspect.evidence}"
        return replace(rise, evidence=evidence, term=suspect.term)
    return rise


def _find_suspect(config: RunConfig, verdict: Verdict) -> Finding | None:
    """Return the gravest finding on a term that the run still has. Among equal ones, it is the latest."""
    terms = {chosen.name for chosen in config.loss.terms}
    findings = [finding for finding in (*verdict.causes, *verdict.symptoms) if finding.term in terms]
    for name in ("term-too-heavy", "term-biased", "gradient-conflict"):
        if named := [finding for finding in findings if finding.name == name]:
            return named[-1]
    return None


def plan(config: RunConfig, cause: Finding, seen_at: int, sound: Iterable[int]) -> Rollback | None:
    """Plan a rollback to the last healthy step in `sound` before the cause. Return None if there is none."""
    before = [step for step in sound if step <= last_healthy_step(cause)]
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


def sound_checkpoints(run: Path) -> dict[int, Path]:
    """Return the checkpoints that have a step number in their file name, by step."""
    return numbered_checkpoints(run, "step") | numbered_checkpoints(run, "sound")
