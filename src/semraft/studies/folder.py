"""The record of a study in its folder, and the changes that a started study accepts."""

import json
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

from semraft.results.analysis.study_file import planned_runs, read_study
from semraft.runs.study_layout import START, STUDY
from semraft.storage.atomic import write_text
from semraft.storage.identity import Identity, identify_inputs
from semraft.storage.output_file import OutputFile
from semraft.storage.output_places import require_unused
from semraft.studies.changed_protocol import find_changed_settings, require_same_protocol
from semraft.studies.job import Job
from semraft.studies.stored_study import (
    load_stored_study,
    started_runs,
    started_variants,
    with_stored_variants,
)
from semraft.studies.study import Study
from semraft.studies.weights import weights_checksums
from semraft.training.records.release import release_of_study


def _started_jobs(folder: Path) -> list[Job]:
    """Return the jobs of `started_runs`, for the paths of their files."""
    return [Job(study=folder, variant=variant, seed=seed, steps=0) for variant, seed in started_runs(folder)]


def record_started_runs(folder: Path) -> None:
    """Add the runs to study.json that it lacks, because a command with another selection has rewritten it."""
    started = [(job.variant, job.seed) for job in _started_jobs(folder) if job.config.exists()]
    if not set(started) <= set(planned_runs(read_study(folder))):
        store_study(folder, load_stored_study(folder), ())


def stored_extensions(folder: Path) -> list[int]:
    """Return the number of steps that each extension has added to the runs in a folder."""
    is_started = (folder / STUDY).exists() and started_runs(folder)
    return list(read_study(folder).get("extensions", [])) if is_started else []


def open_report(folder: Path, overwrite: bool) -> OutputFile:
    """Return the page of a study as an output."""
    page = folder / "report.html"
    return OutputFile(page, "report", overwrite, Identity(data=identify_inputs([folder], page), request={}))


def require_same_study(folder: Path, study: Study) -> None:
    """Raise a ValueError if a study changes a variant that has a run in the folder, or the base of one."""
    if not (folder / STUDY).exists():
        if not started_runs(folder):
            require_unused([folder / "summary.json", folder / "report.html"])
        return
    read_study(folder)  # This refuses another program's file.
    require_same_protocol(folder, _compare_with_stored(folder, study), study)


def _compare_with_stored(folder: Path, study: Study, prefix: str = "") -> list[tuple[str, str]]:
    """Compare the started variants of a study and of its start, because an option changes both."""
    if not (folder / STUDY).exists():
        return []
    stored = read_study(folder)
    jobs = [job for job in _started_jobs(folder) if job.variant in stored["variants"]]
    if any(job.variant not in study.used_variants for job in jobs):
        # Only the base shows whether the runs of another study share the protocol, even if it has no run.
        jobs.append(Job(study=folder, variant=stored["base"], seed=stored["seeds"][0], steps=0))
    of_start = _compare_with_stored(folder / START, study.start, f"{prefix}{START}/") if study.start else []
    return [*find_changed_settings(study, jobs, prefix), *of_start]


def store_study(
    folder: Path, study: Study, only: Collection[str] | None = None, extensions: Sequence[int] | None = None
) -> None:
    """Write study.json, after checking that the folder does not hold a different study.

    Args:
        only: The selected variants, whose planned seeds become the requested ones. The other variants keep
            their plan, and every run that has started stays in it.
        extensions: The steps of all extensions. Default: the stored ones.
    """
    require_same_study(folder, study)
    started = started_variants(folder)
    selected = study.variants if only is None else only
    planned = [(name, seed) for name in selected for seed in study.requested_seeds(name)]
    planned += started_runs(folder)
    stored = {}
    if started and (folder / STUDY).exists():
        study = with_stored_variants(study, folder, started)  # Another command may have added them by now.
        stored = read_study(folder)
        if "skipped" in stored:
            planned += [(name, seed) for name, seed in planned_runs(stored) if name not in selected]
    content = study.to_json()
    content |= _describe_plan(study, planned)
    if "stop_after" in stored:
        content["stop_after"] = stored["stop_after"]
    content["release"] = release_of_study(folder)
    added_steps = stored_extensions(folder) if extensions is None else list(extensions)
    if added_steps:
        content["extensions"] = added_steps
    if checksums := weights_checksums(study, folder, _started_jobs(folder)):
        content["weights_sha256"] = checksums
    folder.mkdir(parents=True, exist_ok=True)
    write_text(folder / STUDY, json.dumps(content, indent=2) + "\n")


def _describe_plan(study: Study, runs: Sequence[tuple[str, int]]) -> dict[str, Any]:
    """Return the entries of study.json from which `planned_runs` derives these runs."""
    seeds = list(dict.fromkeys((*study.seeds, *(seed for name, seed in runs if name in study.variants))))
    by_variant = {name: [seed for seed in seeds if (name, seed) in runs] for name in study.variants}
    entries: dict[str, Any] = {
        "seeds": seeds,
        "skipped": [name for name in by_variant if not by_variant[name]],
    }
    if fewer := {name: own for name, own in by_variant.items() if own and own != seeds}:
        entries["variant_seeds"] = fewer
    return entries
