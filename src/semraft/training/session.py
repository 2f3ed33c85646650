"""A training session: what one process holds between opening a run and leaving it."""

import signal
import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import FrameType
from typing import Any

import torch
from tqdm import tqdm

from semraft import distributed
from semraft.config import RunConfig
from semraft.data.loader import TrainingBatch
from semraft.distributed import OutOfTime, StopReason, TrainingFailed, TrainingStopped, by_all
from semraft.evaluation.validate import Validation, validate, write_validation
from semraft.runs import directory
from semraft.runs.scores import read_scores
from semraft.sample import DamagedFile, FlowBatch
from semraft.storage.quoting import shell_command
from semraft.storage.user_code import PluginError, plugin_options
from semraft.training.clearml_tracker import ClearMLSession
from semraft.training.monitor.monitor import Monitor, is_judged
from semraft.training.recovery import goes_back, keep_sound
from semraft.training.score_lines import progress_text, validation_line
from semraft.training.state import TrainingState, checkpoint_name, link_checkpoint
from semraft.training.step_result import StepResult
from semraft.training.window_metrics import add_step, window_metrics

MAX_IDLE_STEPS = 100
"""Steps without any gradient, one after another, that end a training: of sparse truth a few are normal."""
OpenBatches = Callable[..., Generator[TrainingBatch, None, None]]
"""`data.loader.training_batches`, or a function with its arguments."""


@dataclass(kw_only=True, slots=True)
class Session:
    """A run under training in this process: its state, its batches and its open files."""

    run: Path
    config: RunConfig
    """Without `auto`, and with the changes of the run's rollbacks."""
    processes: distributed.Processes
    state: TrainingState
    source: Generator[TrainingBatch, None, None]
    upcoming: TrainingBatch | Exception | None
    """The batch after the current one; None after the last; the error if it can't be read."""
    validation: Validation
    tracker: directory.Tracker | None
    """None in processes that do not write."""
    monitor: Monitor
    progress: Any
    is_late: Callable[[], bool]
    is_asked: Callable[[], bool]
    saved_step: int
    """The step of checkpoints/last.pt; 0 without one."""
    idle_steps: int = 0
    """Steps up to the last logged one whose gradient was 0."""
    skipped: tuple[Any, ...] = ()
    """Damaged pairs that were passed over for the current batch."""
    clearml: ClearMLSession | None = None
    """The ClearML task, which receives flow images after each validation."""

    def batches(self) -> Iterator[FlowBatch]:
        """The batches of the steps to come."""
        while isinstance(self.upcoming, TrainingBatch):
            batch, self.skipped = self.upcoming
            # One batch ahead: if it can't be read, all processes hear of it in this step.
            self.upcoming = next_batch(self.source)
            yield batch

    def own_ending(self) -> StopReason:
        """The reason of this process, if any, to end the training with the current step."""
        if isinstance(self.upcoming, Exception):
            return StopReason.UNREADABLE
        if self.upcoming is None:  # The last step ends by itself.
            return StopReason.NONE
        return StopReason.LATE if self.is_late() else StopReason.ASKED if self.is_asked() else StopReason.NONE

    def validate_start(self) -> None:
        """Validates the weights that the session starts from, where that is due and was not done yet.

        Given weights are validated before the first step, as training may make them worse; and a resumed run
        again, if it ended before the validation of its last step was done.
        """
        config, step = self.config, self.state.step
        is_due = self._is_validated(step)
        if step == 0:
            is_due = bool(config.model.weights and config.validate_start and self.validation)
        last = self.run / directory.CHECKPOINTS / "last.pt"
        validated = last.with_name(checkpoint_name(step))
        if not is_due or (validated.exists() and directory.is_same_file(validated, last)):
            return
        for name in (directory.METRICS, directory.SKIPPED) if self.processes.is_main else ():
            directory.forget_validation(self.run / name, step)
        self._validate()

    def _is_validated(self, step: int) -> bool:
        return self.config.optim.ends_cycle(step) or step % self.config.validate_every == 0

    def roll_back_if_needed(self, result: StepResult, batch: FlowBatch) -> bool:
        """Whether the run is to be resumed from an earlier checkpoint, as its verdict asks for.

        Raises:
            TrainingFailed: The verdict ends the run, or loss or gradient is not finite.
        """
        is_done = result.ending is not StopReason.NOT_FINITE
        may_go_back = not is_done or is_judged(result.step, self.config)
        if self.config.when_worse != "go-on" and may_go_back and goes_back(self.monitor, self.state):
            return True
        if not is_done:
            raise TrainingFailed(_not_finite(result, batch))
        return False

    def log(self, result: StepResult, batch: FlowBatch) -> None:
        """Writes the records of a step, and the metrics of the window that ends with it."""
        step, config = result.step, self.config
        for problem in self.skipped:  # Every process writes its own.
            directory.append_line(self.run / directory.SKIPPED, {"step": step, **problem})
        for name, weight in result.measured.items() if self.processes.is_main else ():
            directory.append_line(
                self.run / directory.WEIGHTS, {"step": step, "term": name, "weight": weight}
            )
            what = f"loss term {name}: weight {weight:.4g}, measured up to step {step}"
            tqdm.write(what, file=sys.stderr)
        add_step(self.state.window, result, config.loss)
        if step % config.log_every == 0 or config.optim.ends_cycle(step):  # In every process.
            self._count_idle()
            values = window_metrics(self.state, result, batch, config)
            if self.tracker is not None:
                self.tracker.log(step, "train", values)
                self.progress.set_postfix_str(progress_text(values))

    def _count_idle(self) -> None:
        """Counts the steps of the logging window without any gradient.

        Raises:
            TrainingFailed: There were too many, one after another: nothing is learnt.
        """
        self.idle_steps += int(self.state.window["steps"])
        if float(self.state.window["gradient_norm"]) != 0:
            self.idle_steps = 0
        if self.idle_steps >= min(MAX_IDLE_STEPS, self.config.optim.steps):
            raise TrainingFailed(
                f"there is nothing to learn from: the gradient of {self.idle_steps} steps up to step "
                f"{self.state.step} is 0. No pixel has ground-truth flow shorter than --loss.max-flow-px "
                f"{self.config.loss.max_flow_px:g} (`semraft data check` counts them), and no loss term has "
                "a gradient. For frames without ground truth, use files-frames or files-unsupervised"
            )

    def validate_and_save(self) -> None:
        """Validates and writes checkpoints, after the steps that are due."""
        state, config, step = self.state, self.config, self.state.step
        state.end_step()
        if self._is_validated(step):
            self._validate()
        elif step % config.checkpoint_every == 0:
            with by_all(self.processes):
                if self.tracker is not None:
                    self._save()
                    keep_sound(self.run, step, config)
        self.progress.update()

    def _validate(self) -> None:
        """Scores the network; the checkpoint of the step becomes the last one, and perhaps the best."""
        state, config = self.state, self.config
        keep_pairs = state.step == config.optim.steps or config.tracker == "clearml"
        scored = validate(
            state.scored, self.validation, config, self.run, self.processes, keep_pairs, self._end_if_asked
        )
        with by_all(self.processes):
            if self.tracker is not None:
                score = write_validation(scored, self.run, state.step, self.tracker)
                improved, state.best = score < state.best, min(score, state.best)
                path = self.run / directory.CHECKPOINTS / checkpoint_name(state.step)
                state.save(path, config)
                # Studies take a run for done when last.pt is its last checkpoint: it comes last.
                for name in ("best.pt", "last.pt") if improved else ("last.pt",):
                    link_checkpoint(path, name)
                self.saved_step = state.step
                if scored:
                    tqdm.write(validation_line(read_scores(self.run), state.step))
                    sys.stdout.flush()  # A pipe or a log file would otherwise show the line at the end.
            if self.clearml is not None:
                self.clearml.add_flow_images(state.step)
        state.model.train()

    def _save(self) -> None:
        self.state.save(self.run / directory.CHECKPOINTS / "last.pt", self.config)
        self.saved_step = self.state.step

    def save_on_exit(self, reason: BaseException) -> None:
        """Writes the last whole step into last.pt, unless it is there; whatever ends the training comes here.

        But for a run that went wrong, whose last checkpoint is the sounder one, and a disk that has just
        refused a file.
        """
        if self.tracker is None or isinstance(reason, TrainingFailed | OSError) or not self.state.go_back():
            return
        if self.state.step > self.saved_step:
            try:
                self._save()
            except OSError as error:
                print(f"! step {self.state.step} could not be saved: {error}", file=sys.stderr)

    def _end_if_asked(self) -> None:
        """Ends a training that was asked to stop, before the next pair of a validation.

        Raises:
            TrainingStopped: It was.
        """
        if self.is_asked():
            raise TrainingStopped(self.stopped(", before its validation was done"))

    def end_if_agreed(self, ending: StopReason) -> None:
        """Ends a training that all processes agreed to end.

        Raises:
            OutOfTime: The minutes of this session are over.
            TrainingStopped: A process was asked to stop, or can't read its next batch.
            RuntimeError: A fault of ours in reading the next batch.
        """
        if ending is StopReason.NONE:
            return
        distributed.leave_processes(self.processes)
        if isinstance(self.upcoming, RuntimeError):
            raise self.upcoming
        if isinstance(self.upcoming, Exception):
            raise TrainingStopped(f"{self.upcoming}: {self.stopped()}")
        if ending is StopReason.LATE:
            raise OutOfTime(self.stopped(", as --max-minutes says"))
        is_elsewhere = ending is StopReason.UNREADABLE
        why = ", as another process can't read its next batch and says why" if is_elsewhere else ""
        raise TrainingStopped(self.stopped(why))

    def stopped(self, why: str = "") -> str:
        """The step that a training ends after, the reason and the way on, in words."""
        resume = shell_command("semraft", "train", "--resume", self.run, *plugin_options(self.state.plugins))
        return f"stopped after step {self.state.step}{why}: go on with `{resume}`"

    # Names of release 0.1.0.
    went_back = roll_back_if_needed
    save_on_the_way_out = save_on_exit


def next_batch(batches: Iterator[TrainingBatch]) -> TrainingBatch | Exception | None:
    """The next batch, None after the last, or the error if it can't be read."""
    try:
        return next(batches, None)
    except (DamagedFile, PluginError, OSError, RuntimeError) as error:
        return error


def _not_finite(result: StepResult, batch: FlowBatch) -> str:
    """The message of a step whose loss or gradient is not finite."""
    broken = [name for name, values in result.losses.values.items() if not torch.isfinite(values).all()]
    if not broken and result.gradients.norm.isfinite():
        where = "loss of another process"
    else:
        where = f"loss {' and '.join(broken)}" if broken else "gradient"
    return (
        f"{where} not finite at step {result.step}, samples {', '.join(batch.ids)}: the weights were not "
        f"moved and the last checkpoint is sound; try a lower --optim.learning-rate"
    )


@contextmanager
def asked_to_stop(processes: distributed.Processes) -> Iterator[Callable[[], bool]]:
    """A function that returns whether SIGINT or SIGTERM came; alone, a second SIGINT is a Ctrl-C.

    Of several processes each gets the same request twice: SLURM or a terminal signals all that there are, and
    torchrun passes it on to those that it has started.
    """
    asked = False

    def ask(number: int, frame: FrameType | None) -> None:
        nonlocal asked
        if asked and number == signal.SIGINT and processes.count == 1:
            raise KeyboardInterrupt
        asked = True

    before = {number: signal.signal(number, ask) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield lambda: asked
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


# Names of release 0.1.0.
MOST_IDLE_STEPS = MAX_IDLE_STEPS
