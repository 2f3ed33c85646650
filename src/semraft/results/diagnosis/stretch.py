"""The stretch of a run that the experiments repeat, from before its failure until that is clear."""

import math
from pathlib import Path
from typing import NamedTuple

from semraft.results.diagnosis.record import Record, evidence_of
from semraft.results.diagnosis.rollback import healthy_checkpoints, read_rollbacks
from semraft.results.diagnosis.verdict import Verdict
from semraft.runs.checkpoints import BEST
from semraft.runs.course import CLEAR_RISE, LARGE_RISE, LASTING_RISE, NEAR_ZERO_FLOW, PERCENTAGES, Curve
from semraft.runs.evidence import MIN_MOTION_PX
from semraft.runs.outcome import NOISE, TRAINING, Evidence, Outcome
from semraft.runs.scores import best_score, read_scores

EXPERIMENTS = "experiments"
"""The folder in a run that holds its repetitions."""
START = "start.pt"
"""The copy of the checkpoint from which the repetitions of a stretch begin."""
MIN_STEPS = 100
"""The shortest stretch, if the run has that many steps left. In fewer steps, a change hardly acts."""


class Stretch(NamedTuple):
    """The steps after `start` up to `end`, and the curve that shows the failure there."""

    folder: Path
    start: int
    end: int
    checkpoint: Path | None
    """The checkpoint of the step `start`, or None if the run is repeated from its initial weights."""
    split: str
    """The name of the curve. It is empty if the run ended before its first validation."""
    best: float
    """The lowest error before the failure, or infinity if the run had learned nothing."""
    failed: float
    """The run's error at the step `end`, or infinity if it had ended by then."""
    curve: Curve = Curve((), ())
    """The run's own errors, which the unchanged repetition must match."""


def find_stretch(run: Path, record: Record, verdict: Verdict) -> Stretch | None:
    """Return the stretch in which the flow of a run has failed, or None if it has not."""
    evidence = evidence_of(record)
    if record.config.model.has_frozen_flow or not _has_failed(verdict, evidence.is_trial):
        return None
    halt_step = _find_halt_step(record, verdict)
    split, onset = _choose_curve(verdict.outcome, evidence, has_halted=halt_step is not None)
    first_step = onset or halt_step
    if first_step is None:
        return None
    course = verdict.outcome.courses.get(split)
    curve = evidence.select(split, course.metric) if course else Curve((), ())
    errors = dict(zip(curve.steps, curve.errors, strict=True))
    earlier = {step: error for step, error in errors.items() if step < first_step}
    healthy_step = (
        course.rise.onset.healthy_step if onset and course and course.rise else max(earlier, default=0)
    )
    # Another curve may show the same failure one validation sooner. A much earlier onset is another matter.
    if onset and verdict.outcome.first_step == healthy_step:
        healthy_step = max((step for step in earlier if step < healthy_step), default=0)
    best = min(earlier.values(), default=math.inf) if onset else earlier.get(healthy_step, math.inf)
    has_only_lost = onset and verdict.outcome.courses[split].onset is None
    if best >= curve.zero_flow and (has_only_lost or not record.config.model.weights):
        best = math.inf
        healthy_step = 0
    checkpoints = _find_checkpoints(run, record, healthy_step)
    start = max(checkpoints, default=record.config.start_step)

    # The stretch ends at the second validation that shows the failure clearly.
    clear = min((1 + LARGE_RISE) * best, curve.errors[-1]) if best < math.inf else 0
    shown = [step for step, error in errors.items() if onset and step >= onset and error >= clear]
    least_end = max(start + MIN_STEPS, 0 if best < math.inf else record.fair_step)
    last_end = _find_next_validation(record) if halt_step else curve.steps[-1]
    end = min((step for step in shown[1:] if step >= least_end), default=last_end)
    failed = errors.get(end, math.inf)
    return Stretch(_folder_of(run, start), start, end, checkpoints.get(start), split, best, failed, curve)


def begin_earlier(run: Path, record: Record, stretch: Stretch) -> Stretch:
    """Return a stretch with the same end that is at least twice as long, or begins with the run."""
    checkpoints = _find_checkpoints(run, record, 2 * stretch.start - stretch.end)
    start = max(checkpoints, default=record.config.start_step)
    return stretch._replace(folder=_folder_of(run, start), start=start, checkpoint=checkpoints.get(start))


def _has_failed(verdict: Verdict, is_trial: bool) -> bool:
    """Return whether a run is broken or doubtful, or has a milder rise that is not overfitting."""
    outcome = verdict.outcome
    if outcome.kind not in ("sound", "recovered"):
        return not (outcome.kind == "unlearned" and is_trial and not verdict.symptoms)
    training = outcome.courses.get(TRAINING)
    validation = next((course for name, course in outcome.courses.items() if name != TRAINING), None)
    if not (training and validation and validation.rise):
        return False
    # A healthy run wavers too, so a single high validation must be far off.
    is_clear = validation.rise.is_lasting or validation.stays_high
    if is_clear and training.last > (1 + NOISE) * training.best:
        return True
    return (
        validation.last > (1 + CLEAR_RISE) * validation.start and training.last > (1 - NOISE) * training.start
    )


def _find_halt_step(record: Record, verdict: Verdict) -> int | None:
    """Return the first step of the fault that has ended the training, if one has."""
    if not_finite := verdict.symptoms_named("non-finite"):
        return not_finite[0].first_step
    if verdict.outcome.kind != "stopped":
        return None
    return verdict.first_step or max(record.last_step, record.first_step)


def _choose_curve(outcome: Outcome, evidence: Evidence, has_halted: bool) -> tuple[str, int | None]:
    """Return the first validation set that shows the failure best, and the step from which it does."""
    courses = outcome.courses
    has_learned = any(courses[name].lost_step is None for name in evidence.validations or courses)

    def find_onset(name: str) -> int | None:
        course = courses[name]
        if course.onset is not None and (name in outcome.worsened or not has_halted):
            return course.onset
        # A set that hardly moves, or the only one that a run has never learned, shows no failure.
        zero_flow = evidence.curves[name].zero_flow
        has_failed = course.best < NEAR_ZERO_FLOW * zero_flow or not has_learned
        return course.lost_step if has_failed and zero_flow >= MIN_MOTION_PX else None

    def clarity(name: str) -> tuple[bool, ...]:
        course = courses[name]
        has_risen = course.last > (1 + LASTING_RISE) * course.best
        has_onset = find_onset(name) is not None
        return has_onset, name != TRAINING, has_risen and has_onset, course.metric not in PERCENTAGES

    split = max(courses, key=clarity, default="")
    return split, find_onset(split) if split else None


def _find_next_validation(record: Record) -> int:
    """Return the step that a halted run would have validated next."""
    every = record.config.validate_every
    return min((record.last_step // every + 1) * every, record.config.optim.steps)


def _folder_of(run: Path, start: int) -> Path:
    """Name the folder after the rollbacks too, because each of them changes the run's settings."""
    rollbacks = len(read_rollbacks(run))
    return run / EXPERIMENTS / (f"from-step-{start}" + (f"-rollback-{rollbacks}" if rollbacks else ""))


def _find_checkpoints(run: Path, record: Record, last_step: int) -> dict[int, Path]:
    """Return the checkpoints up to a step, or of the start. A copy of earlier experiments counts too."""
    last_step = max(last_step, record.config.start_step)
    scores = read_scores(run)
    best = best_score(scores.values())
    candidates = [
        *([(best.step, run / BEST)] if best else []),
        *healthy_checkpoints(run, record.config.start_step).items(),
        *((step, _folder_of(run, step) / START) for step in scores),
    ]
    return {step: path for step, path in candidates if step <= last_step and path.is_file()}
