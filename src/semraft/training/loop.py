"""The training loop, which turns a configuration into a run directory."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import islice
from pathlib import Path

import torch

from semraft import runtime
from semraft.distributed import Processes, StopReason, joined_processes
from semraft.models.kernel_choice import use_kernels
from semraft.ops.kernels.backends import cpu_by_default, has_autocast, without_autocast
from semraft.system.notices import collect_warnings
from semraft.system.workers import is_spawned_worker
from semraft.training.device import training_device
from semraft.training.faults.altered_training import with_alterations
from semraft.training.monitor.gradient_stats import separates_terms
from semraft.training.open_session import open_session
from semraft.training.records.refused_files import record_refused_file
from semraft.training.rehearsal import rehearse
from semraft.training.request import RunRequest, Step
from semraft.training.session import Session


@cpu_by_default()
def train(request: RunRequest) -> Path:
    """Train one run to the last requested step and return its folder.

    If `config.when_worse` asks for it, a run that goes wrong is rolled back to a healthy checkpoint.

    Raises:
        ValueError: The configuration, data, device or folder is unsuitable. Nothing was trained.
        DamagedFile: A training pair is corrupt and `data.damaged` is "refuse".
        OutOfTime: `max_minutes` has passed. The run can be resumed.
        TrainingStopped: The loss or the gradient is not finite, the process received a stop signal, or the
            run went wrong and `config.when_worse` ends it.
    """
    if is_spawned_worker():  # It has imported the module of a user's function.
        raise ValueError("a module starts the training when it is imported")
    config, run = request.config, request.run
    if config.altered:
        request = with_alterations(request)
    if request.validate_only:  # The validation below replaces the usual one, which saves no pairs.
        request = replace(request, config=replace(config, validate_start=False))
    until_s = request.clock() + 60 * request.max_minutes

    def is_late() -> bool:
        return request.clock() >= until_s

    with prepare_process(request) as (device, processes, device_warnings):
        while True:
            with open_session(request, device, processes, is_late, device_warnings) as session:
                if request.validate_only:
                    session.validate(keep_pairs=True)
                    return run
                rehearse(session, request.step)
                if run_steps(session, request.step):
                    return run
            del session  # The next session needs the memory of the graph.
            request = replace(request, resume=True)


@contextmanager
def prepare_process(request: RunRequest) -> Iterator[tuple[torch.device, Processes, list[str]]]:
    """Set up this process for a run, and yield its device, the run's processes and the device's warnings."""
    config = request.config
    with ExitStack() as held:
        held.enter_context(use_kernels(config.kernels))
        held.enter_context(runtime.deterministic_algorithms(config.deterministic))
        with collect_warnings() as device_warnings:
            device = held.enter_context(training_device(config))
        if has_autocast(device):  # The caller's autocast would reach the losses and the backward pass.
            held.enter_context(without_autocast(device))
        runtime.keep_freed_memory()
        processes = held.enter_context(joined_processes(device, request.run))
        held.enter_context(record_refused_file(request.run))
        yield device, processes, device_warnings


def run_steps(session: Session, step: Step) -> bool:
    """Train up to a session's last step. Return False if the run was rolled back and must be resumed."""
    state, config = session.state, session.config
    for batch in islice(session.batches(), max(0, session.last_step - state.step)):
        session.monitor.prepare(state.step + 1)
        separates = separates_terms(config, state.step + 1, state.is_compiled)
        result = step(state, batch, config, separates, session.fast_step)
        stop_reason = session.agree_on_stop_reason()
        is_last = stop_reason is not StopReason.NONE or state.step == session.last_step
        if session.read_rows(result, batch, is_last):
            return False
        session.validate_and_save()
        session.end_if_agreed(stop_reason)
    session.end()
    return True
