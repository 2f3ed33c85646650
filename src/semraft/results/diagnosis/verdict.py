"""The verdict on a run, which is computed from its record and stored in verdict.json."""

import json
import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from operator import attrgetter
from pathlib import Path
from typing import Any, Literal

from semraft.results.diagnosis.causes import CAUSES
from semraft.results.diagnosis.head_symptoms import HEAD_SYMPTOMS
from semraft.results.diagnosis.record import Record, by_cycle, evidence_of
from semraft.results.diagnosis.symptoms import Finding, non_finite, spike
from semraft.results.diagnosis.term_symptoms import DEAD, DOMINANT, conflict, dead_term, pulling_term
from semraft.results.diagnosis.update_size import oversized_updates
from semraft.results.diagnosis.upsampling import COLLAPSE, RISING, SATURATED
from semraft.results.diagnosis.upsampling_checks import read_curve, saturated_upsampling
from semraft.results.diagnosis.validation_symptoms import divergence, validation_symptoms, worse_than_start
from semraft.runs.directory import ENVIRONMENT, VERDICT
from semraft.runs.evidence import DIVERGENCE
from semraft.runs.outcome import Evidence, Halt, Outcome, find_outcome
from semraft.runs.schema import TRAIN_SUFFIX, Environment
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json

State = Literal["healthy", "worse", "diverged", "stopped"]

BY_STEP = attrgetter("first_step")
SATURATING = ("oversized-updates", "learning-rate", "half-overflow", DOMINANT)
"""The findings that can saturate the mask of the upsampling although its softmax is exact."""
OVERFLOWS = ("half-overflow", "skipped-steps")
"""The invariants that oversized updates violate as a consequence."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Verdict:
    """The state of a run, its symptoms, and the invariants that it violates."""

    state: State
    first_step: int | None
    causes: tuple[Finding, ...]
    """The violated invariants, the earliest first."""
    symptoms: tuple[Finding, ...]
    outcome: Outcome = field(default_factory=lambda: Outcome(kind="sound"))
    lasting_rise: Finding | None = None
    """The failure that the last two validations of the present cycle show. `when_worse` acts on it."""

    def symptoms_named(self, *names: str) -> list[Finding]:
        """Return the symptoms that have one of these names."""
        return [symptom for symptom in self.symptoms if symptom.name in names]

    def to_json(self) -> dict[str, Any]:
        """Return the content of verdict.json."""
        return {
            "state": self.state,
            "first_step": self.first_step,
            "causes": list(map(_finding_to_json, self.causes)),
            "symptoms": list(map(_finding_to_json, self.symptoms)),
            "outcome": self.outcome.kind,
        }


def _finding_to_json(finding: Finding) -> dict[str, Any]:
    content = {"name": finding.name, "first_step": finding.first_step, "evidence": finding.evidence}
    return content | ({"term": finding.term} if finding.term else {})


def judge(record: Record, stopped: bool = False, halt: Halt | None = None) -> Verdict:
    """Run all detectors and invariants on a record, and return the verdict.

    Args:
        stopped: Whether a check is ending the training.
        halt: The end of the training that a stored verdict has recorded.
    """
    evidence = evidence_of(record)
    of_errors = find_outcome(evidence)
    symptoms = _find_symptoms(record, evidence, of_errors)
    causes, runaways = _find_violations(record, symptoms)
    # A divergence comes last, because it sums up the other symptoms.
    symptoms = [*sorted([*symptoms, *runaways], key=BY_STEP), *divergence(of_errors)]
    first_step = next((finding.first_step for finding in (*causes, *symptoms)), None)
    if not_finite := [symptom for symptom in symptoms if symptom.name == "non-finite"]:
        halt = Halt("diverged", not_finite[0].first_step)
    elif stopped:
        halt = Halt("stopped", first_step or record.last_step)
    outcome = find_outcome(replace(evidence, halt=halt)) if halt else of_errors
    state: State = "worse" if causes or symptoms else "healthy"
    if outcome.kind == "diverged" or outcome.kind == "stopped":
        state = outcome.kind
    return Verdict(
        state=state,
        first_step=first_step,
        causes=tuple(causes),
        symptoms=tuple(symptoms),
        outcome=outcome,
        lasting_rise=_find_lasting_rise(record),
    )


def _find_symptoms(record: Record, evidence: Evidence, outcome: Outcome) -> list[Finding]:
    of_scores = HEAD_SYMPTOMS if record.config.model.has_frozen_flow else (worse_than_start,)
    detectors = (non_finite, spike, conflict, dead_term, *of_scores)
    findings = [symptom for cycle in by_cycle(record) for detect in detectors for symptom in detect(cycle)]
    # These read the whole run, because an extension can beat zero flow after the first cycle.
    findings += [*oversized_updates(record), *validation_symptoms(evidence, outcome)]
    findings += [*saturated_upsampling(record), *pulling_term(record)]
    # A term that has flattened the flow has reached its minimum, where it has no gradient either.
    dominant = {finding.term for finding in findings if finding.name == DOMINANT}
    return [finding for finding in findings if finding.name != DEAD or finding.term not in dominant]


def _find_violations(record: Record, symptoms: Sequence[Finding]) -> tuple[list[Finding], list[Finding]]:
    """Return the violated invariants as causes, and as symptoms those that have caused nothing."""
    violations = [
        Finding(name, check.first_step, check.text, check.term)
        for name, cause in CAUSES.items()
        if (check := cause.check(record)) and check.first_step is not None
    ]
    steps = {finding.name: finding.first_step for finding in reversed([*violations, *symptoms])}
    rival_step = min(steps.get(name, math.inf) for name in SATURATING)
    explained = set(OVERFLOWS if "oversized-updates" in steps else ())
    if rival_step <= steps.get(COLLAPSE, 0):
        explained.add(COLLAPSE)
    causes = sorted((cause for cause in violations if cause.name not in explained), key=BY_STEP)
    curve = read_curve(record)
    if curve and curve.is_sharp and rival_step >= steps.get(SATURATED, math.inf):
        return causes, []
    # The rounded softmax has not sharpened the weights so far, or another fault may have done that.
    runaways = [replace(cause, name=RISING) for cause in causes if cause.name == COLLAPSE]
    return [cause for cause in causes if cause.name != COLLAPSE], runaways


def _find_lasting_rise(record: Record) -> Finding | None:
    """Judge only the present cycle, because a rollback must not undo the result of an earlier one."""
    step = max(record.last_step, record.first_step)
    cycle = [cycle for cycle in by_cycle(record) if cycle.begin < step][-1]
    outcome = find_outcome(evidence_of(cycle))
    course = outcome.first_rise
    if not (course and course.rise and course.rise.is_lasting):
        return None
    name = DIVERGENCE if outcome.kind == "diverged" else "validation-worsening"
    return Finding(name, course.rise.onset.first_step, outcome.reason, healthy_step=course.best_step)


def write_verdict(run: Path, verdict: Verdict, rollbacks: Sequence[str] = ()) -> None:
    """Write verdict.json atomically. The write is skipped if nothing changed, because disks can be slow."""
    more = {"rollbacks": list(rollbacks), "notes": validation_notes(run)}
    content = verdict.to_json() | {name: texts for name, texts in more.items() if texts}
    path, text = run / VERDICT, json.dumps(content, indent=2) + "\n"
    if not path.exists() or path.read_text(encoding="utf-8") != text:
        write_text(path, text)


def validation_notes(run: Path) -> tuple[str, ...]:
    """Return a warning for each validation set that overlaps with the training pairs."""
    file = run / ENVIRONMENT
    recorded = read_json(file, Environment) if file.is_file() else Environment()
    return tuple(
        f"{split}: {count} of {len(entry.get('ids', ()))} validation pairs are also training pairs, so "
        "their error does not measure generalization"
        for split, entry in recorded.get("data", {}).get("validation", {}).items()
        if (count := entry.get("trained_on", 0)) and not split.endswith(TRAIN_SUFFIX)
    )
