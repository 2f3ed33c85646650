"""Time a few steps and a short validation of the training loop, from which a dry run extrapolates."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path

from numba.core import event

from semraft.config import RunConfig, changed
from semraft.evaluation.validate import validate, write_validation
from semraft.ops.kernels.backends import cpu_by_default
from semraft.runs.checkpoints import LAST
from semraft.runs.directory import PAIRS
from semraft.runs.pair_scores import VALIDATIONS
from semraft.sample import required
from semraft.training.faults.altered_training import with_alterations
from semraft.training.loop import prepare_process, run_steps
from semraft.training.open_session import open_session
from semraft.training.progress.run_timer import MAX_WAITING_PCT, loading_remedy
from semraft.training.records.environment import read_environment
from semraft.training.request import RunRequest, Step
from semraft.training.session import Session

type Clock = Callable[[], float]

MAX_STEPS = 500
MAX_PAIRS = 24
"""The most steps and the most pairs of a validation set that are timed."""
STORED_SCENES = 4
"""The number of scenes of each set that a study stores for a trial."""
WARM_UP_STEPS = 5
"""The steps in which a GPU or a compiled step selects its kernels and captures its graph."""
PREFETCHED = 2
"""The number of batches that each worker of a DataLoader holds ready."""
NEVER = 10**9
"""A number of steps that no trial reaches."""


@dataclass(frozen=True, kw_only=True, slots=True)
class StepCosts:
    """The mean costs of a step, with its wait for the batch, its statistics and its logs."""

    step_s: float
    step_bytes: float
    waiting_frac: float
    loader_remedy: str
    """What helps if the loader limits the steps, and otherwise an empty string."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ValidationCosts:
    """The costs of a whole validation."""

    scores_s: float
    scores_bytes: float
    checkpoint_s: float
    checkpoint_bytes: int
    saved_pairs_bytes: float
    """The size of the images, which only the last validation saves."""


@dataclass(frozen=True, kw_only=True, slots=True)
class RunCosts:
    """The result of `time_run`."""

    device: str
    steps: StepCosts
    validation: ValidationCosts
    repeated_s: float
    """The part of the trial that a run repeats. The rest went into starting, warming up and ending."""
    warnings: list[str]
    """The warnings of the run's start, such as one about a term without a gradient."""


@contextmanager
def clock_without_compiling() -> Iterator[Clock]:
    """Yield a clock in seconds that leaves out the compilation of kernels, which later runs do not repeat."""
    compiling = event.TimingListener()  # type: ignore[no-untyped-call]
    with event.install_listener("numba:compile", compiling):
        yield lambda: time.monotonic() - (compiling.duration if compiling.done else 0)


@cpu_by_default()
def time_run(
    config: RunConfig, scratch: Path, budget_s: float, clock: Clock, validation: ValidationCosts | None = None
) -> RunCosts:
    """Train in a scratch folder for about `budget_s`, and validate for half as long.

    Args:
        validation: The costs of a run with the same network and validation sets, to use again.
    """
    planned_steps = config.optim.steps - config.start_step
    request = RunRequest(_trial_config(config), scratch)
    request = with_alterations(request) if config.altered else request
    with (
        prepare_process(request) as (device, processes, device_warnings),
        open_session(request, device, processes, lambda: False, device_warnings) as session,
    ):
        steps, repeated_s = _time_steps(session, request.step, min(planned_steps, MAX_STEPS), budget_s, clock)
        if validation is None:
            validation, validating_s = _time_validation(session, budget_s / 2, clock)
            repeated_s += validating_s
    warnings = read_environment(scratch).get("warnings", [])
    return RunCosts(
        device=device.type, steps=steps, validation=validation, repeated_s=repeated_s, warnings=warnings
    )


def _trial_config(config: RunConfig) -> RunConfig:
    """Let all terms act at once, and keep the run from validating or saving by itself."""
    terms = tuple(
        replace(term, share=None, measure_after=0, measure_again=0, ramp=0) for term in config.loss.terms
    )
    return changed(
        config,
        loss={"terms": terms},
        optim={"steps": max(config.optim.steps - config.start_step, 2 * MAX_STEPS), "restarts": ()},
        start_step=0,
        validate_start=False,
        validate_every=NEVER,
        checkpoint_every=NEVER,
        tracker="tensorboard",
        when_worse="go-on",
    )


def _time_steps(
    session: Session, step: Step, most_steps: int, budget_s: float, clock: Clock
) -> tuple[StepCosts, float]:
    """Return the costs of a step after the warm-up, and the time of the trial's steps at that pace."""
    state = session.state
    device = state.has_failed.device

    def train(count: int) -> float:
        began_s = clock()
        session.last_step = state.step + count
        run_steps(session, step)
        return clock() - began_s

    train(1 if device.type == "cpu" and session.fast_step.form == "eager" else WARM_UP_STEPS)
    # These batches were loaded during the warm-up, and would hide a slow loader.
    began_s = clock()
    for _ in islice(session.batches(), PREFETCHED * session.workers):
        pass
    skipping_s = clock() - began_s
    first, waited_s, first_bytes = state.step, session.timer.seconds["data"], _count_bytes(session.run)
    spent_s = train(1)
    while spent_s < budget_s and (done := state.step - first) < most_steps:
        affordable = 1 + int(done * (budget_s / spent_s - 1))
        spent_s += train(min(affordable, 4 * done, most_steps - done))
    step_s = spent_s / (state.step - first)
    waiting_frac = (session.timer.seconds["data"] - waited_s) / spent_s
    remedy = loading_remedy(session.fixed_pairs.datasets, session.workers, device)
    costs = StepCosts(
        step_s=step_s,
        step_bytes=(_count_bytes(session.run) - first_bytes) / (state.step - first),
        waiting_frac=waiting_frac,
        loader_remedy=remedy if 100 * waiting_frac > MAX_WAITING_PCT else "",
    )
    return costs, state.step * step_s + skipping_s


def _time_validation(session: Session, budget_s: float, clock: Clock) -> tuple[ValidationCosts, float]:
    """Validate on one pair of each set, and add the others at the pace of a few more.

    Returns:
        The costs, and the time of the trial's validations without their warm-up.
    """
    run, sets, timer = session.run, session.validation, session.timer
    session.validation = {split: (dataset, indices[:1]) for split, (dataset, indices) in sets.items()}
    began_s = clock()
    session.validate(keep_pairs=True)
    checkpoint_s = timer.seconds["checkpoints"]
    scores_s = clock() - began_s - checkpoint_s
    began_s = clock()
    if scores_s < budget_s:  # Otherwise, the warm-up hardly matters.
        session.last_step = NEVER  # The validation of the last step saves pairs.
        session.validate()
        scores_s = clock() - began_s
    first_s = scores_s + checkpoint_s
    affordable = int(budget_s / scores_s) + 1
    scores_bytes = saved_bytes = 0.0
    for split, (dataset, indices) in sets.items():
        is_stored = dataset.name == "world" and dataset.read_window is not None
        timed = indices[: min(STORED_SCENES if is_stored else MAX_PAIRS, 4 * affordable - 3)]
        split_began_s = clock()
        subset = {split: (dataset, timed)}
        scored = validate(session.state.scored, subset, session.config, run, session.processes, False)
        write_validation(scored, run, session.state.step, required(session.tracker))
        scores_s += (clock() - split_began_s) * (len(indices) - 1) / len(timed)
        scores_bytes += _count_bytes(run / VALIDATIONS) * len(indices) / len(timed)
        saved_bytes += _count_bytes(run / PAIRS / split) * min(session.config.saved_pairs, len(indices))
    costs = ValidationCosts(
        scores_s=scores_s,
        scores_bytes=scores_bytes,
        checkpoint_s=checkpoint_s,
        checkpoint_bytes=(run / LAST).stat().st_size,
        saved_pairs_bytes=saved_bytes,
    )
    return costs, first_s + clock() - began_s


def _count_bytes(folder: Path) -> int:
    return sum(file.stat().st_size for file in folder.glob("*"))
