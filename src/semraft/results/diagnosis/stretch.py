"""The stretch of a run that the experiments repeat, from before its failure until that is clear."""

import math
from pathlib import Path
from typing import NamedTuple

from semraft.results.diagnosis.record import Record, evidence_of
from semraft.results.diagnosis.rollback import read_rollbacks, sound_checkpoints
from semraft.results.diagnosis.verdict import Verdict
from semraft.runs.checkpoints import BEST
from semraft.runs.course import CLEAR_RISE, LARGE_RISE, LASTING_RISE, NOISE, Curve
from semraft.runs.outcome import TRAINING, Outcome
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


def find_stretch(run: Path, record: Record, verdict: Verdict) -> Stretch | None:
    """Return the stretch in which the flow of a run has failed, or None if it has not."""
    outcome = verdict.outcome
    evidence = evidence_of(record)
    if record.config.model.has_frozen_flow or not _has_failed(verdict, evidence.is_trial):
        return None
    split = _choose_curve(outcome)
    curve = evidence.curves.get(split, Curve((), ()))
    errors = dict(zip(curve.steps, curve.errors, strict=True))
    course = outcome.courses.get(split)
    onset = course and (course.onset or course.lost_step)
    onset = onset or outcome.first_step or 1

    earlier = {step: error for step, error in errors.items() if step < onset}
    best = min(earlier.values(), default=math.inf)
    sound_step = max(earlier, default=0)
    if best >= curve.zero_flow and not record.config.model.weights:
        best = math.inf
        sound_step = 0
    checkpoints = _find_checkpoints(run, sound_step)
    start = max(checkpoints, default=0)

    # The stretch ends at the second validation that shows the failure clearly.
    clear = min((1 + LARGE_RISE) * best, curve.errors[-1]) if errors and best < math.inf else 0
    shown = [step for step, error in errors.items() if step >= onset and error >= clear]
    least_end = max(start + MIN_STEPS, 0 if best < math.inf else record.fair_step)
    end = min((step for step in shown[1:] if step >= least_end), default=0)
    if not end:
        end = _find_last_end(record, verdict, max(errors, default=0))
    failed = errors.get(end, math.inf)
    return Stretch(_folder_of(run, start), start, end, checkpoints.get(start), split, best, failed)


def _has_failed(verdict: Verdict, is_trial: bool) -> bool:
    """Return whether a run is broken or doubtful, or has a milder rise that is not overfitting."""
    outcome = verdict.outcome
    if outcome.kind not in ("sound", "recovered"):
        return not (outcome.kind == "unlearned" and is_trial and not verdict.symptoms)
    training = outcome.courses.get(TRAINING)
    validation = next((course for name, course in outcome.courses.items() if name != TRAINING), None)
    if not (training and validation and validation.rise):
        return False
    has_only_lost = validation.last > (1 + CLEAR_RISE) * validation.start
    return bool(training.rise) or (has_only_lost and training.last > (1 - NOISE) * training.start)


def _choose_curve(outcome: Outcome) -> str:
    """Return the first validation set that shows the failure best, or without any the training pairs."""
    courses = {
        name: course for name, course in outcome.courses.items() if name != TRAINING
    } or outcome.courses

    def clarity(name: str) -> tuple[bool, ...]:
        course = courses[name]
        has_risen = course.onset is not None
        return has_risen and course.last > (1 + LASTING_RISE) * course.best, has_risen, bool(course.lost_step)

    return max(courses, key=clarity, default="")


def _find_last_end(record: Record, verdict: Verdict, validated_step: int) -> int:
    """Return the last validated step, or the step that a halted run would have validated next."""
    config = record.config
    has_halted = verdict.outcome.kind == "stopped" or verdict.symptoms_named("non-finite")
    if validated_step and not has_halted:
        return validated_step
    upcoming = (record.last_step // config.validate_every + 1) * config.validate_every
    return min(upcoming, config.optim.steps)


def _folder_of(run: Path, start: int) -> Path:
    """Name the folder after the rollbacks too, because each of them changes the run's settings."""
    rollbacks = len(read_rollbacks(run))
    return run / EXPERIMENTS / (f"from-step-{start}" + (f"-rollback-{rollbacks}" if rollbacks else ""))


def _find_checkpoints(run: Path, last_step: int) -> dict[int, Path]:
    """Return the checkpoints up to a step. The copy that earlier experiments have made counts too."""
    scores = read_scores(run)
    best = best_score(scores.values())
    candidates = [
        *([(best.step, run / BEST)] if best else []),
        *sound_checkpoints(run).items(),
        *((step, _folder_of(run, step) / START) for step in scores),
    ]
    return {step: path for step, path in candidates if step <= last_step and path.is_file()}
