"""The complete diagnosis of a run directory, as shown by `semraft diagnose`."""

import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from semraft.config.loss_warmup import describe_untested_terms
from semraft.results.diagnosis.ranking import RankedCause, ranked_causes
from semraft.results.diagnosis.record import (
    Record,
    read_record,
    read_whole_lines,
    train_log_from_metrics,
    until_step,
)
from semraft.results.diagnosis.rollback import read_rollbacks
from semraft.results.diagnosis.run_diff import Comparison, compare_records
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.upsampling_checks import upsampling_notes
from semraft.results.diagnosis.verdict import Verdict, judge, validation_notes
from semraft.results.diagnosis.zero_flow import zero_flow_curves
from semraft.runs.directory import HEALTH, METRICS, PULSE, VERDICT
from semraft.runs.evidence import find_halt
from semraft.runs.outcome import explain
from semraft.runs.schema import MetricsLine, VerdictFile
from semraft.storage.atomic import json_ready
from semraft.storage.pickles import accepts_old_pickles
from semraft.storage.records import read_json


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class Diagnosis:
    """The verdict on a run, with its ranked causes and notes."""

    run: Path
    record: Record
    """The run's record. If pulse.jsonl is missing, the training errors of metrics.jsonl replace it."""
    verdict: Verdict
    causes: tuple[RankedCause, ...]
    against: Comparison | None
    other: Record | None
    notes: tuple[str, ...]
    """Remarks that qualify the verdict, such as rollbacks, overlapping datasets and missing files."""

    @property
    def first_symptom(self) -> Finding | None:
        """The earliest symptom, if there is one."""
        return next(iter(self.verdict.symptoms), None)

    @property
    def likely(self) -> tuple[RankedCause, ...]:
        """The causes that have supporting evidence."""
        return tuple(cause for cause in self.causes if cause.evidence_for)

    @property
    def ruled_out(self) -> tuple[RankedCause, ...]:
        """The causes that have only contradicting evidence."""
        return tuple(cause for cause in self.causes if cause.evidence_against and not cause.evidence_for)

    @property
    def not_judged(self) -> tuple[RankedCause, ...]:
        """The causes for which the run's files contain too little evidence."""
        return tuple(cause for cause in self.causes if not (cause.evidence_for or cause.evidence_against))

    def to_json(self) -> dict[str, Any]:
        """Return the diagnosis as a JSON-serializable dictionary."""
        first = self.first_symptom
        fields = {
            "run": str(self.run),
            "step": self.record.last_step,
            "steps": self.record.config.optim.steps,
            **self.verdict.to_json(),
            "outcome_reason": explain(self.verdict.outcome),
            "first_symptom": first and dataclasses.asdict(first),
            "ranked_causes": [dataclasses.asdict(cause) for cause in self.causes],
            "against": self.against and dataclasses.asdict(self.against),
            "zero_flow": [
                {"set": name, "metric": metric, "error": float(errors[-1]), "zero_flow": float(floors[-1])}
                for name, metric, _, errors, floors in zero_flow_curves(self.record)
            ],
            "notes": self.notes,
        }
        return {name: json_ready(value) for name, value in fields.items()}


def diagnose(run: Path, against: Path | None = None, step: int | None = None) -> Diagnosis:
    """Diagnose a run from its files, optionally `against` a healthy run, or as it was after a `step`."""
    record, lacks = _read(run)
    halt = None
    if step is not None:
        record = until_step(record, step)
    elif (run / VERDICT).is_file():  # Only this file records that the training was stopped.
        halt = find_halt(read_json(run / VERDICT, VerdictFile), {})
    other = _read(against)[0] if against else None
    compared = compare_records(record, other, against.resolve().name) if other and against else None
    verdict = judge(record, halt=halt)
    rollbacks = [rollback.text() for rollback in read_rollbacks(run)]
    return Diagnosis(
        run=run,
        record=record,
        verdict=verdict,
        causes=ranked_causes(record, verdict, run, compared),
        against=compared,
        other=other,
        notes=(
            *rollbacks,
            *describe_untested_terms(record.config.loss.terms, record.last_step),
            *validation_notes(run),
            *lacks,
            *_learning_notes(record, verdict),
            *upsampling_notes(record),
        ),
    )


def _learning_notes(record: Record, verdict: Verdict) -> Iterator[str]:
    """Yield the caveats that apply to a verdict without symptoms."""
    if verdict.state != "healthy":
        return
    if record.lacks_ground_truth and not record.config.model.has_frozen_flow:
        yield "the training batches have no ground-truth flow, so only the loss terms train the network"


def _read(run: Path) -> tuple[Record, list[str]]:
    """Read a run's logs, and list the missing ones. Fall back to metrics.jsonl if pulse.jsonl is missing."""
    record = read_record(run)
    lacks = []
    if not len(record.pulse.steps):
        lines = [line for line in read_whole_lines(run / METRICS, MetricsLine) if line["split"] == "train"]
        record = dataclasses.replace(record, pulse=train_log_from_metrics(lines))
        lacks.append(
            f"no {PULSE}: the diagnosis uses the {len(lines)} training lines of {METRICS}, and cannot check "
            "the batches, the learning rate or the optimizer"
        )
    if record.config.model.has_frozen_flow:
        lacks.append("the flow is frozen, so only the heads, the data and the optimizer are checked")
    elif not len(record.health.steps):
        lacks.append(
            f"no {HEALTH}: the gradients of the loss terms and the size of the updates cannot be checked"
        )
    if not record.validation:
        lacks.append("the run has not been validated")
    return record, lacks
