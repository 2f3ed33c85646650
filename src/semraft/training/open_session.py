"""Opening of a training session: from a configuration to a `Session`, and whatever ends it, out of it."""

import json
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from tqdm import tqdm

from semraft import distributed, runtime
from semraft.config import RunConfig, load_config, to_json
from semraft.diagnosis.rollback import apply_rollbacks, read_rollbacks
from semraft.distributed import TrainingStopped, by_all
from semraft.losses.shares import never_acting
from semraft.models.heads import is_of_head
from semraft.runs import directory
from semraft.runs.lock import lock_run
from semraft.runs.schema import Environment
from semraft.storage.records import read_json
from semraft.training import run_data
from semraft.training.clearml_tracker import ClearMLSession
from semraft.training.monitor.monitor import Monitor
from semraft.training.provenance import fingerprints
from semraft.training.recovery import keep_start
from semraft.training.session import OpenBatches, Session, asked_to_stop, next_batch
from semraft.training.state import initial_state, resolve_config
from semraft.training.step import NoShare


@contextmanager
def open_session(
    asked: RunConfig,
    run: Path,
    resume: bool,
    device: torch.device,
    processes: distributed.Processes,
    is_late: Callable[[], bool],
    open_batches: OpenBatches,
    draw_seed: int | None,
) -> Iterator[Session]:
    """Opens a run for training, new or resumed; `train` explains the arguments."""
    with ExitStack() as held:
        with by_all(processes):
            session = _begin(asked, run, resume, device, processes, is_late, open_batches, draw_seed, held)
        session.state.share(device)
        session.state.model.train()
        try:
            session.state.end_step()
            session.validate_start()
            yield session
        except BaseException as error:
            session.save_on_exit(error)
            if isinstance(error, NoShare):
                session.monitor.judge(stopped=True)
            if isinstance(error, KeyboardInterrupt):
                raise TrainingStopped(session.stopped()) from None
            raise


def _begin(
    asked: RunConfig,
    run: Path,
    resume: bool,
    device: torch.device,
    processes: distributed.Processes,
    is_late: Callable[[], bool],
    open_batches: OpenBatches,
    draw_seed: int | None,
    held: ExitStack,
) -> Session:
    """Reads the data and a resumed run's checkpoint, and writes the records of a new run or of an extension.

    Whatever is to be closed at the end of the session is put among what is `held`.
    """
    if resume and processes.is_main:
        held.enter_context(lock_run(run))
    config = resolve_config(apply_rollbacks(asked, read_rollbacks(run)), device)
    training, weights = run_data.checked_training_data(config)
    validation, left_out = run_data.checked_validation_data(config)
    if resume and processes.is_main and (run / directory.ENVIRONMENT).exists():
        recorded = read_json(run / directory.ENVIRONMENT, Environment).get("data", {})
        run_data.require_same_data(recorded, training, validation, config.data.damaged)
    seed = config.seed if draw_seed is None else draw_seed
    data = replace(config.data, workers=runtime.loader_workers(config.data.workers, device))
    # A resumed run has weights of its own: those it started from may be gone. Its optimiser has
    # parameters of all terms, also of those that a rollback has dropped since.
    own_weights = replace(config.model, weights="") if resume else config.model
    state = initial_state(replace(config, model=own_weights, loss=asked.loss), device)
    if resume:
        state.restore(run, device, processes.is_main)
        state.forget_terms(chosen.name for chosen in asked.loss.terms if chosen not in config.loss.terms)
        if processes.is_main:
            _record_extension(run, asked, state.step, device, processes)
    elif processes.is_main:
        record = runtime.environment_record(device, config.precision, processes)
        record["loader_workers"] = data.workers
        # Without heads: variants of one seed with and without them share the rest.
        tensors = state.model.state_dict().items()
        shared = {name: value for name, value in tensors if not is_of_head(name)}
        record["fingerprints"] = fingerprints(config, shared, training, weights, seed)
        if idle := never_acting(config.loss, config.optim.steps):
            measured = f"its share is measured first, and the run has {config.optim.steps} steps"
            print(f"! {' and '.join(idle)} never acts: {measured}", file=sys.stderr)
        held.enter_context(lock_run(run))
        _write_run(run, config, record | run_data.data_record(training, validation, left_out))
        keep_start(state, run, config)
    # From here on a signal ends the session in order: there are loader processes to end.
    is_asked = held.enter_context(asked_to_stop(processes))
    place = processes.rank, processes.count, device
    source = open_batches(training, weights, data, seed, config.optim, state.step, *place)
    held.enter_context(closing(source))
    first = next_batch(source)
    if isinstance(first, Exception):
        raise first
    tracker = None
    if processes.is_main:
        sessions = [ClearMLSession(run, state.step + 1)] if config.tracker == "clearml" else []
        tracker = held.enter_context(directory.Tracker(run, state.step + 1, sessions))
    monitor = Monitor(
        run=run,
        config=config,
        model=state.model,
        optimizer=state.optimizer,
        scaler=state.scaler,
        statistics=state.statistics,
        step=state.step,
        tracker=tracker,
    )
    held.enter_context(closing(monitor))
    steps, is_silent = config.optim.steps, not processes.is_main
    progress = tqdm(total=steps, initial=state.step, unit="step", disable=is_silent)
    return Session(
        run=run,
        config=config,
        processes=processes,
        state=state,
        source=source,
        upcoming=first,
        validation=validation,
        tracker=tracker,
        monitor=monitor,
        progress=held.enter_context(progress),
        is_late=is_late,
        is_asked=is_asked,
        saved_step=state.step,
    )


def _write_run(run: Path, config: RunConfig, record: dict[str, Any]) -> None:
    """Writes the records of a new run, and prints its warnings."""
    if config.model.arch != "tiny" and not config.model.weights:
        record["warnings"].append("starts from random weights; --model.weights FILE fine-tunes a checkpoint")
    directory.create_run(run, to_json(config))
    directory.write_text(run / directory.ENVIRONMENT, json.dumps(record, indent=2))
    left_out = [f"not validated on {name}" for name in record["data"]["left_out"]]
    for warning in record["warnings"] + left_out:
        print(f"! {warning}", file=sys.stderr)


def _record_extension(
    run: Path, config: RunConfig, step: int, device: torch.device, processes: distributed.Processes
) -> None:
    """Writes the plan of an extended run; nothing, where `config` has the cycles of the run's config.json.

    The earlier plan stays readable in `optim.restarts`. environment.json gets an entry under `extensions`:
    when, from which step to which, with which versions and hardware. config.json comes last: until it is
    written the run is not extended, and the command can be repeated.

    Raises:
        ValueError: Its last extension is not over: a command that a queue repeats would extend it again.
    """
    known, environment = load_config(run / directory.CONFIG), run / directory.ENVIRONMENT
    if config.optim.restarts == known.optim.restarts:
        return
    planned, recorded = known.optim.steps, read_json(environment, Environment)
    before = [entry for entry in recorded.get("extensions", []) if entry["steps"] <= planned]
    if before and step < planned:
        raise ValueError(
            f"{run} is at step {step} of an extension to {planned}: end that first, with `semraft train "
            f"--resume {run}`"
        )
    entry = {"after_step": planned, "steps": config.optim.steps}
    entry |= runtime.environment_record(device, config.precision, processes)
    directory.write_text(environment, json.dumps({**recorded, "extensions": [*before, entry]}, indent=2))
    directory.write_text(run / directory.CONFIG, to_json(config))
    rollbacks = read_rollbacks(run)
    rate = f"{apply_rollbacks(config, rollbacks).optim.cycles[-1].peak:g}"
    lowered = ", lowered by the run's rollbacks" if rollbacks else ""
    print(
        f"{run} is extended from {planned} to {config.optim.steps} steps: after step {planned} the learning "
        f"rate rises again, to {rate}{lowered}",
        file=sys.stderr,
    )
