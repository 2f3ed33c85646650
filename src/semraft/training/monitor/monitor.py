"""The training monitor, which records step statistics and checks the run's health while it trains."""

from collections import deque
from collections.abc import Callable
from dataclasses import InitVar, dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path

import torch

from semraft.config import RunConfig
from semraft.distributed import StopReason
from semraft.models.network import FlowNetwork
from semraft.results.diagnosis.record import RecordReader
from semraft.results.diagnosis.rollback import read_rollbacks
from semraft.results.diagnosis.verdict import Verdict, judge, write_verdict
from semraft.runs import directory
from semraft.sample import FlowBatch
from semraft.storage.atomic import append_line
from semraft.system.notices import warn
from semraft.system.quoting import shell_command
from semraft.training.monitor import gradient_stats
from semraft.training.monitor.backlog import Backlog, postponed
from semraft.training.monitor.gradient_stats import ActivationRanges, has_statistics
from semraft.training.monitor.mask_samples import MaskSamples
from semraft.training.monitor.step_stats import (
    StepStatistics,
    UpdateReader,
    batch_statistics,
    flow_statistics,
    line_every,
    line_of,
    loss_statistics,
)
from semraft.training.monitor.term_floors import floors
from semraft.training.read_fields import has_custom_terms
from semraft.training.step_result import StepResult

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
    tracker writes files. `observe` reads what the next step changes, and leaves the rest to the backlog, so
    `statistics`, `verdict` and the files are complete only after `wait`.
    """

    run: Path
    config: RunConfig
    model: FlowNetwork
    optimizer: torch.optim.Optimizer
    scaler: torch.amp.GradScaler
    statistics: list[StepStatistics]
    """The statistics of the steps since the last line of pulse.jsonl. Checkpoints include this list."""
    step: InitVar[int] = 0
    """The number of completed steps."""
    tracker: directory.Tracker | None = None
    """The writer of the run's metrics, or None on ranks that do not write."""
    verdict: Verdict | None = field(default=None, init=False)
    backlog: Backlog = field(default_factory=Backlog)
    copies_gradients: bool = False
    """Whether the next step may overwrite the parameters' gradients instead of replacing them."""

    def __post_init__(self, step: int) -> None:
        self.ranges = ActivationRanges(self.model)
        self._masks = MaskSamples(self.model)
        self._reader: RecordReader | None = None
        self._reported: set[tuple[str, str]] = set()
        self._unreported: deque[Verdict] = deque()
        self._first_step = step + 1
        self._prepare(step + 1)

    def observe(self, result: StepResult, batch: FlowBatch) -> None:
        """Record the statistics of the step that has just finished, and periodically update the verdict."""
        is_done = result.ending is not StopReason.NOT_FINITE
        maxima = self.ranges.take()
        self._record_step(result, batch, maxima | self._masks.take())
        if is_done and has_statistics(self.config, result.step):
            self._record_gradients(result, batch, maxima)
        if not is_done or result.step % line_every(self.config) == 0:
            self._write_line(result.step)
        if not is_done or is_judged(result.step, self.config):
            self.backlog.add(result.step, partial(self._write_verdict, stopped=not is_done))
        # The first step compiles the kernels of the statistics, during which batches would pile up.
        if not is_done or result.step == self._first_step:
            self.backlog.wait()
        self._report_findings()
        self._prepare(result.step + 1)

    def wait(self) -> None:
        """Wait until the records of all observed steps are written, or raise the error that prevents it."""
        self.backlog.wait()
        self._report_findings()

    def judge(self, stopped: bool = False) -> None:
        """Write the current verdict to verdict.json, and print the findings that were not reported before."""
        self.backlog.wait()
        self._write_verdict(stopped)
        self._report_findings()

    def _write_verdict(self, stopped: bool) -> None:
        if self.tracker is None:
            return
        self._reader = self._reader or RecordReader(self.run)
        verdict = self.verdict = judge(self._reader.read(), stopped)
        write_verdict(self.run, verdict, [rollback.text() for rollback in read_rollbacks(self.run)])
        self._unreported.append(verdict)

    def _report_findings(self) -> None:
        """Warn of the new verdicts' findings. In the training thread, a warning can point at the caller."""
        while self._unreported:
            self._warn_of(self._unreported.popleft())

    def _warn_of(self, verdict: Verdict) -> None:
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

    def close(self) -> None:
        """Remove the monitor's hooks from the model, and end its thread."""
        self.ranges.close()
        self._masks.close()
        self.backlog.close()

    def _prepare(self, step: int) -> None:
        """Copy the weights if the next step records gradient statistics."""
        coming = has_statistics(self.config, step)
        self._before = gradient_stats.shared_weights(self.model) if coming else {}

    @cached_property
    def _updates(self) -> UpdateReader:
        """The reader of updates. It is built late, because distributed training first replaces batch norm."""
        return UpdateReader(self.model, self.optimizer)

    def _record_step(self, result: StepResult, batch: FlowBatch, statistics: StepStatistics) -> None:
        """Add the statistics of a step to those of the next line of pulse.jsonl."""
        config = self.config
        if config.model.has_frozen_flow:
            of_flow = postponed(partial(loss_statistics, result))
        else:
            flows = result.prediction.flows
            ends = replace(result.prediction, flows=[flows[0], flows[-1]])  # The other flows can be freed.
            of_flow = postponed(partial(flow_statistics, replace(result, prediction=ends), batch, config))
        if self.tracker is None:
            return
        of_update: Callable[[], StepStatistics] = dict
        if result.ending is not StopReason.NOT_FINITE:
            of_update = self._updates.read(result.gradients.norm, config, result.step, self.copies_gradients)
        values: StepStatistics = {}
        self.statistics.append(values)

        def fill() -> None:
            values.update(statistics | batch_statistics(batch, config) | of_flow() | of_update())

        self.backlog.add(result.step, fill)

    def _record_gradients(self, result: StepResult, batch: FlowBatch, statistics: StepStatistics) -> None:
        """Compute the gradient statistics of a step and append them to health.jsonl."""
        # A user's term may have state, or draw from the generators that the next step seeds.
        may_wait = not has_custom_terms(self.config)
        compute_floors = postponed(partial(floors, result.prediction, batch, self.config.loss), may_wait)
        if (tracker := self.tracker) is None:
            return
        parameters = dict(self.model.named_parameters())
        names = [name for name, value in parameters.items() if value.requires_grad]
        before = self._before
        after = {name: parameters[name].detach().clone() for name in before}
        loss_scale = self.scaler.scale(torch.ones((), device=batch.image1.device))
        of_run = {"learning_rate": self.optimizer.param_groups[0]["lr"]}

        def write() -> None:
            numbers = statistics | compute_floors()
            if result.gradients.loss_scale is not None:
                numbers |= gradient_stats.gradient_statistics(result.gradients, names)
                for name in gradient_stats.terms_of_frozen_features(self.config):
                    numbers.pop(f"gradient_norm_{name}", None)  # It is 0 by design, which is not a dead term.
            numbers |= gradient_stats.update_sizes(before, after) | {"loss_scale": loss_scale}
            values = gradient_stats.read_statistics(numbers)
            tracker.log_health(result.step, values | of_run)

        self.backlog.add(result.step, write)

    def _write_line(self, step: int) -> None:
        """Aggregate the collected step statistics and append them to pulse.jsonl."""
        if (tracker := self.tracker) is None or not self.statistics:
            return
        steps = list(self.statistics)
        self.statistics.clear()

        def write() -> None:
            line = line_of(steps)
            append_line(self.run / directory.PULSE, {"step": step, **line})
            if is_judged(step, self.config):
                tracker.draw(step, "pulse", line)

        self.backlog.add(step, write)
