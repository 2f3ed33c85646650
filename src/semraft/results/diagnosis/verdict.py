"""The verdict on a run, which is computed from its record and stored in verdict.json."""

import json
import math
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from operator import attrgetter
from pathlib import Path
from typing import Any, Literal

from semraft.results.diagnosis.causes import CAUSES
from semraft.results.diagnosis.divergence import DIVERGENCE, divergence
from semraft.results.diagnosis.head_symptoms import HEAD_SYMPTOMS
from semraft.results.diagnosis.invariants import heavy_term
from semraft.results.diagnosis.record import Record, by_cycle
from semraft.results.diagnosis.symptoms import SYMPTOMS, Finding
from semraft.results.diagnosis.upsampling import COLLAPSE, SATURATED
from semraft.results.diagnosis.upsampling_checks import is_harmless_runaway, saturated_upsampling
from semraft.results.diagnosis.validation_symptoms import VALIDATION_SYMPTOMS
from semraft.results.diagnosis.zero_flow import no_better_than_zero, oversized_updates
from semraft.runs.directory import ENVIRONMENT, VERDICT, write_text
from semraft.runs.schema import Environment
from semraft.storage.pickles import accepts_old_pickles
from semraft.storage.records import read_json

State = Literal["healthy", "worse", "diverged", "stopped"]

DIVERGING = ("non-finite", DIVERGENCE)
"""The symptoms that date a divergence. Its likely cause, such as a biased term, can be much older."""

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
        content = asdict(self)
        for finding in (*content["causes"], *content["symptoms"]):
            del finding["healthy_step"], finding["is_lasting_rise"]  # Only `when_worse` reads these.
            if not finding["term"]:
                del finding["term"]
        return content


def judge(record: Record, stopped: bool = False) -> Verdict:
    """Run all detectors and invariants on a record, and return the verdict."""
    by_step = attrgetter("first_step")
    detectors = (*SYMPTOMS, *(HEAD_SYMPTOMS if record.config.model.has_frozen_flow else VALIDATION_SYMPTOMS))
    findings = [symptom for cycle in by_cycle(record) for detect in detectors for symptom in detect(cycle)]
    begin = record.config.optim.cycle_at(max(record.last_step - 1, 0)).begin
    # A rise that lasted to the end of a cycle says nothing about the extension that follows it.
    findings = [
        finding if finding.first_step > begin else replace(finding, is_lasting_rise=False)
        for finding in findings
    ]
    # These read the whole run, because an extension can beat zero flow after the first cycle.
    findings += [*oversized_updates(record), *no_better_than_zero(record), *saturated_upsampling(record)]
    # A divergence comes last, because it sums up the other symptoms and does not point to a cause.
    symptoms = (*sorted(findings, key=by_step), *divergence(record))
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
    state: State = "worse" if causes else "healthy"
    if any(symptom.name == "non-finite" for symptom in symptoms):
        state = "diverged"
    elif stopped:
        state = "stopped"
    elif any(symptom.name == DIVERGENCE for symptom in symptoms):
        state = "diverged"
    first_step = causes[0].first_step if causes else None
    return Verdict(state=state, first_step=first_step, causes=causes, symptoms=symptoms)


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
        if (count := entry.get("trained_on", 0))
    )
