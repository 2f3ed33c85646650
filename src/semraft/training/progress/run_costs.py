"""Measure the time and the disk space of a run's parts, with a few real steps and validation pairs.

On a CPU, one step or one pair of a large network can take longer than the whole measurement may. It is then
timed on a part, and scaled by the number of pixels.
"""

import math
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

from numba.core import event

from semraft import runtime
from semraft.config import RunConfig, changed
from semraft.data.loader import TrainingBatch, training_batches
from semraft.distributed import joined_processes
from semraft.evaluation.validate import keep_pair, validate, write_validation
from semraft.models.kernel_choice import use_kernels
from semraft.runs.checkpoints import LAST
from semraft.runs.directory import PAIRS
from semraft.runs.pair_scores import VALIDATIONS
from semraft.sample import Estimate, FlowDataset, required
from semraft.training import fixed_pairs
from semraft.training.device import training_device
from semraft.training.faults.altered_training import alterations_of
from semraft.training.monitor.gradient_stats import separates_terms
from semraft.training.open_session import open_session
from semraft.training.progress.run_timer import MAX_WAITING_PCT, loading_remedy
from semraft.training.request import RunRequest, Step
from semraft.training.session import Session
from semraft.training.step import training_step

type Clock = Callable[[], float]

MAX_STEPS = 100
MAX_PAIRS = 24
"""The most steps and the most pairs of a validation set that are timed."""
WARM_UP_STEPS = 4
"""The further steps in which a GPU or a compiled step selects its kernels and captures its graph."""
LONGEST_STEP_S = 14.0
"""A step that is expected to take longer is scaled from one pair, which overstates a small network's time."""
SINGLE_STEP_S = 3.0
"""A step that takes longer is timed only once."""
FIRST_PAIRS_S = 14.0
"""The time that one pair of every set may always take, because scaling a crop is far less accurate."""
PREFETCHED = 2
"""The number of batches that each worker of a DataLoader holds ready."""
SCENES = 4
"""The number of synthetic scenes that a trial trains on. A run renders each scene once, not in every step."""
RENDERING_S = 1.0
"""The time for which the rendering of scenes is measured."""
NEVER = 10**9
"""A number of steps that no trial reaches."""


@dataclass(frozen=True, kw_only=True, slots=True)
class StepCosts:
    """The times of a run's steps."""

    start_s: float
    """The checks before the first step, and the time by which the first steps exceed later ones."""
    step_s: float
    """An ordinary step with its wait for the batch, and its part of the periodic statistics."""
    render_s: float
    """The time of rendering a scene of `world`, which `step_s` leaves out. It is 0 if none is rendered."""
    workers: int
    loading_frac: float
    """The fraction of a step that it loses to the loader."""
    loader_remedy: str
    """What helps if the loader limits the steps, and otherwise an empty string."""
    is_scaled: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class ValidationCosts:
    """The time and the files of one validation."""

    sets_s: float
    fixed_pairs_s: float
    checkpoint_s: float
    checkpoint_bytes: int
    scores_bytes: float
    saved_pairs_s: float
    saved_pairs_bytes: float
    """The size of the images, which only the last validation saves."""
    is_scaled: bool


class RunCosts(NamedTuple):
    """The result of `measure_costs`."""

    device: str
    steps: StepCosts
    validation: ValidationCosts


@contextmanager
def clock_without_compiling() -> Iterator[Clock]:
    """Yield a clock in seconds that leaves out the compilation of kernels, which later runs do not repeat."""
    compiling = event.TimingListener()  # type: ignore[no-untyped-call]
    with event.install_listener("numba:compile", compiling):
        yield lambda: time.monotonic() - (compiling.duration if compiling.done else 0)


def measure_costs(
    config: RunConfig, scratch: Path, budget_s: float, clock: Clock, validation: ValidationCosts | None = None
) -> RunCosts:
    """Begin a run in a scratch folder, and time its parts for about `budget_s`.

    Args:
        validation: The costs of a run with the same network and validation sets, to use again.
    """
    began_s = clock()
    with _open_trial(config, scratch) as (session, step):
        steps = _measure_steps(
            session, step, config, budget_s if validation else budget_s / 2, clock, began_s
        )
        validation = validation or _measure_validation(session, config, budget_s / 2, clock)
        return RunCosts(str(session.state.has_failed.device), steps, validation)


@contextmanager
def _open_trial(config: RunConfig, scratch: Path) -> Iterator[tuple[Session, Step]]:
    """Open a session whose terms act at once, and which neither validates nor saves by itself."""
    terms = tuple(
        replace(term, share=None, measure_after=0, measure_again=0, ramp=0) for term in config.loss.terms
    )
    config = changed(
        config,
        loss={"terms": terms},
        optim={"steps": max(config.optim.steps - config.start_step, 1000), "restarts": ()},
        start_step=0,
        validate_every=NEVER,
        health_every=NEVER,
        tracker="tensorboard",
        when_worse="go-on",
    )
    open_batches, step = alterations_of(config) if config.altered else (training_batches, training_step)

    def open_few_scenes(datasets: Sequence[FlowDataset], *arguments: Any) -> Generator[TrainingBatch]:
        few = [replace(it, pairs=it.pairs[:SCENES]) if it.name == "world" else it for it in datasets]
        return open_batches(few, *arguments)

    with ExitStack() as held:
        held.enter_context(use_kernels(config.kernels))
        held.enter_context(runtime.deterministic_algorithms(config.deterministic))
        device = held.enter_context(training_device(config))
        runtime.keep_freed_memory()
        processes = held.enter_context(joined_processes(device, scratch))
        begun = replace(config, validate_start=False)
        request = RunRequest(begun, scratch, open_batches=open_few_scenes)
        session = open_session(request, device, processes, lambda: False)
        yield held.enter_context(session), step


def _measure_steps(
    session: Session, step: Step, config: RunConfig, budget_s: float, clock: Clock, began_s: float
) -> StepCosts:
    state = session.state
    device = state.has_failed.device
    batches = session.batches()

    def run_steps(count: int, pairs: int = 0, separates: bool = False) -> tuple[float, float]:
        """Return the mean time of some steps, and the part of it that they waited for their batches."""
        started_s, waited_s = clock(), session.timer.seconds["data"]
        for number in range(1, count + 1):
            batch = next(batches)
            batch = batch.part(slice(pairs)) if pairs else batch
            result = step(state, batch, session.config, separates, session.fast_step)
            session.read_rows(result, batch, is_last=number == count)
            state.end_step()
            session.end_if_agreed(session.agree_on_stop_reason())
        return (clock() - started_s) / count, (session.timer.seconds["data"] - waited_s) / count

    def skip_batches(count: int) -> float:
        """Return the mean time of some batches that no step competes with."""
        started_s = clock()
        for _ in range(count):
            next(batches)
        return (clock() - started_s) / count

    loading_s = 0.0
    may_scale = device.type == "cpu" and session.fast_step.form == "eager"
    pairs = 1 if may_scale else 0
    run_steps(1, pairs)
    setup_s = clock() - began_s
    render_s = _time_rendering(session, clock)
    if render_s:  # Afterwards, every worker has all of these scenes in its memory.
        skip_batches(math.ceil(2 * SCENES / config.optim.batch) * max(session.workers, 1))
    step_s, waiting_s = run_steps(1, pairs)
    start_s = setup_s - step_s
    if may_scale:
        step_s = waiting_s + config.optim.batch * (step_s - waiting_s)
    is_scaled = may_scale and config.optim.batch > 1 and step_s > LONGEST_STEP_S
    if not may_scale or (config.optim.batch > 1 and not is_scaled):
        step_s, waiting_s = run_steps(1 if may_scale else WARM_UP_STEPS)
    if step_s < SINGLE_STEP_S or not may_scale:
        first_s = step_s
        workers = max(session.workers, 1)
        if session.workers:
            skip_batches(PREFETCHED * workers)  # They were loaded in advance, and would hide a slow loader.
            loading_s = skip_batches(PREFETCHED * workers)
            run_steps(1)
        # The workers deliver their batches together, so only whole rounds give the mean wait.
        affordable = budget_s / max(first_s, loading_s)
        rounds = math.ceil(min(MAX_STEPS, affordable / 2) / workers)
        step_s, waiting_s = run_steps(min(rounds * workers, math.ceil(affordable)))
        start_s += max(0, first_s - step_s) * (1 if may_scale else WARM_UP_STEPS)
        trained = range(config.start_step + 1, config.optim.steps + 1)
        if statistics_frac := fmean(separates_terms(config, number, state.is_compiled) for number in trained):
            step_s += statistics_frac * max(0, run_steps(1, separates=True)[0] - step_s)
    if device.type == "cpu" and loading_s > step_s / 2:
        # The workers take the cores from the step, which then becomes slow instead of waiting.
        waiting_s = min(max(waiting_s, loading_s), step_s)
    is_limited = 100 * waiting_s / step_s > MAX_WAITING_PCT
    return StepCosts(
        start_s=start_s,
        step_s=step_s,
        render_s=render_s,
        workers=session.workers,
        loading_frac=waiting_s / step_s,
        loader_remedy=loading_remedy(session.fixed_pairs.datasets, session.workers, device) * is_limited,
        is_scaled=is_scaled,
    )


def _is_rendered(dataset: FlowDataset) -> bool:
    """Return whether a run renders the scenes of a dataset, instead of reading those of its study."""
    return dataset.name == "world" and dataset.read_window is None


def _time_rendering(session: Session, clock: Clock) -> float:
    """Return the mean time of a few scenes, or 0 if the run renders none."""
    times_s: list[float] = []
    for dataset in session.fixed_pairs.datasets:
        for pair in dataset.pairs[:MAX_PAIRS] if _is_rendered(dataset) else ():
            if sum(times_s) < RENDERING_S:
                started_s = clock()
                dataset.read(pair)
                times_s.append(clock() - started_s)
    return fmean(times_s or [0])


def _measure_validation(
    session: Session, config: RunConfig, budget_s: float, clock: Clock
) -> ValidationCosts:
    state, run = session.state, session.run
    tracker = required(session.tracker)

    def seconds(function: Callable[[], object]) -> float:
        started_s = clock()
        function()
        return clock() - started_s

    def time_crop(num_updates: int) -> float:
        """Return the time of predicting one training crop, or about 0 if the run has no fixed pairs."""
        one_pair = changed(session.config, optim={"steps": 1, "batch": 1}, num_updates=num_updates)
        score = partial(replace(session.fixed_pairs, config=one_pair).score, state.scored)
        first_s = seconds(score)  # This also reads the pair.
        return first_s if first_s > budget_s / 4 else min(seconds(score), seconds(score))

    def score_pairs(split: str, count: int) -> None:
        dataset, indices = session.validation[split]
        subset = {split: (dataset, indices[:count])}
        scored = validate(state.scored, subset, session.config, run, session.processes, keep_pairs=False)
        write_validation(scored, run, state.step, tracker)

    crop_s = time_crop(config.num_updates)
    longer_crop_s = 0.0
    sets_s = scores_bytes = saved_s = saved_bytes = 0.0
    set_budget_s = budget_s / max(1, len(session.validation))
    for split, (dataset, indices) in session.validation.items():
        sample = dataset[indices[0]]
        crops = sample.valid.size / math.prod(config.data.crop)
        saved = min(config.saved_pairs, len(indices))
        saved_s += saved * seconds(
            partial(keep_pair, run / PAIRS / split, sample, Estimate(flows=[sample.flow]))
        )
        saved_bytes += saved * _count_bytes(run / PAIRS / split)
        expected_s = crops * crop_s * config.validation_updates / config.num_updates
        if expected_s > FIRST_PAIRS_S / len(session.validation):
            longer_crop_s = longer_crop_s or time_crop(config.validation_updates)
            sets_s += len(indices) * crops * longer_crop_s
            continue
        count = 1
        pairs_s = seconds(partial(score_pairs, split, count))
        if 2 * pairs_s < set_budget_s:  # Otherwise, the pair takes so long that its warm-up hardly matters.
            most = SCENES if dataset.name == "world" and not _is_rendered(dataset) else MAX_PAIRS
            count = min(most, len(indices), int(set_budget_s / pairs_s))
            pairs_s = seconds(partial(score_pairs, split, count))
        sets_s += len(indices) / count * pairs_s
        scores_bytes += len(indices) / count * _count_bytes(run / VALIDATIONS)
    checkpoint_s = seconds(partial(state.save, run / LAST, session.config))
    return ValidationCosts(
        sets_s=sets_s,
        fixed_pairs_s=crop_s * min(fixed_pairs.PAIRS, config.optim.steps * config.optim.batch),
        checkpoint_s=checkpoint_s,
        checkpoint_bytes=(run / LAST).stat().st_size,
        scores_bytes=scores_bytes,
        saved_pairs_s=saved_s,
        saved_pairs_bytes=saved_bytes,
        is_scaled=bool(longer_crop_s),
    )


def _count_bytes(folder: Path) -> int:
    return sum(file.stat().st_size for file in folder.glob("*"))
