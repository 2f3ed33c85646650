"""Decide from the files that a run still has whether it is finished, continues or starts again.

The command, the function and the study all ask this module. It imports torch only to look into a checkpoint.
"""

from dataclasses import replace
from pathlib import Path
from typing import Literal

from semraft.config import RunConfig
from semraft.runs.checkpoints import (
    BEST,
    CHECKPOINTS,
    LAST,
    checkpoint_name,
    is_last_validated,
    numbered_checkpoints,
)
from semraft.runs.directory import ENVIRONMENT, METRICS, SAVING, has_results
from semraft.runs.find import own_weights_file
from semraft.runs.schema import Environment, MetricsLine
from semraft.runs.study_layout import STUDY, Membership, outermost_study, study_of
from semraft.storage.hashes import file_sha256
from semraft.storage.records import read_json, read_lines
from semraft.system.files import link_file, when_closed
from semraft.system.notices import inform, option, warn
from semraft.system.quoting import shell_command
from semraft.training.records.environment import read_environment

Resumption = Literal["finished", "continue", "restart"]


def logged_splits(run: Path) -> dict[int, set[str]]:
    """Return the splits that have a line in metrics.jsonl, by step."""
    splits: dict[int, set[str]] = {}
    # A run that resumes replaces the file, during which Windows cannot open it.
    for line in when_closed(lambda: read_lines(run / METRICS, MetricsLine)).records:
        splits.setdefault(line["step"], set()).add(line["split"])
    return splits


def has_finished(run: Path, steps: int) -> bool:
    """Return whether a run has completed its validation after `steps`, whichever checkpoints it has kept."""
    logged = logged_splits(run)
    environment = read_environment(run)
    if not logged.get(steps, set()).issuperset(environment.get("data", {}).get("validation", ())):
        return False
    if is_last_validated(run, steps) or max(logged, default=0) > steps:
        return True
    if steps not in logged or (run / SAVING).exists():
        return False
    if any(entry["after_step"] == steps for entry in environment.get("extensions", [])):
        return True  # last.pt may hold a later step than the log.
    if not (run / LAST).exists():
        return has_results(run)
    # The user may have set last.pt back to an earlier step.
    return not (run / CHECKPOINTS / checkpoint_name(steps)).exists() and _step_of(run / LAST) == steps


def plan_resumption(run: Path, steps: int) -> Resumption:
    """Return what resuming a run up to `steps` means. A run with last.pt continues, even for no step."""
    if (run / LAST).exists():
        return "continue"
    if has_finished(run, steps):
        return "finished"
    return "continue" if has_results(run) else "restart"


def check_initial_weights(run: Path, weights: str, steps: int) -> None:
    """Warn if the file of a run's initial weights has other tensors than the run started from.

    Raises:
        ValueError: The run is finished, so it would pass for the result of the new weights.
    """
    file = own_weights_file(weights)
    if file is None or not has_results(run):
        return
    if read_environment(run).get("weights_sha256") in (None, file_sha256(file)):
        return
    from semraft.training.records.initial_weights import has_started_from

    if has_started_from(run, file):
        return
    change = f"{file} has changed since {run} started from it"
    if has_finished(run, steps):
        raise ValueError(f"{change}: restore it, or choose another {option('output')}")
    warn(f"{change}, and the run resumes from its own checkpoint")


def find_latest_checkpoint(run: Path) -> Path:
    """Return last.pt, or else another checkpoint of the last logged step.

    Raises:
        ValueError: There is none. Going back to an earlier step discards scores, so the user must choose it.
    """
    if (run / LAST).exists():
        return run / LAST
    by_step = numbered_checkpoints(run, "sound") | numbered_checkpoints(run, "step")
    if (best_step := _step_of(run / BEST)) is not None:
        by_step.setdefault(best_step, run / BEST)
    remedy = "move the run's folder away to train it again"
    if by_step:
        step = max(by_step)
        if step == max(logged_splits(run), default=None):
            return by_step[step]
        remedy = f"copy {by_step[step]} to that name to repeat the steps after {step}"
    raise ValueError(f"{run / LAST} is missing, and the run has results: restore that file, or {remedy}")


def restore_last_checkpoint(run: Path) -> None:
    """Give the result of `find_latest_checkpoint` the name last.pt too."""
    if (latest := find_latest_checkpoint(run)) != run / LAST:
        link_file(latest, run / LAST)
        inform(f"{run / LAST} was missing, and is restored from {latest.name}")


def extend_run(run: Path, config: RunConfig, steps: int, peak: float | None) -> RunConfig:
    """Return a run's configuration with more steps.

    Raises:
        ValueError: The run has no checkpoint, other runs start from it, or its study plans another extension.
    """
    if not has_results(run):
        start = shell_command("semraft", "train", "--resume", run)
        raise ValueError(f"{run} has no checkpoint to extend: start it with `{start}`")
    if (study := study_of(run)) and outermost_study(study) != study:
        raise ValueError(
            f"{run} holds the initial weights of the study {study.parent}: copy its folder, and extend "
            "the copy"
        )
    if peak and config.model.has_frozen_flow and config.optim.head_lr:
        # Only the heads learn, but a cycle stores the peak of the flow's rate.
        peak *= config.optim.learning_rate / config.optim.head_lr
    optim = config.optim.extended(steps, peak)
    planned = _planned_extension(study, run, config) if study else None
    if planned and optim != config.optim.extended(planned):
        raise ValueError(
            f"the study {study} will extend {run.name} by {planned} steps at its previous peak: finish that "
            "with `semraft study run`, or copy the run's folder and extend the copy"
        )
    return replace(config, optim=optim)


def _planned_extension(study: Path, run: Path, config: RunConfig) -> int | None:
    """Return the steps of the first extension of a study that one of its runs has not begun."""
    entries = read_json(run / ENVIRONMENT, Environment).get("extensions", [])
    begun = sum(entry["steps"] <= config.optim.steps for entry in entries)
    return next(iter(read_json(study / STUDY, Membership).get("extensions", [])[begun:]), None)


def _step_of(checkpoint: Path) -> int | None:
    """Return the step that a checkpoint holds, or None if it is missing or corrupt."""
    if not checkpoint.exists():
        return None
    from semraft.training.state import UNREADABLE, load_checkpoint

    try:
        return load_checkpoint(checkpoint)["step"]
    except UNREADABLE:
        return None
