"""A training session: the state and the open files of one process while it trains a run."""

import math
from collections import deque
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple

import torch

from semraft import distributed
from semraft.config import DECODERS, RunConfig
from semraft.config.run_span import next_validation
from semraft.data.loader import TrainingBatch
from semraft.distributed import OutOfTime, StopReason, TrainingFailed, TrainingStopped, by_all
from semraft.evaluation.validate import Validation, validate, write_validation
from semraft.losses.schedules import is_measured
from semraft.models.network import reference_tensor
from semraft.runs import directory
from semraft.runs.checkpoints import CHECKPOINTS, LAST, checkpoint_name
from semraft.runs.scores import DECODER_FROZEN, FLOW_FROZEN, read_scores
from semraft.sample import DamagedFile, FlowBatch
from semraft.storage.atomic import append_line
from semraft.storage.user_code import PluginError, plugin_options
from semraft.system.files import remove_file, stays_open
from semraft.system.full_memory import naming_memory_remedies
from semraft.system.notices import inform, option, warn
from semraft.system.progress_bar import print_result
from semraft.system.quoting import shell_command
from semraft.system.stop_requests import catching_stop_signals, interruptible_wait
from semraft.training.checks.gradient_checks import describe_failed_step
from semraft.training.fast_step import FastStep
from semraft.training.fixed_pairs import FixedPairs
from semraft.training.head_training import supervised_heads
from semraft.training.monitor.empty_steps import EmptySteps
from semraft.training.monitor.gradient_stats import has_statistics
from semraft.training.monitor.monitor import Monitor, is_judged
from semraft.training.progress.clearml_tracker import ClearMLSession
from semraft.training.progress.run_timer import RunTimer
from semraft.training.progress.score_lines import validation_line
from semraft.training.progress.window_metrics import add_step, end_window
from semraft.training.records.environment import add_warnings, editing_environment, record_plan
from semraft.training.records.resuming import has_finished
from semraft.training.recovery import goes_back, keep_healthy
from semraft.training.row import Row, start_reading
from semraft.training.state import TrainingState, link_checkpoint
from semraft.training.step import StepResult


class UnreadStep(NamedTuple):
    """A step whose row is on its way from the device."""

    result: StepResult
    batch: FlowBatch
    skipped: tuple[Any, ...]
    read_row: Callable[[], Row]


@dataclass(kw_only=True, slots=True)
class Session:
    """The state, the batches and the open files of a run in this process."""

    run: Path
    config: RunConfig
    """The configuration with every `auto` resolved and the run's rollbacks applied."""
    processes: distributed.Processes
    state: TrainingState
    source: Generator[TrainingBatch]
    workers: int
    """The number of processes that load the batches."""
    upcoming: TrainingBatch | Exception | None
    """The next batch, None after the last one, or the error if it cannot be read."""
    validation: Validation
    fixed_pairs: FixedPairs
    tracker: directory.Tracker | None = None
    """The metric files. None in all processes except the main one."""
    monitor: Monitor = field(init=False)
    progress: Any = field(init=False)
    last_step: int
    """The step after which the session ends, which may precede the end of the schedule."""
    fast_step: FastStep = field(init=False)
    unread: deque[UnreadStep] = field(default_factory=deque)
    is_late: Callable[[], bool]
    is_asked: Callable[[], bool]
    saved_step: int
    """The step of checkpoints/last.pt, or the start step if there is no checkpoint."""
    empty_steps: EmptySteps
    skipped: tuple[Any, ...] = ()
    """The corrupt pairs that were skipped for the current batch."""
    clearml: ClearMLSession | None = None
    """The ClearML task, which receives flow images after each validation."""
    timer: RunTimer = field(default_factory=RunTimer)

    def batches(self) -> Iterator[FlowBatch]:
        """Yield the batches of the remaining steps."""
        while isinstance(self.upcoming, TrainingBatch):
            batch, self.skipped = self.upcoming
            # Read one batch ahead, so that all processes learn of a read error during this step.
            with self.timer.timing("data"):
                self.upcoming = next_batch(self.source)
            self.timer.check_if_settled()
            yield batch

    def agree_on_stop_reason(self, may_be_late: bool = True) -> StopReason:
        """Return the most severe reason of all processes to stop after the latest step."""
        if isinstance(self.upcoming, Exception):
            reason = StopReason.UNREADABLE
        elif self.upcoming is None:  # This is the last step anyway.
            reason = StopReason.NONE
        elif may_be_late and self.is_late():
            reason = StopReason.LATE
        else:
            reason = StopReason.ASKED if self.is_asked() else StopReason.NONE
        # This group exchanges values between the hosts, and so does not wait for a device.
        severity = distributed.largest_over_processes(torch.tensor(float(reason)), self.processes.patient)
        return StopReason(int(severity))

    def validate_start(self) -> None:
        """Validate the session's initial weights, if a validation is scheduled and has not been done yet.

        Given weights are validated before the first step, because training may make them worse. A resumed run
        repeats a validation that was interrupted.
        """
        config, step = self.config, self.state.step
        is_due = self._is_validated(step)
        if step == config.start_step:
            is_due = bool(config.model.weights and config.validate_start and self.validation)
        with by_all(self.processes):  # All processes read the records before the main one changes them.
            if step == config.start_step and config.model.weights and not is_due:
                self._score_fixed_pairs()
            is_due = is_due and not has_finished(self.run, step)
        if not is_due:
            return
        if self.processes.is_main:
            for name in (directory.METRICS, directory.SKIPPED, directory.FIXED_PAIRS):
                directory.forget_validation(self.run / name, step)
        self.validate()

    def _is_validated(self, step: int) -> bool:
        return next_validation(self.config, step) == step

    def read_rows(self, result: StepResult, batch: FlowBatch, is_last: bool) -> bool:
        """Record the steps so far, and return whether the run was rolled back and must be resumed.

        The row of an ordinary step on a GPU is read after the next step has been queued.

        Raises:
            TrainingFailed: The verdict ends the run, or a loss or a gradient is not finite.
        """
        self.unread.append(UnreadStep(result, batch, self.skipped, start_reading(result.row)))
        may_wait = not is_last and not batch.flow.is_cpu and self._is_ordinary(result.step)
        while len(self.unread) > (1 if may_wait else 0):
            result, batch = self._record(self.unread.popleft())
            has_failed = bool(result.row.has_failed)
            if has_failed:
                self.state.step = result.step - 1  # The device has skipped all updates since then.
            if self._may_go_back(result.step, has_failed) and goes_back(self.monitor, self.state):
                return True
            if has_failed:
                raise TrainingFailed(describe_failed_step(self.state, result, batch, self.config))
            if self._is_logged(result.step):
                with self.timer.timing("statistics"):
                    self._end_window(result, batch)
            self.empty_steps.add(result.step, result.row.logged)
        return False

    def _is_ordinary(self, step: int) -> bool:
        """Return whether the next step can be queued before anything is known of this one."""
        config = self.config
        is_saved = self._is_validated(step) or step % config.checkpoint_every == 0
        is_described = self._is_logged(step) or has_statistics(config, step, self.state.is_compiled)
        is_examined = is_described or self._may_go_back(step)
        is_probed = any(is_measured(chosen, step + 1) for chosen in config.loss.terms)
        return not (is_saved or is_examined or is_probed)

    def _is_logged(self, step: int) -> bool:
        return step % self.config.log_every == 0 or self.config.optim.ends_cycle(step)

    def _may_go_back(self, step: int, has_failed: bool = False) -> bool:
        return self.config.when_worse != "go-on" and (has_failed or is_judged(step, self.config))

    def _record(self, unread: UnreadStep) -> tuple[StepResult, FlowBatch]:
        """Wait for the row of a step, and add it to the records."""
        result = replace(unread.result, row=unread.read_row())
        step, state = result.step, self.state
        with self.timer.timing("statistics"):
            self.monitor.observe(result, unread.batch)
            if not result.row.has_failed:
                for problem in unread.skipped:  # Each process records the pairs that it skipped.
                    append_line(self.run / directory.SKIPPED, {"step": step, **problem})
                for name, weight in result.measured.items() if self.processes.is_main else ():
                    append_line(self.run / directory.WEIGHTS, {"step": step, "term": name, "weight": weight})
                    inform(f"loss term {name}: weight {weight:.4g}, measured up to step {step}")
                add_step(state.window, result.row.logged)
        if state.plan and state.plan["form"] != self.fast_step.form:
            state.plan |= {"after_step": step - 1, "form": self.fast_step.form}
            record_plan(self.run, state.plan, self.fast_step.failures)
        return result, unread.batch

    def _end_window(self, result: StepResult, batch: FlowBatch) -> None:
        values = end_window(self.state, result, batch, self.config)  # All processes take part.
        if self.tracker is not None:
            self.tracker.log(result.step, "train", values)
            epe = "" if math.isnan(values.get("epe", math.nan)) else f", train EPE={values['epe']:.2f}"
            self.progress.set_postfix_str(f"train loss={values['total_loss']:.3f}{epe}", refresh=False)

    def end(self) -> None:
        """Report what the steps of a session that has reached its last one have shown."""
        self.timer.warn_if_waiting()
        if self.processes.is_main and (notice := self.empty_steps.describe()):
            warn(notice)
            with editing_environment(self.run) as environment:
                add_warnings(environment, [notice])
        self.monitor.end()

    def validate_and_save(self) -> None:
        """Validate and write a checkpoint, if either is due after this step."""
        state, config, step = self.state, self.config, self.state.step
        state.end_step()
        if self._is_validated(step):
            self.validate()
        elif step % config.checkpoint_every == 0:
            with self.timer.timing("checkpoints"), by_all(self.processes):
                if self.tracker is not None and not self._skips(LAST):
                    self._save()
                    keep_healthy(self.run, step, config)
            self.timer.write()
        self.progress.update()

    def validate(self, keep_pairs: bool = False) -> None:
        """Score the network and save a checkpoint, which becomes last.pt and possibly best.pt.

        The first pairs are saved for the report after the last step, or if `keep_pairs` is set.
        """
        with self.timer.timing("validation"):
            self._validate(keep_pairs)
        self.timer.write()

    def _validate(self, keep_pairs: bool) -> None:
        state, config = self.state, self.config
        keep_pairs |= state.step == self.last_step or config.tracker == "clearml"
        device = str(reference_tensor(state.model).device)
        remedy = _validation_remedy(config)
        with naming_memory_remedies(device, "a validation", remedy):
            scored = validate(
                state.scored,
                self.validation,
                config,
                self.run,
                self.processes,
                keep_pairs,
                self._end_if_asked,
            )
        with by_all(self.processes):
            self._score_fixed_pairs()
            if self.tracker is not None:
                frozen = _frozen_parts(config)
                with_table = not self._skips(directory.PER_SAMPLE)
                (self.run / directory.SAVING).touch()
                score = write_validation(scored, self.run, state.step, self.tracker, frozen, with_table)
                with self.timer.timing("checkpoints"):
                    self._save_validated(score)
                remove_file(self.run / directory.SAVING)
                if scored:
                    print_result(validation_line(read_scores(self.run), state.step))
            if self.clearml is not None:
                self.clearml.add_flow_images(state.step)
        state.model.train()

    def _score_fixed_pairs(self) -> None:
        step = self.state.step
        if self.tracker is not None and (scores := self.fixed_pairs.score(self.state.scored)):
            append_line(self.run / directory.FIXED_PAIRS, {"step": step, **scores})

    def _save_validated(self, score: float) -> None:
        state = self.state
        improved, state.best = score < state.best, min(score, state.best)
        path = self.run / CHECKPOINTS / checkpoint_name(state.step)
        if state.step == self.saved_step and not improved and (self.run / LAST).exists():
            link_checkpoint(self.run / LAST, path.name)  # Only its scores were missing.
        else:
            state.save(path, self.config)
        if improved:
            link_checkpoint(path, "best.pt")
        # last.pt is linked last, because studies use it to decide that a run is finished.
        if not self._skips(LAST):
            link_checkpoint(path, "last.pt")
            self.saved_step = state.step

    def _skips(self, name: str) -> bool:
        """Return whether to train on without replacing a file, because a viewer on Windows has it open."""
        step = self.state.step
        if step in (self.config.start_step, self.config.optim.steps) or not stays_open(self.run / name):
            return False
        warn(f"{self.run / name} is open in another program, so it is not updated at step {step}")
        return True

    def _save(self) -> None:
        self.state.save(self.run / LAST, self.config)
        self.saved_step = self.state.step

    def save_on_exit(self, reason: BaseException) -> None:
        """Save the last completed step as last.pt when an exception ends the training.

        Nothing is saved if the run has failed, because its previous checkpoint is healthier, or after an
        OSError, because the disk may be full. Nor is a step saved whose records could not be written.
        """
        # Ctrl-C also ends a `tee` of the output, which is no fault of the disk.
        is_unsafe = isinstance(reason, TrainingFailed | OSError) and not isinstance(reason, BrokenPipeError)
        if self.tracker is None or is_unsafe or not self.state.go_back():
            return
        try:
            has_failed = self.unread and self._record(self.unread.pop())[0].row.has_failed
            if self.state.step > self.saved_step and not has_failed:
                with self.timer.timing("checkpoints"):
                    self._save()
        except (OSError, RuntimeError) as error:  # The disk is full, or the device has failed.
            warn(f"step {self.state.step} could not be saved: {error}")

    def _end_if_asked(self) -> None:
        """Interrupt a validation between two pairs if a stop signal has arrived."""
        if self.is_asked():
            raise TrainingStopped(self.stopped(", before its validation was done"))

    def end_if_agreed(self, ending: StopReason) -> None:
        """Stop the training if the processes have agreed on a reason.

        Raises:
            OutOfTime: The session's time limit has passed.
            TrainingStopped: A process received a stop signal or cannot read its next batch.
            RuntimeError: An internal error occurred while reading the next batch.
        """
        if ending is StopReason.NONE:
            return
        distributed.leave_processes(self.processes)
        self.timer.warn_if_waiting()
        if isinstance(self.upcoming, RuntimeError):
            raise self.upcoming
        if isinstance(self.upcoming, Exception):
            raise TrainingStopped(f"{self.upcoming}: {self.stopped()}") from self.upcoming
        if ending is StopReason.LATE:
            raise OutOfTime(self.stopped(f" because of {option('max_minutes')}"))
        is_elsewhere = ending is StopReason.UNREADABLE
        why = " because another process cannot read its next batch" if is_elsewhere else ""
        raise TrainingStopped(self.stopped(why))

    def stopped(self, why: str = "") -> str:
        """Format the message of a stopped run: the last step, the reason and the command to resume."""
        resume = shell_command("semraft", "train", "--resume", self.run, *plugin_options(self.state.plugins))
        return f"stopped after step {self.state.step}{why}: resume with `{resume}`"


def _validation_remedy(config: RunConfig) -> str:
    """Say how a validation needs less memory. The correlation volume of a 1080p pair takes 5.6 GB."""
    changes = [option("model.correlation", "auto")] if config.model.correlation == "all-pairs" else []
    changes += [option("kernels", "auto")] if config.kernels == "plain" else []
    if changes:
        return f"resume with {' and '.join(changes)} to avoid storing the correlation volume"
    return f"start a new run whose {option('data.validation')} names datasets with smaller frames"


def _frozen_parts(config: RunConfig) -> tuple[str, ...]:
    """Return the flags for the parts of the network whose scores are constant and cannot select best.pt."""
    if not config.model.has_frozen_flow:
        return ()
    return (
        (FLOW_FROZEN,) if supervised_heads(config).intersection(DECODERS) else (FLOW_FROZEN, DECODER_FROZEN)
    )


def next_batch(batches: Iterator[TrainingBatch]) -> TrainingBatch | Exception | None:
    """Return the next batch, None after the last one, or the error if the batch cannot be read."""
    try:
        with interruptible_wait("the next batch"):
            return next(batches, None)
    except (DamagedFile, PluginError, OSError, RuntimeError) as error:
        return error


@contextmanager
def asked_to_stop(processes: distributed.Processes) -> Iterator[Callable[[], bool]]:
    """Catch the stop signals, and yield a function that reports whether one of them has arrived.

    In a single process, a second SIGINT raises KeyboardInterrupt. In distributed training it does not,
    because each process gets every signal twice: once from SLURM or the terminal, and once from torchrun.
    """
    with catching_stop_signals(is_impatient=processes.count == 1) as request:
        yield request.has_arrived
