"""The training loop, which turns a configuration into a run directory."""

import math
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from itertools import islice
from pathlib import Path

from semraft import runtime
from semraft.config import RunConfig
from semraft.data.loader import training_batches
from semraft.distributed import StopReason, joined_processes
from semraft.models.kernel_choice import use_kernels
from semraft.ops.kernels.backends import cpu_by_default, has_autocast, without_autocast
from semraft.system.notices import collect_warnings
from semraft.system.workers import is_spawned_worker
from semraft.training.device import training_device
from semraft.training.monitor.gradient_stats import separates_terms
from semraft.training.open_session import open_session
from semraft.training.records.refused_files import record_refused_file
from semraft.training.rehearsal import rehearse
from semraft.training.session import OpenBatches
from semraft.training.state import TrainingState
from semraft.training.step import StepResult, training_step


@cpu_by_default()
def train(
    config: RunConfig,
    run: Path | str,
    resume: bool = False,
    max_minutes: float = math.inf,
    stop_after: int | None = None,
    clock: Callable[[], float] = time.monotonic,
    *,
    draw_seed: int | None = None,
    open_batches: OpenBatches = training_batches,
    step: Callable[..., StepResult] = training_step,
    validate_only: bool = False,
    alter_start: Callable[[TrainingState], None] | None = None,
) -> Path:
    """Train one run to its last step and return its folder.

    If `config.when_worse` asks for it, a run that goes wrong is rolled back to a healthy checkpoint.

    Args:
        config: The configuration. With `resume`, this is the content of the run's config.json, which may be
            extended by `OptimConfig.extended`.
        run: The run's folder.
        resume: Resume from checkpoints/last.pt.
        max_minutes: Save a checkpoint and stop after the first step that ends this long after the call.
        stop_after: A validated step after which to return. The schedule is still that of the whole run.
        clock: A function that returns the time in seconds.
        draw_seed: Seed of the sample order and the augmentation. Default: the run's seed.
        open_batches: The function that opens the loader. A wrapper may change its batches.
        step: The function that runs one step. A wrapper may change its configuration.
        validate_only: Score the initial weights and return without training.
        alter_start: A function that changes the weights of a new run, after they have been fingerprinted.

    Raises:
        ValueError: The configuration, data, device or folder is unsuitable. Nothing was trained.
        DamagedFile: A training pair is corrupt and `data.damaged` is "refuse".
        OutOfTime: `max_minutes` has passed. The run can be resumed.
        TrainingStopped: The loss or the gradient is not finite, the process received a stop signal, or the
            run went wrong and `config.when_worse` ends it.
    """
    if is_spawned_worker():  # It has imported the module of a user's function.
        raise ValueError("a module starts the training when it is imported")
    run = Path(run)
    if validate_only:  # The validation below replaces the usual one, which saves no pairs.
        config = replace(config, validate_start=False)
    until_s = clock() + 60 * max_minutes
    has_own_loop = step is not training_step or open_batches is not training_batches

    def is_late() -> bool:
        return clock() >= until_s

    with ExitStack() as held:
        held.enter_context(use_kernels(config.kernels))
        held.enter_context(runtime.deterministic_algorithms(config.deterministic))
        with collect_warnings() as device_warnings:
            device = held.enter_context(training_device(config))
        if has_autocast(device):  # The caller's autocast would reach the losses and the backward pass.
            held.enter_context(without_autocast(device))
        runtime.keep_freed_memory()
        processes = held.enter_context(joined_processes(device, run))
        held.enter_context(record_refused_file(run))
        while True:
            with open_session(
                config,
                run,
                resume,
                device,
                processes,
                is_late,
                open_batches,
                draw_seed,
                has_own_loop,
                alter_start,
                device_warnings,
                stop_after,
            ) as session:
                if validate_only:
                    session.validate(keep_pairs=True)
                    return run
                rehearse(session, step)
                state = session.state
                steps_left = None if stop_after is None else max(0, stop_after - state.step)
                for batch in islice(session.batches(), steps_left):
                    session.monitor.prepare(state.step + 1)
                    separates = separates_terms(session.config, state.step + 1, state.is_compiled)
                    result = step(state, batch, session.config, separates, session.fast_step)
                    stop_reason = session.agree_on_stop_reason()
                    is_last = stop_reason is not StopReason.NONE or state.step == stop_after
                    if session.read_rows(result, batch, is_last):
                        break
                    session.validate_and_save()
                    session.end_if_agreed(stop_reason)
                else:
                    session.timer.warn_if_waiting()
                    session.monitor.end()
                    return run
            del session  # The next session needs the memory of the graph.
            resume = True
