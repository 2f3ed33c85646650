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
from semraft.results.diagnosis.invariants import heavy_term
from semraft.results.diagnosis.outcome_symptoms import divergence, validation_symptoms
from semraft.results.diagnosis.record import Record, by_cycle, evidence_of
from semraft.results.diagnosis.symptoms import SYMPTOMS, Finding
from semraft.results.diagnosis.upsampling import COLLAPSE, SATURATED
from semraft.results.diagnosis.upsampling_checks import is_harmless_runaway, saturated_upsampling
from semraft.results.diagnosis.validation_symptoms import VALIDATION_SYMPTOMS
from semraft.results.diagnosis.zero_flow import oversized_updates
from semraft.runs.directory import ENVIRONMENT, VERDICT
from semraft.runs.evidence import DIVERGENCE
from semraft.runs.outcome import Halt, Outcome, find_outcome
from semraft.runs.schema import TRAIN_SUFFIX, Environment
from semraft.storage.atomic import write_text
from semraft.storage.pickles import accepts_old_pickles
from semraft.storage.records import read_json

State = Literal["healthy", "worse", "diverged", "stopped"]

SATURATING = ("oversized-updates", "learning-rate", "half-overflow", "term-too-heavy")
"""The causes that can saturate the mask of the upsampling although its softmax is exact."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class Verdict:
    """The state of a run, its symptoms, and the invariants that it violates."""

    state: State
    first_step: int | None
    causes: tuple[Finding, ...]
    """The violated invariants, the most likely cause first. If there are none, the symptoms."""
    symptoms: tuple[Finding, ...]
    outcome: Outcome = field(default_factory=lambda: Outcome(kind="sound"))
    lasting_rise: Finding | None = None
    """The failure that the last two validations of the present cycle show. `when_worse` acts on it."""

    def symptoms_named(self, *names: str) -> list[Finding]:
        """Return the symptoms that have one of these names."""
        return [symptom for symptom in self.symptoms if symptom.name in names]

    @property
    def collapse(self) -> Finding | None:
        """The rounded softmax, if the upsampling is saturated and no other cause of that ranks higher."""
        leading = next((cause for cause in self.causes if cause.name in (COLLAPSE, *SATURATING)), None)
        return leading if leading and leading.name == COLLAPSE and self.symptoms_named(SATURATED) else None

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
    by_step = attrgetter("first_step")
    detectors = (*SYMPTOMS, *(HEAD_SYMPTOMS if record.config.model.has_frozen_flow else VALIDATION_SYMPTOMS))
    findings = [symptom for cycle in by_cycle(record) for detect in detectors for symptom in detect(cycle)]
    evidence = evidence_of(record)
    of_errors = find_outcome(evidence)
    # These read the whole run, because an extension can beat zero flow after the first cycle.
    findings += [*oversized_updates(record), *validation_symptoms(evidence, of_errors)]
    findings += saturated_upsampling(record)
    # A divergence comes last, because it sums up the other symptoms and does not point to a cause.
    symptoms = (*sorted(findings, key=by_step), *divergence(of_errors))
    broken = (
        Finding(name, check.first_step, check.text)
        for name, cause in CAUSES.items()
        if cause.check and (check := cause.check(record)) and check.first_step is not None
    )
    # Terms come last, because a wrong learning rate also shrinks the flow, which makes a term look biased.
    causes = (*sorted(broken, key=by_step), *sorted(heavy_term(record), key=by_step)) or symptoms
    # Oversized updates come first, because they also violate invariants from some later step on.
    oversized = [symptom for symptom in symptoms if symptom.name == "oversized-updates"]
    causes = _place_collapse(record, tuple(dict.fromkeys([*oversized, *causes])), symptoms)
    first_step = causes[0].first_step if causes else None
    if not_finite := [symptom for symptom in symptoms if symptom.name == "non-finite"]:
        halt = Halt("diverged", not_finite[0].first_step)
    elif stopped:
        halt = Halt("stopped", first_step or record.last_step)
    outcome = find_outcome(replace(evidence, halt=halt)) if halt else of_errors
    state: State = "worse" if causes else "healthy"
    if outcome.kind == "diverged" or outcome.kind == "stopped":
        state = outcome.kind
    return Verdict(
        state=state,
        first_step=first_step,
        causes=causes,
        symptoms=symptoms,
        outcome=outcome,
        lasting_rise=_find_lasting_rise(record),
    )


def _find_lasting_rise(record: Record) -> Finding | None:
    """Judge only the present cycle, because a rollback must not undo the result of an earlier one."""
    validated = [int(part.steps[-1]) for part in record.validation.values() if len(part.steps)]
    last_step = max([record.last_step, *validated])
    cycle = [cycle for cycle in by_cycle(record) if cycle.begin < max(last_step, 1)][-1]
    outcome = find_outcome(evidence_of(cycle))
    if outcome.rise is None or not outcome.rise.is_lasting:
        return None
    name = DIVERGENCE if outcome.kind == "diverged" else "validation-worsening"
    return Finding(name, outcome.rise.first_step, outcome.reason, healthy_step=outcome.rise.best_step)


def _place_collapse(
    record: Record, causes: tuple[Finding, ...], symptoms: tuple[Finding, ...]
) -> tuple[Finding, ...]:
    """Rank the rounded softmax among the other causes, by what it can explain."""
    collapse = next((cause for cause in causes if cause.name == COLLAPSE), None)
    if collapse is None:
        return causes
    others = tuple(cause for cause in causes if cause is not collapse)
    rival_step = min((cause.first_step for cause in others if cause.name in SATURATING), default=math.inf)
    if rival_step <= collapse.first_step:
        return others
    saturated_step = next((symptom.first_step for symptom in symptoms if symptom.name == SATURATED), math.inf)
    if rival_step < saturated_step or is_harmless_runaway(record, COLLAPSE):
        return (*(others or symptoms), collapse)
    if saturated_step == math.inf:
        return causes
    # V1 is biased by design, and a smaller weight is not the remedy.
    return tuple(cause for cause in causes if cause.name != "term-biased")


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
