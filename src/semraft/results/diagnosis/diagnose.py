"""The complete diagnosis of a run directory, as shown by `semraft diagnose`."""

import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from semraft.config import OptimConfig
from semraft.config.loss_warmup import describe_untested_terms
from semraft.plugins.records import plugin_options_of
from semraft.results.diagnosis.causes import CAUSES
from semraft.results.diagnosis.experiments import Experiments, read_experiments
from semraft.results.diagnosis.record import Record, evidence_of, read_record, until_step
from semraft.results.diagnosis.rollback import apply_rollbacks, read_rollbacks
from semraft.results.diagnosis.run_diff import Comparison, compare_records
from semraft.results.diagnosis.stretch import find_stretch
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.term_symptoms import find_loss_shares
from semraft.results.diagnosis.upsampling_checks import upsampling_notes
from semraft.results.diagnosis.verdict import Verdict, judge, validation_notes
from semraft.runs.cut_files import LOGS, describe_cut_files, find_cut_files, require_readable
from semraft.runs.directory import HEALTH, METRICS, PULSE, VERDICT
from semraft.runs.evidence import DIVERGENCE, find_halt
from semraft.runs.outcome import explain
from semraft.runs.schema import VerdictFile
from semraft.storage.atomic import json_ready
from semraft.storage.checksums import is_whole
from semraft.storage.records import read_json
from semraft.system.quoting import shell_command


@dataclass(frozen=True, kw_only=True, slots=True)
class Diagnosis:
    """The verdict on a run, with the results of its experiments and its notes."""

    run: Path
    record: Record
    optim: OptimConfig
    """The schedule that the run has after its rollbacks."""
    verdict: Verdict
    experiments: Experiments | None
    """None if the run has no failure to repeat."""
    against: Comparison | None
    other: Record | None
    notes: tuple[str, ...]
    """Remarks that qualify the verdict, such as rollbacks, overlapping datasets and missing files."""
    cut_logs: tuple[str, ...]
    """The names of the run's logs that are truncated, so that the verdict covers only their beginning."""

    @property
    def outcome(self) -> str:
        """The kind of the outcome. A run that has not failed so far is `unfinished` until it ends."""
        kind = self.verdict.outcome.kind
        has_end = self.record.is_finished and METRICS not in self.cut_logs
        return "unfinished" if kind == "sound" and not has_end else kind

    @property
    def cause(self) -> dict[str, str] | None:
        """The `name` and the `evidence` of the first measured cause, if there is one."""
        if self.experiments and (cause := self.experiments.cause):
            return {"name": cause, "evidence": self.experiments.conclusion}
        return next(
            ({"name": cause.title, "evidence": cause.evidence} for cause in self.verdict.causes), None
        )

    @property
    def symptoms(self) -> list[Finding]:
        """The symptoms to show. A divergence only repeats the outcome."""
        return [symptom for symptom in self.verdict.symptoms if symptom.name != DIVERGENCE]

    @property
    def findings(self) -> list[str]:
        """The symptoms, the shares of the loss and an open result of the experiments, for a report."""
        shares = find_loss_shares(self.record) if self.verdict.symptoms or self.command else []
        texts = [str(finding) for finding in (*self.symptoms, *shares)]
        if self.experiments and self.experiments.conclusion and not self.experiments.cause:
            texts.append(self.experiments.conclusion)
        return texts

    @property
    def command(self) -> str:
        """The command that runs the remaining experiments, or "" if there are none."""
        return experiments_command(self.run) if self.experiments and self.experiments.pending else ""

    @property
    def checks(self) -> dict[str, str | None]:
        """The measured values of each invariant that is not a cause, or None if it could not be checked."""
        causes = {cause.name for cause in self.verdict.causes}
        checks = {name: cause.check(self.record) for name, cause in CAUSES.items() if name not in causes}
        return {
            name: check.text if check and check.is_conclusive and not check.is_skipped else None
            for name, check in checks.items()
        }

    def to_json(self) -> dict[str, Any]:
        """Return the diagnosis as a JSON-serializable dictionary."""
        experiments = self.experiments
        fields = {
            "run": str(self.run),
            "step": self.record.last_step,
            "steps": self.record.config.optim.steps,
            **self.verdict.to_json(),
            "outcome": self.outcome,
            "outcome_reason": explain(self.verdict.outcome),
            "healthy_step": self.verdict.outcome.healthy_step,
            "first_symptom": next(map(dataclasses.asdict, self.verdict.symptoms), None),
            "cause": self.cause,
            "loss_shares": [share._asdict() for share in find_loss_shares(self.record)],
            "checks": self.checks,
            "experiments": [result.to_json() for result in experiments.results] if experiments else [],
            "repeated_steps": experiments and [experiments.stretch.start + 1, experiments.stretch.end],
            "conclusion": experiments.conclusion if experiments else "",
            "command": self.command,
            "against": self.against and dataclasses.asdict(self.against),
            "zero_flow": [
                {"set": name, "error": curve.errors[-1], "zero_flow": curve.zero_flow}
                for name, curve in evidence_of(self.record).curves.items()
            ],
            "notes": self.notes,
        }
        return {name: json_ready(value) for name, value in fields.items()}


def experiments_command(run: Path) -> str:
    """Return the command that finds the cause of a run's failure."""
    return shell_command("semraft", "diagnose", run, "--experiments", *plugin_options_of(run))


def diagnose(run: Path, against: Path | None = None, step: int | None = None) -> Diagnosis:
    """Diagnose a run from its files, optionally `against` a healthy run, or as it was after a `step`."""
    runs = [run, *([against] if against else [])]
    for each in runs:
        require_readable(each)
    record = read_record(run)
    halt = None
    if step is not None:
        record = until_step(record, step)
    elif is_whole(run / VERDICT):  # Only this file records that the training was stopped.
        halt = find_halt(read_json(run / VERDICT, VerdictFile), {})
    other = read_record(against) if against else None
    compared = compare_records(record, other, against.resolve().name) if other and against else None
    verdict = judge(record, halt=halt)
    stretch = find_stretch(run, record, verdict) if step is None else None
    rollbacks = read_rollbacks(run)
    cut_files = [file for each in runs for file in find_cut_files(each)]
    cut_logs = tuple(log for log in LOGS if f"{run.resolve().name}/{log}" in cut_files)
    return Diagnosis(
        run=run,
        record=record,
        optim=apply_rollbacks(record.config, rollbacks).optim,
        verdict=verdict,
        experiments=read_experiments(run, record, stretch) if stretch else None,
        against=compared,
        other=other,
        notes=(
            *([describe_cut_files(cut_files)] if cut_files else []),
            *(rollback.text() for rollback in rollbacks),
            *describe_untested_terms(record.config.loss.terms, record.last_step),
            *validation_notes(run),
            *_describe_limits(record, cut_logs),
            *upsampling_notes(record),
        ),
        cut_logs=cut_logs,
    )


def _describe_limits(record: Record, cut_logs: tuple[str, ...]) -> Iterator[str]:
    """Yield what the run's records cannot show."""
    if not len(record.pulse.steps) and PULSE not in cut_logs:
        yield f"no {PULSE}: the batches, the learning rate and the optimizer cannot be checked"
    if record.config.model.has_frozen_flow:
        yield "the flow is frozen, so only the heads, the data and the optimizer are checked"
    elif not len(record.health.steps) and HEALTH not in cut_logs:
        yield f"no {HEALTH}: the gradients of the loss terms and the size of the updates cannot be checked"
    if record.lacks_ground_truth and not record.config.model.has_frozen_flow:
        yield "the training batches have no ground-truth flow, so only loss terms can train the network"
    if not record.validation and METRICS not in cut_logs:
        yield "the run has not been validated"
