"""The training loop: from a configuration to a run directory."""

import math
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from semraft import runtime
from semraft.config import RunConfig
from semraft.data.loader import training_batches
from semraft.distributed import joined_processes
from semraft.models.kernel_choice import use_kernels
from semraft.training.monitor.gradient_stats import separates_terms
from semraft.training.open_session import open_session
from semraft.training.session import OpenBatches
from semraft.training.step import training_step
from semraft.training.step_result import StepResult


def train(
    config: RunConfig,
    run: Path | str,
    resume: bool = False,
    max_minutes: float = math.inf,
    clock: Callable[[], float] = time.monotonic,
    *,
    draw_seed: int | None = None,
    open_batches: OpenBatches = training_batches,
    step: Callable[..., StepResult] = training_step,
) -> Path:
    """Trains one run to its end and returns its folder; back to a sound checkpoint if `config` wants that.

    Args:
        config: The whole run; with `resume`, the contents of its config.json, perhaps extended
            (`OptimConfig.extended`).
        run: The run's folder.
        resume: Go on exactly where checkpoints/last.pt left off.
        max_minutes: Stop, with a checkpoint, after the first step that ends so long after this call.
        clock: Seconds, from any start.
        draw_seed: Seed of sample order and augmentation; the run's own without.
        open_batches: Opens the loader; a wrapper may change its batches.
        step: Takes a step; a wrapper may change its configuration.

    Raises:
        ValueError: The configuration, data or folder do not fit together (nothing was trained).
        DamagedFile: A training pair is damaged and `data.damaged` is "refuse".
        OutOfTime: Stopped by `max_minutes`; to be resumed.
        TrainingStopped: Loss or gradient became non-finite, the process was asked to stop, or the run went
            wrong and `config.when_worse` ends it.
    """
    run = Path(run)
    until_s = clock() + 60 * max_minutes

    def is_late() -> bool:
        return clock() >= until_s

    with ExitStack() as held:
        held.enter_context(use_kernels(config.kernels))
        held.enter_context(runtime.deterministic_algorithms(config.deterministic))
        device = runtime.choose_training_device(config.device)
        runtime.keep_freed_memory()
        processes = held.enter_context(joined_processes(device, run))
        while True:
            with open_session(
                config, run, resume, device, processes, is_late, open_batches, draw_seed
            ) as session:
                for batch in session.batches():
                    state = session.state
                    separates = separates_terms(session.config, state.step + 1)
                    result = step(state, batch, session.config, separates, session.own_ending)
                    session.monitor.observe(result, batch)
                    if session.roll_back_if_needed(result, batch):
                        break
                    session.log(result, batch)
                    session.validate_and_save()
                    session.end_if_agreed(result.ending)
                else:
                    session.monitor.end()
                    return run
            resume = True
