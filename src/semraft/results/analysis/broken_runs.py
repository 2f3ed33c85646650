"""Decide whether a run broke during its training, and since which step.

Each run is judged only by its own records and its initial weights, and never by other runs. The first row
that holds gives its `kind`. The manual has the same table, and `diagnosis.rises` has the sizes.

| kind      | training                                  | validation                                   |
| --------- | ----------------------------------------- | -------------------------------------------- |
| stopped   | `when_worse` has ended it                 |                                              |
| diverged  | a value is not finite, or its error rose  | an error rose too                            |
| suspected | its error is unknown                      | a large rise; with a fault, it has diverged  |
| worse     | a large rise, or a slight one and a fault | does not rule out harm                       |
| collapsed | no fit, or a fault (see `collapse`)       | a large rise from the start, or at zero flow |
| recovered | a fault                                   | no error rose; this run has not broken       |
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from semraft.results.analysis.collapse import Circumstances, find_collapse
from semraft.results.analysis.initial import initial_of
from semraft.results.analysis.records import BreakKind, WorseValidation
from semraft.results.analysis.runs import Run, health_of
from semraft.results.diagnosis.divergence import (
    DIVERGENCE,
    Curve,
    Rise,
    RunErrors,
    collect_errors,
    find_divergence,
    find_rise,
    find_settled_step,
)
from semraft.results.diagnosis.record import read_whole_lines, series, train_log_from_metrics
from semraft.results.diagnosis.rises import CLEAR_RISE, LARGE_RISE, SLIGHT_RISE
from semraft.results.diagnosis.upsampling import INITIAL_WEIGHTS
from semraft.results.diagnosis.zero_flow import find_fair_step
from semraft.runs.directory import PULSE
from semraft.runs.schema import TRAIN_SUFFIX, StepLine
from semraft.runs.scores import EPE, PHOTOMETRIC, zero_flow_name
from semraft.storage.records import DamagedFile

BENIGN_FINDINGS = (
    "dead-term",
    "term-biased",
    "gradient-conflict",
    "inactive-context",
    "refinements-undone",
    INITIAL_WEIGHTS,
)
"""The findings that a stable run can have too. V1, for example, is biased from its first step on."""
POOR_SCORE_FINDINGS = ("worse-than-start", "no-better-than-zero-flow")
"""The findings that count only after a rise on every set, because a run may not suit one of them."""
VALIDATION_FINDINGS = (*POOR_SCORE_FINDINGS, "validation-worsening")
"""The findings that say nothing about the training, and that successful overfitting has too."""


class Break(NamedTuple):
    """What happened to a run, since when, and the validation sets that show it."""

    kind: BreakKind
    first_step: int
    splits: Sequence[str] = ()


def read_error_curves(run: Run) -> RunErrors:
    """Return a run's errors up to its result, as the diagnosis reads them."""
    if run.is_flow_frozen:
        return RunErrors(training=None, validation={}, settled_step=0)
    end_step = run.result_step or run.steps
    try:
        train_log = series(read_whole_lines(run.path / PULSE, StepLine))
    except DamagedFile:  # The training lines serve too, and `semraft diagnose` names the file.
        train_log = series(())
    if not len(train_log.steps):
        train_log = train_log_from_metrics(
            {**row, "step": step} for step, row in run.logged.get("train", {}).items()
        )
    metrics = (EPE, PHOTOMETRIC, zero_flow_name(EPE), zero_flow_name(PHOTOMETRIC), "valid", "non_finite")
    validation = {
        split: series(
            {"step": step} | {name: row[name] for name in metrics if name in row}
            for step, row in run.logged[split].items()
        ).between(0, run.final(split)[0])
        for split in run.splits
    }
    settled_step = find_settled_step(min(run.last_step, end_step), *_schedule_of(run))
    return collect_errors(train_log.between(0, end_step), validation, settled_step)


def _schedule_of(run: Run) -> tuple[list[int], float]:
    """Return the last step of each cycle of the learning rate, and the fraction of its warm-up."""
    cycle_ends = [*(step for step, _ in run.config.get("optim.restarts", ())), run.steps]
    return cycle_ends, run.config.get("optim.warm_up_frac", 0.0)


def find_break(run: Run, errors: RunErrors, scored: Sequence[Run] = ()) -> Break | None:
    """Apply the module's table to a run. `scored` holds the runs that have only scored initial weights."""
    state = health_of(run).state
    findings = _find_findings(run, errors)
    faults = {name: step for name, step in findings.items() if name not in VALIDATION_FINDINGS}
    divergence = find_divergence(errors)
    rises = list(errors.validation_rises())
    training_rise = errors.training_rise(1 + (SLIGHT_RISE if faults else LARGE_RISE))
    if training_rise and not (faults or training_rise.is_clear):
        training_rise = None
    onset_step = training_rise.first_step if training_rise else _find_onset_step(run, findings, errors)
    if divergence:
        onset_step = divergence.first_step

    if state == "stopped":
        return Break("stopped", onset_step)
    if "non-finite" in findings or (state == "diverged" and not (divergence and DIVERGENCE in findings)):
        return Break("diverged", onset_step)
    if divergence:
        return Break("diverged", onset_step, divergence.splits)
    if errors.training is None and (large_rises := _find_large_rises(errors)):
        return Break("diverged" if findings else "suspected", onset_step, [*rises, *large_rises])
    if training_rise:
        harm_step: int | None = training_rise.first_step
    else:  # The findings stand in for an unknown training error.
        harm_step = min(findings.values(), default=None) if errors.training is None else None
    circumstances = _circumstances_of(run, faults, scored)
    if harm_step is not None:
        # A study may score the initial weights once for all runs, which then have a single validation.
        has_improved = not findings and _beats_start_since(errors, circumstances.starts, harm_step)
        if rises or not (has_improved or _is_validated_since(errors, harm_step)):
            return Break("worse", onset_step, rises)
    if collapse := find_collapse(errors, circumstances):
        return Break("collapsed", *collapse)
    if findings and not rises and _is_validated_since(errors, min(findings.values())):
        return Break("recovered", min(findings.values()))
    return None


def find_worse_validations(variant: str, run: Run, errors: RunErrors) -> Iterator[WorseValidation]:
    """Yield the validation sets that end worse than they were, in a completed run that did not break."""
    if errors.training is None or run.last_step < (run.result_step or run.steps):
        return
    for split, rise in errors.validation_rises().items():
        if rise.is_clear and not split.endswith(TRAIN_SUFFIX):
            yield WorseValidation(
                variant=variant,
                seed=run.seed,
                split=split,
                first_step=rise.first_step,
                rise_pct=rise.size_pct,
            )


def _find_findings(run: Run, errors: RunErrors) -> dict[str, int]:
    """Return the first step of each finding of the stored diagnosis that a stable run does not have."""
    health = health_of(run)
    if health.state not in ("worse", "diverged", "stopped"):
        return {}
    diagnosed_step = run.last_step if health.first_step is None else health.first_step
    stored = [*(run.verdict.get("symptoms") or ()), *(run.verdict.get("causes") or ())]
    has_risen = all(
        curve.errors[-1] > (1 + CLEAR_RISE) * curve.errors.min() for curve in errors.validation.values()
    )
    ignored = BENIGN_FINDINGS if has_risen else (*BENIGN_FINDINGS, *POOR_SCORE_FINDINGS)
    findings: dict[str, int] = {}
    for finding in stored:
        if finding["name"] not in ignored:
            findings.setdefault(finding["name"], finding.get("first_step", diagnosed_step))
    is_unexplained = not stored or (health.state != "worse" and not findings)
    return {health.state: diagnosed_step} if is_unexplained else findings


def _circumstances_of(run: Run, faults: Mapping[str, int], scored: Sequence[Run]) -> Circumstances:
    starts = {split: start for split in run.splits if (start := initial_of(run, split, scored))}
    scores = {split: start.final(split)[1] for split, start in starts.items()}
    errors = {split: row.get(PHOTOMETRIC, row.get(EPE, math.nan)) for split, row in scores.items()}
    cycle_ends, warm_up_frac = _schedule_of(run)
    scored_step = max((run.final(split)[0] for split in run.splits), default=0) or run.last_step
    return Circumstances(
        starts={split: error for split, error in errors.items() if math.isfinite(error)},
        faults=faults,
        symptoms={*faults, *(symptom["name"] for symptom in run.verdict.get("symptoms") or ())},
        is_due=scored_step >= find_fair_step(cycle_ends[0], warm_up_frac),
        is_pretrained=bool(run.config.get("model.weights")),
    )


def _is_validated_since(errors: RunErrors, step: int) -> bool:
    """Return whether a set was validated since a step, and has an earlier error to compare with."""
    return any(len(curve.steps) > 1 and curve.steps[-1] >= step for curve in errors.validation.values())


def _beats_start_since(errors: RunErrors, starts: Mapping[str, float], step: int) -> bool:
    """Return whether every set was validated since a step, and ends below the initial weights' error."""
    return bool(errors.validation) and all(
        split in starts and curve.steps[-1] >= step and curve.errors[-1] < starts[split]
        for split, curve in errors.validation.items()
    )


def _find_large_rises(errors: RunErrors) -> dict[str, Rise]:
    """Return the large rises after the start. Fine-tuning may give up the initial accuracy on purpose."""
    rises = {
        split: find_rise(curve, 1 + LARGE_RISE, 1 + CLEAR_RISE)
        for split, curve in errors.after_start().items()
    }
    return {split: rise for split, rise in rises.items() if rise and rise.is_clear}


def _find_onset_step(run: Run, findings: Mapping[str, int], errors: RunErrors) -> int:
    """Return the step of the first finding after which no error has improved, or else of a large rise."""
    curves = list(errors.after_start().values())
    risen_curves = [curve for curve in curves if find_rise(curve)] or curves
    found_steps = [
        step for step in findings.values() if not any(_improves_after(curve, step) for curve in risen_curves)
    ]
    rise_steps = [rise.first_step for rise in _find_large_rises(errors).values()]
    return min([*found_steps, *rise_steps] or findings.values() or [run.last_step])


def _improves_after(curve: Curve, step: int) -> bool:
    """Return whether an error still fell after a step. One validation may lag behind the training."""
    cutoff = int(np.searchsorted(curve.steps, step)) + 1
    return bool(curve.errors[cutoff:].min(initial=math.inf) < curve.errors[:cutoff].min())
