"""The results of the experiments on a failed run: which changes cure it, and which remain to be tried.

`studies.experiments` trains the repetitions. Everything here is derived from their folders.
"""

import math
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from semraft.config import RunConfig, load_config
from semraft.results.diagnosis.changes import (
    UNCHANGED,
    Change,
    has_decay,
    list_changes,
    list_joint_changes,
    list_lower_rates,
)
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.rollback import apply_rollbacks, read_rollbacks
from semraft.results.diagnosis.stretch import Stretch, begin_earlier
from semraft.runs.course import CLEAR_RISE, LASTING_RISE, NEAR_ZERO_FLOW, SUDDEN_RISE, Curve
from semraft.runs.directory import CONFIG
from semraft.runs.evidence import read_evidence
from semraft.runs.study_layout import RUNS

LEFT_FRAC = 0.2
"""A change has undone a failure if at most this fraction of the rise is left."""
RULE = (
    "Each repetition starts from the same weights and has one change. It cures the run if its error ends at "
    "about the run's best level, or lower. A lower learning rate hides any fault, so it must end "
    f"{100 * CLEAR_RISE:g} % below that level. Otherwise it only holds the error. If the run has never "
    "beaten zero flow, a repetition must do so."
)
"""What `judge_repetitions` applies."""
UNKNOWN = (
    "The cause is unknown. Next, examine the data with `semraft data check`, compare the run with a healthy "
    "one with `--against`, or train its recipe unchanged and add your own settings one at a time."
)
NOT_REPEATED = (
    "The unchanged repetition does not match the run's own curve, so the cause is unknown. Next, restore the "
    "run's code, data and device if they have changed. Otherwise the failure depends on rounding: train the "
    "run again with several seeds to see how often it fails."
)


class Repetition(NamedTuple):
    """The errors of a finished repetition on the curve that shows the failure."""

    change: Change
    curve: Curve
    error: float
    """The error at the end of the stretch. It is infinite if the loss or the flow was not finite."""
    cures: bool = False
    holds: bool = False
    """Whether the error has stayed at the run's best level, which is not enough for a lower rate to cure."""

    def to_json(self) -> dict[str, Any]:
        """Return the entry in the list `experiments` of `semraft diagnose --json`."""
        return {"change": self.change.text, "epe": self.error, "cures": self.cures, "holds": self.holds}


class Experiments(NamedTuple):
    """The state of the experiments on a run."""

    stretch: Stretch
    pending: Sequence[Change]
    """The changes that are to be trained next. Their results can call for further ones."""
    results: Sequence[Repetition] = ()
    """The finished repetitions. The cures come first, and a lower error comes before a higher one."""
    conclusion: str = ""
    cause: str = ""
    """What is to blame, if all repetitions have finished and single out one change."""
    may_be_damaged: bool = False
    """Whether not even a lower rate holds the error, so that the fault may lie before the stretch."""


def folder_of(stretch: Stretch, change: Change, config: RunConfig) -> Path:
    """Return the run directory of a repetition."""
    return stretch.folder / RUNS / f"{change.name}-seed{config.seed}"


def read_experiments(run: Path, record: Record, stretch: Stretch) -> Experiments:
    """Judge the finished repetitions of a stretch, or of a longer one if its checkpoint may be damaged."""
    config = apply_rollbacks(record.config, read_rollbacks(run))
    has_ground_truth = not record.lacks_ground_truth
    first_rate, *lower_rates = list_lower_rates(config, stretch)
    single = [UNCHANGED, *list_changes(config, stretch, has_ground_truth), first_rate]
    joint = list(list_joint_changes(config, stretch, has_ground_truth))
    changes = (*single, *joint, *lower_rates)
    results = [result for change in changes if (result := _read_repetition(stretch, change, config))]
    experiments = judge_repetitions(stretch, single, joint, lower_rates, results)
    if not (experiments.may_be_damaged and stretch.start > config.start_step):
        return experiments
    earlier = read_experiments(run, record, begin_earlier(run, record, stretch))
    reason = f"No change cures the run after step {stretch.start}, where it may already be damaged."
    return earlier._replace(conclusion=f"{reason} {earlier.conclusion}".strip())


def _read_repetition(stretch: Stretch, change: Change, config: RunConfig) -> Repetition | None:
    folder = folder_of(stretch, change, config)
    if not (folder / CONFIG).is_file():
        return None
    # Up to 0.21.0, the decay of each step fell with the rate.
    needs_more_decay = change.rate_frac != 1 and has_decay(config, stretch)
    if needs_more_decay and load_config(folder / CONFIG).optim.weight_decay == config.optim.weight_decay:
        return None
    evidence = read_evidence(folder)
    name = stretch.split or next(iter(evidence.validations or evidence.curves), "")
    whole = evidence.select(name, stretch.curve.metric)
    count = sum(step <= stretch.end for step in whole.steps)  # The user may have trained it further.
    curve = whole._replace(steps=whole.steps[:count], errors=whole.errors[:count])
    if stretch.end in curve.steps:
        return Repetition(change, curve, curve.errors[-1])
    return Repetition(change, curve, math.inf) if evidence.halt else None


def judge_repetitions(
    stretch: Stretch,
    single: Sequence[Change],
    joint: Sequence[Change],
    lower_rates: Sequence[Change],
    results: Sequence[Repetition],
) -> Experiments:
    """Decide which repetitions cure the run. `joint` and `lower_rates` are tried only if none does."""
    finished = [result.change for result in results]
    pending = [change for change in single if change not in finished]
    ordered = sorted(results, key=lambda result: result.error)
    if UNCHANGED not in finished:
        return Experiments(stretch, pending, ordered, _describe_pending(pending) if results else "")
    unchanged = results[finished.index(UNCHANGED)]
    failed = unchanged.error
    best, limit = _find_levels(stretch, unchanged, results)
    if not (_follows_run(stretch, unchanged) and _fails_again(stretch, best, failed)):
        return Experiments(stretch, (), ordered, NOT_REPEATED)

    rates = [result for result in ordered if result.change.rate_frac < 1]
    others = [result for result in ordered if result is not unchanged and result not in rates]
    holding = [result for result in rates if result.error <= limit]
    learning = [result for result in holding if result.error < best / (1 + CLEAR_RISE)]
    cures = [*(result for result in others if result.error <= limit), *learning]
    if not cures:
        pending += [change for change in joint if change not in finished]
        untried = [
            change for change in (*single, *lower_rates) if change.rate_frac < 1 and change not in finished
        ]
        # A rate that just holds the error may still be too high, so one more is tried.
        pending += [change for change in untried[:1] if len(holding) < 2 and change not in pending]
    judged = [
        result._replace(cures=result in cures, holds=result in (*cures, *holding)) for result in ordered
    ]
    judged.sort(key=lambda result: not result.cures)
    if pending:
        return Experiments(stretch, pending, judged, _describe_pending(pending))
    changes = [result.change for result in judged if result.cures]
    causes = {change.cause for change in changes}
    cause = causes.pop() if len(causes) == 1 else ""
    conclusion = _conclude(changes, cause, [result.change for result in holding])
    return Experiments(stretch, (), judged, conclusion, cause, may_be_damaged=not (cures or holding))


def _find_levels(
    stretch: Stretch, unchanged: Repetition, results: Sequence[Repetition]
) -> tuple[float, float]:
    """Return the run's best error, and the error up to which a repetition has stayed at that level."""
    failed = unchanged.error
    zero_flow = next((result.curve.zero_flow for result in results if result.curve.zero_flow > 0), math.inf)
    starts = [error for step, error in zip(*unchanged.curve[:2], strict=True) if step == stretch.start]
    best = min([stretch.best, *starts])  # Only the repetitions may have scored the initial weights.
    limits = [failed / (1 + LASTING_RISE)]
    # A flow that collapses to zero is no cure, except for a loss that was not finite.
    if best == math.inf:
        best = zero_flow
        limits += [NEAR_ZERO_FLOW * zero_flow] if failed < math.inf else []
    elif best < zero_flow:
        limits.append((best + zero_flow) / 2)
    # A healthy run wavers too, so a large failure allows for more than a small one.
    noise = max(
        CLEAR_RISE * best, stretch.curve.min_rise, min(LEFT_FRAC * (failed - best), SUDDEN_RISE * best)
    )
    return best, min(*limits, best + noise, sys.float_info.max)


def _fails_again(stretch: Stretch, best: float, error: float) -> bool:
    """Return whether the unchanged repetition has a severe rise, or at least half of the run's rise."""
    if stretch.best == math.inf and stretch.failed < math.inf and error >= NEAR_ZERO_FLOW * best:
        return True
    return error >= min((best + stretch.failed) / 2, (1 + SUDDEN_RISE) * best)


def _follows_run(stretch: Stretch, unchanged: Repetition) -> bool:
    """Return whether a repetition matches its run at each validation that both have.

    A failing run amplifies rounding errors, so the logarithms may differ by half of the run's whole change.
    """
    of_run = dict(zip(stretch.curve.steps, stretch.curve.errors, strict=True))
    shared = ((of_run.get(step, math.nan), error) for step, error in zip(*unchanged.curve[:2], strict=True))
    pairs = [(own, error) for own, error in shared if 0 < own < math.inf]
    levels = [own for own, _ in pairs] + [stretch.best] * (0 < stretch.best < math.inf)
    factor = max(math.sqrt(max(levels) / min(levels)), 1 + CLEAR_RISE) if pairs else 1
    return all(own / factor <= error <= own * factor for own, error in pairs)


def _describe_pending(pending: Sequence[Change]) -> str:
    return f"The experiments are unfinished. These remain: {'; '.join(change.text for change in pending)}."


def _conclude(cures: Sequence[Change], cause: str, holding: Sequence[Change]) -> str:
    """State the result and the next step. `holding` are the lower rates that keep the error at its level."""
    if cures:
        listed = "; ".join(change.text for change in cures)
        result = f"Several changes cure the run, so none of them is the only cause: {listed}"
        result = f"The run is cured {cures[0].text}, so the cause is {cause}" if cause else result
        return f"{result}. Next, {cures[0].advice or f'train {cures[0].text}'}."
    if not holding:
        return f"No change cures the run. {UNKNOWN}"
    highest = max(holding, key=lambda change: change.rate_frac)
    return (
        f"Only a lower learning rate holds the error, so first {highest.advice}. The error does not clearly "
        "fall at that rate in these steps, so it may only hide another fault. If the run fails again, "
        "examine the data with `semraft data check`."
    )
