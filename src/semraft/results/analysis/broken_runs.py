"""Decide whether a run broke during its training, and since which step.

`diagnosis.divergence` defines a divergence. The stored diagnosis adds the runs that were stopped, and the
faults that did less harm. Each run is judged only by its own records, and never by other runs.
"""

import math
from collections.abc import Iterator, Mapping

import numpy as np

from semraft.results.analysis.records import BreakKind, BrokenRun, WorseValidation
from semraft.results.analysis.runs import Run, health_of
from semraft.results.diagnosis.divergence import (
    DIVERGENCE,
    LARGE_RISE_FACTOR,
    RISE_FACTOR,
    Curve,
    Rise,
    RunErrors,
    collect_errors,
    find_divergence,
    find_rise,
    find_settled_step,
)
from semraft.results.diagnosis.record import read_whole_lines, series, train_log_from_metrics
from semraft.results.diagnosis.symptoms import WORSE_FRAC
from semraft.results.diagnosis.upsampling import INITIAL_WEIGHTS
from semraft.runs.directory import PULSE
from semraft.runs.schema import TRAIN_SUFFIX, StepLine
from semraft.runs.scores import EPE, PHOTOMETRIC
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
    metrics = (EPE, PHOTOMETRIC, "valid", "non_finite")
    validation = {
        split: series(
            {"step": step} | {name: row[name] for name in metrics if name in row}
            for step, row in run.logged[split].items()
        ).between(0, run.final(split)[0])
        for split in run.splits
    }
    cycle_ends = [*(step for step, _ in run.config.get("optim.restarts", ())), run.steps]
    settled_step = find_settled_step(
        min(run.last_step, end_step), cycle_ends, run.config.get("optim.warm_up_frac", 0.0)
    )
    return collect_errors(train_log.between(0, end_step), validation, settled_step)


def find_break(variant: str, run: Run, errors: RunErrors) -> BrokenRun | None:
    """Return the record of a run that broke or has recovered, or None."""

    def broken_run(kind: BreakKind, first_step: int, splits: list[str]) -> BrokenRun:
        affected = splits if len(splits) < len(errors.validation) else []
        return BrokenRun(variant=variant, seed=run.seed, kind=kind, first_step=first_step, splits=affected)

    state, faults = health_of(run).state, _find_faults(run, errors)
    divergence = find_divergence(errors)
    train_rise = _find_training_rise(errors, faults)
    val_rises = errors.validation_rises()
    if state in ("diverged", "stopped") or divergence:
        kind: BreakKind = "stopped" if state == "stopped" else "diverged"
        if divergence is None:
            return broken_run(
                kind, train_rise.first_step if train_rise else _find_onset_step(run, faults, errors), []
            )
        # A run that had to end is broken on every set, whichever of them had shown the harm.
        affects_all_splits = (
            state == "stopped" or (state == "diverged" and DIVERGENCE not in faults) or "non-finite" in faults
        )
        return broken_run(kind, divergence.first_step, [] if affects_all_splits else divergence.splits)
    if errors.training is None and (large_rises := _find_large_rises(errors)):
        return broken_run(
            "diverged" if faults else "suspected",
            _find_onset_step(run, faults, errors),
            list(val_rises | large_rises),
        )
    if train_rise and (val_rises or not _is_validated_since(errors, train_rise.first_step)):
        return broken_run("worse", train_rise.first_step, list(val_rises))
    if not faults:
        return None
    if not val_rises and _is_validated_since(errors, min(faults.values())):
        return broken_run("recovered", min(faults.values()), [])
    return (
        None
        if errors.training
        else broken_run("worse", _find_onset_step(run, faults, errors), list(val_rises))
    )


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


def _find_faults(run: Run, errors: RunErrors) -> dict[str, int]:
    """Return the first step of each finding of the stored diagnosis that a stable run does not have."""
    health = health_of(run)
    if health.state not in ("worse", "diverged", "stopped"):
        return {}
    diagnosed_step = run.last_step if health.first_step is None else health.first_step
    findings = [*(run.verdict.get("symptoms") or ()), *(run.verdict.get("causes") or ())]
    has_risen = all(
        curve.errors[-1] > RISE_FACTOR * curve.errors.min() for curve in errors.validation.values()
    )
    ignored_findings = BENIGN_FINDINGS if has_risen else (*BENIGN_FINDINGS, *POOR_SCORE_FINDINGS)
    faults: dict[str, int] = {}
    for finding in findings:
        if finding["name"] not in ignored_findings:
            faults.setdefault(finding["name"], finding.get("first_step", diagnosed_step))
    is_unexplained = not findings or (health.state != "worse" and not faults)
    return {health.state: diagnosed_step} if is_unexplained else faults


def _find_training_rise(errors: RunErrors, faults: Mapping[str, int]) -> Rise | None:
    """Return a large rise of the training error, or a slight one if a training fault was diagnosed."""
    if any(name not in VALIDATION_FINDINGS for name in faults):
        return errors.training_rise(1 + WORSE_FRAC)
    rise = errors.training_rise(LARGE_RISE_FACTOR)
    return rise if rise and rise.is_clear else None


def _is_validated_since(errors: RunErrors, step: int) -> bool:
    """Return whether a set was validated since a step, and has an earlier error to compare with."""
    return any(len(curve.steps) > 1 and curve.steps[-1] >= step for curve in errors.validation.values())


def _curves_after_start(errors: RunErrors) -> dict[str, Curve]:
    """Return the validations after the start. Fine-tuning may give up the initial accuracy on purpose."""
    curves = {split: curve.since(1) for split, curve in errors.validation.items()}
    return {split: curve for split, curve in curves.items() if len(curve.steps)}


def _find_large_rises(errors: RunErrors) -> dict[str, Rise]:
    """Return the rises that suggest a divergence even without a training error."""
    rises = {
        split: find_rise(curve, LARGE_RISE_FACTOR, RISE_FACTOR)
        for split, curve in _curves_after_start(errors).items()
    }
    return {split: rise for split, rise in rises.items() if rise and rise.is_clear}


def _find_onset_step(run: Run, faults: Mapping[str, int], errors: RunErrors) -> int:
    """Return the step of the first fault after which no error has improved, or else of a large rise."""
    curves = list(_curves_after_start(errors).values())
    risen_curves = [curve for curve in curves if find_rise(curve)] or curves
    fault_steps = [
        step for step in faults.values() if not any(_improves_after(curve, step) for curve in risen_curves)
    ]
    rise_steps = [rise.first_step for rise in _find_large_rises(errors).values()]
    return min([*fault_steps, *rise_steps] or faults.values() or [run.last_step])


def _improves_after(curve: Curve, step: int) -> bool:
    """Return whether an error still fell after a step. One validation may lag behind the training."""
    cutoff = int(np.searchsorted(curve.steps, step)) + 1
    return bool(curve.errors[cutoff:].min(initial=math.inf) < curve.errors[:cutoff].min())
