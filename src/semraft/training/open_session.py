"""Opening and closing of a training session: its checks, its first files, and the checkpoint on exit."""

import json
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path
from typing import Any, cast

import torch

from semraft import distributed, runtime
from semraft.config import OptimConfig, RunConfig, load_config, to_json
from semraft.config.loss_warmup import describe_idle_terms
from semraft.config.run_span import require_start_step
from semraft.data.checks.zeros import refuse_unknown_zeros
from semraft.data.loader import TrainingBatch, usable_workers
from semraft.distributed import TrainingFailed, TrainingStopped, by_all
from semraft.evaluation.export.private_names import portable_history
from semraft.evaluation.training_overlap import scene_records
from semraft.evaluation.validate import Validation
from semraft.losses.shares import NoGradient
from semraft.losses.terms import TERMS
from semraft.models.trained_code import describe_other_equations, layers_of
from semraft.models.training_history import history_of, history_of_run
from semraft.ops.class_lists import class_records, has_other_ids
from semraft.plugins.records import recorded_plugins, require_parts, used_plugins
from semraft.results.diagnosis.rollback import apply_rollbacks, read_rollbacks
from semraft.runs import directory
from semraft.runs.find import own_weights_file
from semraft.runs.lock import LOCK, lock_run
from semraft.runs.schema import ClassEntry, CodeEdits, RunData, warnings_of
from semraft.runs.study_layout import find_scenes, study_of
from semraft.storage.atomic import write_text
from semraft.storage.hashes import file_sha256
from semraft.storage.identity import ACCEPTS_EDITS
from semraft.storage.output_places import require_output_folder
from semraft.storage.own_code import find_edits
from semraft.system.extras import install_command
from semraft.system.notices import collect_warnings, inform, option, warn
from semraft.system.progress_bar import ProgressBar
from semraft.training import run_data
from semraft.training.checks.dead_terms import find_dead_terms
from semraft.training.checks.decoder_classes import label_warnings, settle_classes
from semraft.training.checks.gradient_checks import try_shares
from semraft.training.checks.plugin_checks import try_plugin_parts, try_validation_pair
from semraft.training.checks.start_plan import describe_start
from semraft.training.checks.validation_pairs import separate_validation
from semraft.training.checks.weight_warnings import weight_warnings
from semraft.training.decoded_fields import for_training, for_validation
from semraft.training.fast_step import FastStep
from semraft.training.faults.altered_training import draw_seed
from semraft.training.faults.fault_config import UNSCALED_MASK
from semraft.training.faults.unscaled_mask import remove_factor
from semraft.training.fixed_pairs import FixedPairs
from semraft.training.head_training import head_warnings, record_frame_height
from semraft.training.monitor.empty_steps import EmptySteps
from semraft.training.monitor.monitor import Monitor
from semraft.training.plan import plan_steps
from semraft.training.progress.clearml_tracker import ClearMLSession, check_credentials
from semraft.training.progress.run_timer import RunTimer, loading_remedy
from semraft.training.records.code_changes import record_code_changes, require_same_code
from semraft.training.records.data_changes import record_new_files, require_same_data
from semraft.training.records.environment import (
    add_warnings,
    editing_environment,
    read_environment,
    record_plan,
)
from semraft.training.records.extended_runs import (
    keep_planned_weights,
    record_extension,
    require_finished_extension,
)
from semraft.training.records.initial_weights import tensors_digest, weights_without_heads
from semraft.training.records.provenance import fingerprints
from semraft.training.records.refused_files import read_refused_files
from semraft.training.records.release import describe_other_release, release_of_run, selected_other_pairs
from semraft.training.records.resuming import restore_last_checkpoint
from semraft.training.records.video_encoders import record_video_encoder
from semraft.training.recovery import keep_start
from semraft.training.rehearsal import with_rehearsed_batches
from semraft.training.request import RunRequest
from semraft.training.required_roles import roles_of_run
from semraft.training.session import Session, asked_to_stop, next_batch
from semraft.training.shared_batch_norm import share_batch_norm
from semraft.training.state import TrainingState, initial_state, resolve_config, resumed_model


@contextmanager
def open_session(
    request: RunRequest,
    device: torch.device,
    processes: distributed.Processes,
    is_late: Callable[[], bool],
    device_warnings: Sequence[str] = (),
) -> Iterator[Session]:
    """Open a new or resumed run for training. The warnings of the device's trial join the run's record."""
    asked, run, resume = request.config, request.run, request.resume
    with ExitStack() as held, ExitStack() as starting:
        issued = starting.enter_context(collect_warnings())
        is_locked = processes.is_main and (resume or (run / LOCK).exists())
        with by_all(processes):
            if is_locked:
                held.enter_context(lock_run(run))
            if resume and processes.is_main:
                restore_last_checkpoint(run)
        with by_all(processes):
            session, record, changes = _prepare(request, device, processes, is_late, held)
            if UNSCALED_MASK in asked.altered and not resume:
                remove_factor(asked.model.weights, session.state)
        with by_all(processes):
            without_gradient = _try_first_batch(session, resume)
        with by_all(processes):  # Nothing is written until every process has passed its checks.
            if processes.is_main and not is_locked:
                held.enter_context(lock_run(run))
            # A function may have imported further files in the trial.
            session.state.plugins = used_plugins(replace(session.config, loss=asked.loss))
            if processes.is_main:
                _write_records(session, request, device, record, changes, without_gradient)
            _open_outputs(session, device, held)
        share_batch_norm(session.state, session.config, device, processes.is_main)
        steps_left = session.last_step - session.state.step
        plan = session.state.plan = plan_steps(session.state, session.config, device, steps_left)
        session.fast_step = FastStep(form=plan["form"], loss=session.config.loss)
        starting.close()
        with by_all(processes):
            if processes.is_main and session.state.step < session.config.optim.steps:
                record_plan(run, plan, [*device_warnings, *issued])
        session.state.share(device)
        session.state.model.train()
        try:
            session.state.end_step()
            session.validate_start()
            yield session
        except BaseException as error:
            if isinstance(error, NoGradient):
                session.monitor.judge(stopped=True)
                raise TrainingFailed(str(error)) from error
            session.save_on_exit(error)
            if session.is_asked() and study_of(run):
                (run / directory.INTERRUPTED).touch()
            if isinstance(error, KeyboardInterrupt):
                raise TrainingStopped(session.stopped()) from None
            raise


def _prepare(
    request: RunRequest,
    device: torch.device,
    processes: distributed.Processes,
    is_late: Callable[[], bool],
    held: ExitStack,
) -> tuple[Session, dict[str, Any] | None, list[str]]:
    """Read the data, the weights and the first batch, and run every check that can reject the run.

    Everything that must be closed at the end of the session is added to `held`.

    Returns:
        A session that has written nothing yet, the content of environment.json if this process begins the
            run, and the changes of its data with which a run resumes.
    """
    asked, run, resume = request.config, request.run, request.resume
    config = _checked_config(request, device, processes.is_main)
    required = roles_of_run(run, config, resume)
    scenes = find_scenes(run)
    training, weights = run_data.checked_training_data(config, required, scenes)
    validation, left_out = run_data.checked_validation_data(config, required, scenes)
    if not resume:  # A run keeps the meaning that its zeros had when it began.
        for dataset in (*training, *(dataset for dataset, _ in validation.values())):
            refuse_unknown_zeros(dataset)
    recorded: RunData = read_environment(run).get("data", {}) if resume else {}
    validation = separate_validation(run, config.data, training, validation, recorded)
    if recorded and config.data.root != load_config(run / directory.CONFIG).data.root:
        run_data.require_same_roots(config.data, validation, recorded)
    validation = run_data.without_left_out(validation, recorded)
    validation = {**validation, **run_data.training_draws(config.data, training)}
    changes = []
    if recorded and processes.is_main:
        refused = read_refused_files(run)
        release = release_of_run(run)
        damaged = "skip" if selected_other_pairs(release) else config.data.damaged
        changes = require_same_data(recorded, training, validation, damaged, refused, config)
        if notice := describe_other_release(release):
            warn(notice)
            changes.append(notice)
    seed = draw_seed(config)
    data = replace(config.data, workers=runtime.loader_workers(config.data.workers, device))
    workers = usable_workers(training, data, config.optim.batch // processes.count)
    data = replace(data, workers=workers)
    model = resumed_model(config.model, run) if resume else config.model
    # A resumed run's optimizer has the parameters of all terms, including terms that a rollback has dropped.
    state = initial_state(replace(config, model=model, loss=asked.loss), device)
    if not resume:
        state.step = config.start_step
        record_frame_height([state.model, state.scored], config, training)
    record = None
    if resume:
        state.restore(run)
        state.forget_terms(term.name for term in asked.loss.terms if term not in config.loss.terms)
        require_finished_extension(run, asked, state.step)
    training = settle_classes(state, config, training, resume, processes.is_main)
    if processes.is_main and not resume:
        record = runtime.environment_record(device, config.precision, processes)
        record["loader_workers"] = workers
        initial = weights_without_heads(state.model)
        record["fingerprints"] = fingerprints(config, initial, for_training(training, config), weights, seed)
        if file := own_weights_file(config.model.weights):
            record["weights_sha256"] = file_sha256(file)
            record["initial_tensors"] = tensors_digest(file)
        record["history"] = history_of(config.model.weights)
        record |= run_data.data_record(training, validation, left_out, config)
        record["data"]["required"] = required
        record["data"]["trained_scenes"] = scene_records(config.data, training)
        record["warnings"] += label_warnings(config, training)
        _add_setup(record, config, state, validation)
    if not request.has_own_loop:
        training = for_training(training, config)
    validation = for_validation(validation, config)
    # From here on a signal must stop the session cleanly, because loader workers must be shut down.
    is_asked = held.enter_context(asked_to_stop(processes))

    def batches_after(optim: OptimConfig, step: int) -> Generator[TrainingBatch]:
        return request.open_batches(
            training, weights, data, seed, optim, step, processes.rank, processes.count, device
        )

    source = with_rehearsed_batches(batches_after, config, state.step)
    held.enter_context(closing(source))
    first = next_batch(source)
    if isinstance(first, Exception):
        raise first
    session = Session(
        run=run,
        config=config,
        processes=processes,
        state=state,
        source=source,
        workers=workers,
        upcoming=first,
        validation=validation,
        fixed_pairs=FixedPairs(config=config, datasets=training, weights=weights, seed=seed),
        empty_steps=EmptySteps(config, training),
        is_late=is_late,
        is_asked=is_asked,
        saved_step=state.step,
        last_step=request.last_step,
    )
    return session, record, changes


def _try_first_batch(session: Session, resume: bool) -> list[str]:
    """Run the trials that need a batch, and return the terms that had no gradient."""
    if not isinstance(session.upcoming, TrainingBatch):
        return []
    try_plugin_parts(session.state, session.upcoming.batch, session.config)
    try_shares(session.state, session.upcoming.batch, session.config)
    try_validation_pair(session.state, session.validation, session.config)
    # A resumed run has had this trial, unless its code has changed.
    return find_dead_terms(session) if not resume or ACCEPTS_EDITS.get() else []


def _write_records(
    session: Session,
    request: RunRequest,
    device: torch.device,
    record: dict[str, Any] | None,
    changes: list[str],
    without_gradient: list[str],
) -> None:
    """Write the records of a new run, or bring those of a resumed one up to date."""
    run, config, state = session.run, session.config, session.state
    inform(runtime.describe_device(device, config.precision, session.processes, session.workers))
    if record is None:
        state.truncate_records(run)
        with editing_environment(run) as environment:
            record_code_changes(environment, state, config, without_gradient)
            add_warnings(environment, changes)
            record_new_files(environment, session.validation, config)
        keep_planned_weights(run, request.config, state.step)
        record_extension(run, request.config, device, session.processes)
    else:
        if not request.validate_only:
            inform(f"plan: {describe_start(config, session.last_step)}")
        _write_run(run, config, record | _describe_code(state, without_gradient))
    with editing_environment(run) as environment:
        if state.step < config.optim.steps:
            record_video_encoder(environment, config.data, state.step)
        if has_other_ids(state.model.class_list):  # A report draws the saved pairs with these classes.
            environment["classes"] = cast(list[ClassEntry], class_records(state.model.class_list))
    state._history = portable_history(history_of_run(run))
    if record is not None:
        keep_start(state, run, config)


def _open_outputs(session: Session, device: torch.device, held: ExitStack) -> None:
    """Give a session its trackers, its monitor, its timer and its progress bar."""
    run, config, state = session.run, session.config, session.state
    is_main = session.processes.is_main
    if is_main and config.tracker == "clearml":
        session.clearml = ClearMLSession(run, state.step + 1, config.clearml_project)
    clearml = session.clearml
    if is_main:
        writers = [clearml] if clearml else []
        session.tracker = held.enter_context(directory.Tracker(run, state.step + 1, writers))
    if clearml:  # This runs on exit, before the tracker closes the task.
        held.push(lambda _, error, __: clearml.record_outcome(error, state.step == config.optim.steps))
    session.monitor = Monitor(run=run, config=config, state=state, tracker=session.tracker)
    remedy = loading_remedy(session.fixed_pairs.datasets, session.workers, device)
    session.timer = RunTimer(run if is_main else None, remedy)
    if state.step < config.optim.steps:  # A finished run keeps its file.
        held.callback(session.timer.write)
    progress = ProgressBar(total=config.optim.steps, initial=state.step, unit="step", disable=not is_main)
    session.progress = held.enter_context(progress)


def _checked_config(request: RunRequest, device: torch.device, is_main: bool) -> RunConfig:
    """Resolve a configuration, and check its plugins, its folder and its tracker."""
    asked, run, resume = request.config, request.run, request.resume
    require_start_step(asked)
    require_parts(asked, recorded_plugins(run) if resume else ())
    if resume:
        require_same_code(run, asked)
    if asked.precision == "float16" and device.type == "cpu" and (resume or study_of(run)):
        raise ValueError(
            f"{run} trains in float16, which needs a GPU: use one, or start again in a new folder"
        )
    config = resolve_config(apply_rollbacks(asked, read_rollbacks(run)), device)
    if not resume:
        directory.require_new_run(run, to_json(config))
        if is_main:
            require_output_folder(run, "output")
    if config.tracker == "clearml" and find_spec("clearml") is None:
        raise ValueError(f"{option('tracker', 'clearml')} needs ClearML: {install_command('clearml')}")
    if config.tracker == "clearml" and is_main:
        check_credentials()
    return config


def _add_setup(
    record: dict[str, Any], config: RunConfig, state: TrainingState, validation: Validation
) -> None:
    """Add the terms on labels and the warnings about the network to the content of a new environment.json."""
    record["warnings"] += describe_idle_terms(config.loss.terms, config.optim.steps)
    record["warnings"] += weight_warnings(config, state.model, validation)
    record["warnings"] += head_warnings(config, state.model)
    if other := describe_other_equations(state.model):
        record["warnings"].append(f"{other}, so the run starts with another flow than theirs")
    if state.plugins:
        names = [chosen.name for chosen in config.loss.terms]
        record["label_terms"] = [name for name in names if {"labels1", "labels2"} & {*TERMS[name].needs}]


def _describe_code(state: TrainingState, without_gradient: list[str]) -> dict[str, Any]:
    """Return the entries of a new environment.json on the code that has run in the trial."""
    edits = [CodeEdits(after_step=0, files=find_edits())]
    record: dict[str, Any] = {"plugins": state.plugins} if state.plugins else {}
    record["layers"] = sorted(layers_of(state.model))
    return record | {"edits": edits, "terms_without_gradient": without_gradient}


def _write_run(run: Path, config: RunConfig, record: dict[str, Any]) -> None:
    """Write the records of a new run, and print its warnings."""
    directory.create_run(run, to_json(config))
    write_text(run / directory.ENVIRONMENT, json.dumps(record, indent=2))
    for warning in warnings_of(record):
        warn(warning)
