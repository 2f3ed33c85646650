"""Decide whether a run broke during its training, and since which step.

The diagnosis decides first. Its state `worse` also covers findings that do no harm and rises that have
passed, so the validations must confirm it. Any other run is judged only by its own variant's errors.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from statistics import median
from typing import NamedTuple

from semraft.results.analysis.inputs import have_same_validation
from semraft.results.analysis.records import BreakKind, BrokenRun
from semraft.results.analysis.runs import Run, health_of
from semraft.results.diagnosis.upsampling import INITIAL_WEIGHTS
from semraft.results.diagnosis.validation_symptoms import MIN_RISE_PX
from semraft.runs.scores import EPE, PHOTOMETRIC

HARM_TIMES = 1.1
"""An error confirms a diagnosis if it is this many times as high as a healthy one."""
FAR_TIMES = 1.5
"""An error shows a divergence if it is this many times as high as a healthy one, and MIN_RISE_PX higher."""

NO_BREAKS = (
    "dead-term",
    "term-biased",
    "gradient-conflict",
    "inactive-context",
    "refinements-undone",
    INITIAL_WEIGHTS,
)
"""The findings that a stable run can have too. V1, for example, is biased from its first step on."""
POOR_RESULTS = ("worse-than-start", "no-better-than-zero-flow")
"""The findings that count only after a rise on every set, because a run may not suit one of them."""


class _Curve(NamedTuple):
    """A run's errors on one validation set by step, with the errors that they are judged by."""

    errors: dict[int, float]
    best_seed: dict[int, float]
    """The lowest error among the other seeds of the run's variant, by step. It is infinite if unknown."""
    healthy: float
    """The median error of the runs without findings, at this run's last validation, or infinity."""

    @property
    def last(self) -> float:
        return self.errors[max(self.errors)]

    def best_before(self, step: int) -> float:
        return min((error for at, error in self.errors.items() if at < step), default=math.inf)

    def is_far(self, step: int) -> bool:
        """Return whether an error is far above the run's earlier errors, or above another seed's error."""
        level = min(self.best_before(step), self.best_seed[step])
        return self.errors[step] >= max(FAR_TIMES * level, level + MIN_RISE_PX)

    def ends_far(self) -> bool:
        return self.is_far(max(self.errors))

    def ends_well(self) -> bool:
        """Return whether there are earlier or healthy errors, and the last error is about as low."""
        level = min(self.best_before(max(self.errors)), self.healthy)
        return math.isfinite(level) and self.last <= HARM_TIMES * level and not self.ends_far()

    def high_since(self) -> int:
        """Return the first of the high errors with which the curve ends, or else its last step."""
        since = max(self.errors)
        for step, error in reversed(self.errors.items()):
            if not self.is_far(step) and error <= HARM_TIMES * self.best_before(step):
                break
            since = step
        return since

    def improves_after(self, step: int) -> bool:
        """Return whether the error still fell after a step. One validation may lag behind the training."""
        later = [error for at, error in self.errors.items() if at >= step]
        return min(later[1:], default=math.inf) < min([self.best_before(step), *later[:1]])


def find_broken_runs(groups: Mapping[str, Sequence[Run]]) -> Iterator[tuple[Run, BrokenRun]]:
    """Yield each run that broke or has recovered, given the finished and unfinished runs by variant."""
    healthy = {name: [run for run in group if not _is_flagged(run)] for name, group in groups.items()}
    for name, group in groups.items():
        peers = healthy[name] or [run for runs in healthy.values() for run in runs]
        for run in group:
            curves = {split: _curve(run, split, group, peers) for split in run.splits if _errors(run, split)}
            if kind := _classify(run, curves):
                harmed = {split: curve for split, curve in curves.items() if not curve.ends_well()} or curves
                entry = BrokenRun(
                    variant=name,
                    seed=run.seed,
                    kind=kind,
                    first_step=_first_step(run, list(harmed.values())),
                    splits=list(harmed) if len(harmed) < len(curves) else [],
                )
                yield run, entry


def _is_flagged(run: Run) -> bool:
    """Return whether the diagnosis has found something that a stable run does not show."""
    state = health_of(run).state
    if state != "worse":
        return state in ("diverged", "stopped")
    findings = [*(run.verdict.get("symptoms") or ()), *(run.verdict.get("causes") or ())]
    return not findings or any(_is_break(found["name"], run) for found in findings)


def _is_break(finding: str, run: Run) -> bool:
    if finding in POOR_RESULTS:
        return all(_has_risen(run, split) for split in run.splits)
    return finding not in NO_BREAKS


def _has_risen(run: Run, split: str) -> bool:
    initial = _error(run.logged[split].get(0, {})) or math.inf
    errors = [initial, *_errors(run, split).values()]
    return errors[-1] > HARM_TIMES * min(errors)


def _classify(run: Run, curves: Mapping[str, _Curve]) -> BreakKind | None:
    state = health_of(run).state
    if state == "diverged" or any(math.isinf(curve.last) for curve in curves.values()):
        return "diverged"
    if state == "stopped":
        return "stopped"
    if any(curve.ends_far() for curve in curves.values()):
        return "diverged" if _is_flagged(run) else "suspected"
    if not _is_flagged(run):
        return None
    is_validated_since = any(max(curve.errors) >= _first_step(run, []) for curve in curves.values())
    has_recovered = is_validated_since and all(curve.ends_well() for curve in curves.values())
    return "recovered" if has_recovered else "worse"


def _first_step(run: Run, curves: Sequence[_Curve]) -> int:
    """Return the step of the first symptom that has lasted, or else of the first high error."""
    if not _is_flagged(run):
        return min(curve.high_since() for curve in curves)
    symptoms = [found for found in run.verdict.get("symptoms") or () if _is_break(found["name"], run)]
    steps = [found["first_step"] for found in symptoms if "first_step" in found]
    if not steps and (diagnosed := health_of(run).first_step) is not None:
        steps = [diagnosed]
    lasting = [step for step in steps if not any(curve.improves_after(step) for curve in curves)]
    rises = [curve.high_since() for curve in curves if curve.ends_far()]
    if rises and any(curve.is_far(min(curve.errors)) for curve in curves):
        lasting = steps  # An error that was high from the start can fall without a recovery.
    return int(min([*lasting, *rises] or steps or [run.last_step]))


def _curve(run: Run, split: str, seeds: Sequence[Run], healthy: Sequence[Run]) -> _Curve:
    def errors_of(others: Sequence[Run]) -> list[dict[int, float]]:
        scored = [other for other in others if other is not run and split in other.splits]
        return [_errors(other, split) for other in scored if have_same_validation([run, other], split)]

    errors = _errors(run, split)
    of_seeds = errors_of(seeds)
    last_step = max(errors)
    return _Curve(
        errors=errors,
        best_seed={at: min([own[at] for own in of_seeds if at in own], default=math.inf) for at in errors},
        healthy=median([own[last_step] for own in errors_of(healthy) if last_step in own] or [math.inf]),
    )


def _errors(run: Run, split: str) -> dict[int, float]:
    """Return the errors after the start and up to the run's result. A frozen flow has none that matter."""
    if run.is_flow_frozen:
        return {}
    errors = {step: _error(row) for step, row in run.logged[split].items() if 0 < step <= run.final(split)[0]}
    return {step: error for step, error in errors.items() if error is not None}


def _error(scores: Mapping[str, float]) -> float | None:
    """Return a validation's error, which is infinite if the flow is not finite, and None without pixels."""
    error = scores.get(PHOTOMETRIC, scores.get(EPE))
    if error is not None and math.isfinite(error):
        return float(error)
    return math.inf if scores.get("non_finite") or (error is not None and scores.get("valid")) else None
