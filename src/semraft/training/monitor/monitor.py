"""The training monitor, which records step statistics and checks the run's health while it trains."""

from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import torch

from semraft.config import RunConfig
from semraft.losses.terms import TERMS
from semraft.results.diagnosis.record import RecordReader
from semraft.results.diagnosis.rollback import read_rollbacks
from semraft.results.diagnosis.verdict import Verdict, judge, write_verdict
from semraft.runs import directory
from semraft.sample import FlowBatch
from semraft.storage.atomic import append_line
from semraft.system.notices import warn
from semraft.system.quoting import shell_command
from semraft.training.monitor import gradient_stats
from semraft.training.monitor.gradient_stats import has_statistics
from semraft.training.monitor.step_stats import line_every, line_of, pulse_of
from semraft.training.monitor.term_floors import floors
from semraft.training.state import TrainingState
from semraft.training.step import StepResult

JUDGED_LINES = 10
"""Number of lines of pulse.jsonl between two verdicts."""


def is_judged(step: int, config: RunConfig) -> bool:
    """Return whether the monitor computes a verdict after this step."""
    follows_validation = step > 1 and (step - 1) % config.validate_every == 0
    if follows_validation and config.when_worse != "go-on":
        return True
    return step % (line_every(config) * JUDGED_LINES) == 0


@dataclass(kw_only=True, eq=False)
class Monitor:
    """Collects training statistics and computes verdicts.

    Every rank must call `observe`, because some statistics are reduced across ranks. Only the rank with a
    tracker writes files.
    """

    run: Path
    config: RunConfig
    state: TrainingState
    tracker: directory.Tracker | None = None
    """The writer of the run's metrics, or None on ranks that do not write."""
    verdict: Verdict | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        self._reader: RecordReader | None = None
        self._reported: set[tuple[str, str]] = set()
        self._before: dict[str, torch.Tensor] = {}

    @cached_property
    def _terms_of_frozen_features(self) -> set[str]:
        return gradient_stats.terms_of_frozen_features(self.config, self.state.model)

    def prepare(self, step: int) -> None:
        """Copy the weights before a step that records the size of its update."""
        if has_statistics(self.config, step, self.state.is_compiled):
            self._before = gradient_stats.shared_weights(self.state.model)

    def observe(self, result: StepResult, batch: FlowBatch) -> None:
        """Record a step whose row is on the CPU, and periodically update the verdict.

        A step that `has_statistics` must be observed before the next one runs.
        """
        has_failed = bool(result.row.has_failed)
        if not has_failed and has_statistics(self.config, result.step, self.state.is_compiled):
            self._record_health(result, batch)
        if self.tracker is None:
            return
        statistics = self.state.statistics
        statistics.append(pulse_of(result.row, result.step, self.config))
        if has_failed or result.step % line_every(self.config) == 0:
            line = line_of(statistics)
            statistics.clear()
            append_line(self.run / directory.PULSE, {"step": result.step, **line})
            if is_judged(result.step, self.config):
                self.tracker.draw(result.step, "pulse", line)
        if has_failed or is_judged(result.step, self.config):
            self.judge(stopped=has_failed)

    def judge(self, stopped: bool = False) -> None:
        """Write the current verdict to verdict.json, and print the findings that were not reported before."""
        if self.tracker is None:
            return
        self._reader = self._reader or RecordReader(self.run)
        verdict = self.verdict = judge(self._reader.read(), stopped)
        write_verdict(self.run, verdict, [rollback.text() for rollback in read_rollbacks(self.run)])
        for finding in (*verdict.causes, *verdict.symptoms):
            if (finding.name, finding.term) not in self._reported:
                self._reported.add((finding.name, finding.term))
                diagnosis = f"{finding.name} since step {finding.first_step}: {finding.evidence}"
                warn(f"{diagnosis} ({shell_command('semraft', 'diagnose', self.run)})")

    def end(self) -> None:
        """Write the final verdict. Call this after the last step and its validation."""
        if self.tracker is None:
            return
        self.judge()
        for rollback in read_rollbacks(self.run):
            warn(f"{self.run} {rollback.text()}")

    def _record_health(self, result: StepResult, batch: FlowBatch) -> None:
        """Compute the gradient statistics of a step and append them to health.jsonl."""
        state, config, row = self.state, self.config, result.row
        numbers = {name: value for name, value in row.pulse.items() if name == "correlation_abs_max"}
        numbers |= floors(result.prediction, batch, config.loss)
        if self.tracker is None:
            return
        if result.gradients:
            names = [name for name, value in state.model.named_parameters() if value.requires_grad]
            kept_frac = {
                chosen.name: float(row.logged.get(f"{TERMS[chosen.name].scalar}_kept_frac", 1))
                for chosen in config.loss.terms
            }
            numbers |= gradient_stats.gradient_statistics(result.gradients, kept_frac, names)
            for name in self._terms_of_frozen_features:
                numbers.pop(f"gradient_norm_{name}", None)  # It is 0 by design, which is not a dead term.
        numbers |= gradient_stats.update_sizes(self._before, state.model)
        values = {name: float(number.float()) for name, number in numbers.items() if not number.isnan()}
        values["loss_scale"] = state.scaler.get_scale()
        values["learning_rate"] = state.optimizer.param_groups[0]["lr"]
        self.tracker.log_health(result.step, values)
