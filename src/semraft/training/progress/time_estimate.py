"""An estimate of where the time of a whole run goes, from a few steps, validation pairs and a checkpoint."""

import math
import tempfile
import time
from collections.abc import Iterable, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from statistics import median

from semraft import runtime
from semraft.config import RunConfig, changed, to_json
from semraft.data.loader import TimedBatch, TrainingBatch
from semraft.evaluation.evaluate import score_pairs
from semraft.evaluation.validate import network_predictor
from semraft.runs import directory
from semraft.runs.checkpoints import LAST
from semraft.sample import DamagedFile
from semraft.storage.user_code import PluginError
from semraft.system.clocks import Cost
from semraft.system.notices import warn
from semraft.training import run_data
from semraft.training.decoded_fields import for_validation
from semraft.training.monitor.backlog import Backlog
from semraft.training.monitor.monitor import Monitor
from semraft.training.progress.run_timer import Feeding, RunTimer
from semraft.training.progress.window_metrics import add_step
from semraft.training.state import TrainingState
from semraft.training.step import training_step

TIMED_STEPS = 3
TIMED_PAIRS = 2
"""The number of pairs that are timed in each validation set, after one that compiles the kernels."""
_LONG_PLAN = {"steps": 10**6, "restarts": ()}
"""A plan that has room for the timed steps, and no verdict among them."""


def estimate_run(
    state: TrainingState, config: RunConfig, batches: Iterable[TrainingBatch], feeding: Feeding
) -> dict[str, float]:
    """Train on some batches, and return the seconds that each activity would take in the configured run."""
    steps = config.optim.steps
    validations = math.ceil(steps / config.validate_every)
    validations += bool(config.model.weights and config.validate_start)
    with tempfile.TemporaryDirectory() as folder:
        run = Path(folder)
        directory.create_run(run, to_json(config))
        long_config = changed(replace(config, when_worse="go-on"), optim=_LONG_PLAN)
        seconds = {
            name: steps * per_step_s
            for name, per_step_s in _time_steps(state, long_config, batches, feeding, run).items()
        }
        started_s = time.monotonic()
        state.save(run / LAST, config)
        saves = max(validations, steps // config.checkpoint_every)
        seconds["checkpoints"] = saves * (time.monotonic() - started_s)
    try:
        seconds["validation"] = validations * _time_validation(state, config, feeding)
    except (ValueError, DamagedFile, PluginError) as error:  # A profile needs only the training data.
        warn(f"the time of the validation is not measured: {error}")
    return seconds


def waiting_s(costs: Sequence[Cost], workers: int, cores: int, step_s: float) -> float:
    """Compute how long a step waits for its batch. A few steps would only use up the prefetched batches."""
    wall_s = median(cost.wall_s for cost in costs)
    if not workers:
        return wall_s
    cpu_s = median(cost.cpu_s for cost in costs)
    return max(0.0, max(wall_s / workers, cpu_s / cores) - step_s)


def _time_steps(
    state: TrainingState, config: RunConfig, batches: Iterable[TrainingBatch], feeding: Feeding, run: Path
) -> dict[str, float]:
    """Return the median seconds of an ordinary step, of its statistics and of the wait for its batch."""
    timers, costs = [], []
    with directory.Tracker(run, state.step + 1) as tracker:
        monitor = Monitor(
            run=run,
            config=config,
            model=state.model,
            optimizer=state.optimizer,
            scaler=state.scaler,
            statistics=[],
            step=state.step,
            tracker=tracker,
            backlog=Backlog(feeding.device),
        )
        with closing(monitor):
            for loaded in batches:
                assert isinstance(loaded, TimedBatch)
                feeding.count(loaded)
                costs.append(loaded.cost)
                timers.append(RunTimer())
                result = training_step(state, loaded.batch, config)
                runtime.synchronize(feeding.device)
                with timers[-1].timing("statistics"):
                    monitor.observe(result, loaded.batch)
                    add_step(state.window, result, config.loss)
    seconds = {name: median(timer.seconds[name] for timer in timers) for name in ("step", "statistics")}
    return {"data": waiting_s(costs, feeding.workers, runtime.own_cores(), sum(seconds.values())), **seconds}


def _time_validation(state: TrainingState, config: RunConfig, feeding: Feeding) -> float:
    """Estimate the seconds of one validation on all sets."""
    assert config.precision != "auto"
    validation, _ = run_data.checked_validation_data(config)
    validation = {**validation, **run_data.training_draws(config.data, list(feeding.datasets))}
    predict = network_predictor(state.scored, config.validation_updates, config.precision)
    total_s = 0.0
    for dataset, indices in for_validation(validation, config).values():
        if timed := indices[-TIMED_PAIRS:]:
            score_pairs(predict, dataset, indices[:1], damaged=config.data.damaged)
            started_s = time.monotonic()
            score_pairs(predict, dataset, timed, damaged=config.data.damaged)
            total_s += (time.monotonic() - started_s) * len(indices) / len(timed)
    return total_s
