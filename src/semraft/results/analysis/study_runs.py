"""A study's view of its runs, some of which may have been trained for longer than the others."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from semraft.config.json_files import read_settings
from semraft.results.analysis.earlier_run import schedule_before, without_later_records
from semraft.results.analysis.runs import Run
from semraft.results.analysis.steps import at_step, validated_steps
from semraft.results.analysis.study_file import WITHIN_STUDY
from semraft.runs.study_layout import JOBS, START
from semraft.storage.checksums import is_whole

SCHEDULE = ("optim.steps", "optim.restarts")
"""The fields that an extension changes."""


def shared_extensions(run: Run, added_steps: Sequence[int]) -> int:
    """Count the first extensions of a run that have its study's steps and an unchanged peak."""
    rates = {0: run.config.get("optim.learning_rate"), **dict(run.config.get("optim.restarts", []))}
    count = 0
    for entry, steps in zip(run.environment.get("extensions", []), added_steps, strict=False):
        begin = entry["after_step"]
        previous_peak = rates[max(step for step in rates if step < begin)]
        if entry["steps"] != begin + steps or rates.get(begin) != previous_peak:
            break
        count += 1
    return count


def as_planned(runs: Sequence[Run], study: Mapping[str, Any]) -> list[Run]:
    """Return a study's runs as they were at its planned step, or after the extensions that all completed."""
    added_steps = study.get("extensions", [])
    completed = []
    for run in runs:
        ends = [
            schedule_before(run, n)["optim.steps"] for n in range(shared_extensions(run, added_steps) + 1)
        ]
        if reached := validated_steps(run).intersection(ends):
            completed.append(len(reached) - 1)
    planned = [_before_extension(run, min(completed, default=0)) for run in runs]
    return [_until_pause(run, study["stop_after"]) for run in planned] if "stop_after" in study else planned


def _until_pause(run: Run, step: int) -> Run:
    """Let a run end where its study is paused, unless it has trained further."""
    if not run.last_step <= step < run.steps:
        return run
    return replace(run, steps=step, notes=[*run.notes, f"the study pauses it at step {step} of {run.steps}"])


def _before_extension(run: Run, extension: int) -> Run:
    steps = schedule_before(run, extension)["optim.steps"]
    if steps == run.steps:
        return run
    note = f"it was extended to {run.steps} steps, and the study uses its step {steps}"
    if steps in validated_steps(run):
        run = at_step(run, steps)
    return replace(without_later_records(run, steps), notes=[*run.notes, note])


def with_moved_starts(runs: Sequence[Run], study: Path) -> list[Run]:
    """Give the start's checkpoints their present paths, if the study has moved between its runs."""
    starts = {run.path: Path(run.config["model.weights"]).parts for run in runs if _continues(run, study)}
    if len({parts[:-WITHIN_STUDY] for parts in starts.values()}) < 2:
        return list(runs)
    present = {path: str(study.resolve().joinpath(*parts[-WITHIN_STUDY:])) for path, parts in starts.items()}
    return [
        replace(run, config=run.config | {"model.weights": present[run.path]}) if run.path in present else run
        for run in runs
    ]


def _continues(run: Run, study: Path) -> bool:
    """Return whether a run has its initial weights from its study's start."""
    job = study / JOBS / f"{run.path.name}.json"
    is_of_a_start = START in Path(run.config.get("model.weights") or "").parts
    return is_of_a_start and is_whole(job) and read_settings(job).get("model.weights") == START


def protocol_of(study: Mapping[str, Any], runs: Sequence[Run]) -> dict[str, Any]:
    """Return a study's protocol with the extensions that the runs from `as_planned` have."""
    protocol = dict(study["protocol"])
    longest = max(runs, key=lambda run: run.steps)
    if longest.environment.get("extensions"):
        for field in SCHEDULE:
            protocol.pop(field, None)
            if all(run.config[field] == longest.config[field] for run in runs):
                protocol[field] = longest.config[field]
    return protocol
