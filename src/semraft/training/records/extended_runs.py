"""The checks and records of a run that is extended beyond its planned steps."""

import json
from pathlib import Path

import torch

from semraft import distributed, runtime
from semraft.config import RunConfig, changed, load_config, to_json
from semraft.runs import directory
from semraft.runs.checkpoints import CHECKPOINTS, LAST, checkpoint_name
from semraft.runs.schema import Environment
from semraft.runs.study_layout import study_of
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json
from semraft.system.notices import inform, option
from semraft.system.quoting import shell_command
from semraft.training.records.resuming import has_finished
from semraft.training.state import link_checkpoint


def require_finished_extension(run: Path, config: RunConfig, step: int) -> None:
    """Reject an extension while the last one is unfinished: a requeued command would extend the run twice."""
    known = load_config(run / directory.CONFIG)
    if config.optim.restarts == known.optim.restarts:
        return
    planned, recorded = known.optim.steps, read_json(run / directory.ENVIRONMENT, Environment)
    if step < planned and any(entry["steps"] <= planned for entry in recorded.get("extensions", [])):
        raise ValueError(
            f"{run} is at step {step} of an extension to {planned}: finish it first with "
            f"`{shell_command('semraft', 'train', '--resume', run)}`"
        )


def keep_planned_weights(run: Path, config: RunConfig, step: int) -> None:
    """Name last.pt after its step if an extension would otherwise replace the only copy of a run's result."""
    is_extended = step < config.optim.steps and config.optim.ends_cycle(step)
    is_named = (run / CHECKPOINTS / checkpoint_name(step)).exists()
    if is_extended and not is_named and has_finished(run, step):
        link_checkpoint(run / LAST, checkpoint_name(step))


def record_extension(
    run: Path, config: RunConfig, device: torch.device, processes: distributed.Processes
) -> None:
    """Record the plan of an extended run. Nothing is written if `config` adds no learning-rate cycle.

    The earlier plan stays in `optim.restarts`. environment.json gets an entry under `extensions` with the
    time, the steps, the versions and the hardware. config.json is written last, so an interrupted command
    leaves the run unextended and can be repeated.
    """
    known, environment = load_config(run / directory.CONFIG), run / directory.ENVIRONMENT
    if config.optim.restarts == known.optim.restarts:
        return
    planned, recorded = known.optim.steps, read_json(environment, Environment)
    before = [entry for entry in recorded.get("extensions", []) if entry["steps"] <= planned]
    entry = {"after_step": planned, "steps": config.optim.steps}
    entry |= runtime.environment_record(device, config.precision, processes)
    write_text(environment, json.dumps({**recorded, "extensions": [*before, entry]}, indent=2))
    study = study_of(run)
    if study:  # The study compares the micro-batches of its planned steps.
        config = changed(config, optim={"micro_batch": known.optim.micro_batch})
    write_text(run / directory.CONFIG, to_json(config))
    inform(f"{run} is extended from {planned} to {config.optim.steps} steps, in a new learning-rate cycle")
    if study:
        inform(
            f"the study {study} keeps comparing the scores of its planned step; `semraft study run` with "
            f"{option('extend')} extends all its runs"
        )
