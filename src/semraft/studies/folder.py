"""The record of a study in its folder, and the changes that a started study accepts."""

import json
from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from semraft.config import load_config
from semraft.config.resumable import settings_of
from semraft.results.analysis.study_file import read_study, selected_variants
from semraft.runs.directory import CONFIG, has_results
from semraft.runs.study_layout import JOBS, RUNS, START, STUDY, parse_run_name, run_name
from semraft.storage.atomic import write_text
from semraft.storage.identity import Identity, identify_inputs
from semraft.storage.output_file import OutputFile
from semraft.storage.output_places import require_unused
from semraft.storage.output_tree import OutputExists
from semraft.studies.changed_protocol import find_changed_settings, require_same_protocol
from semraft.studies.job import Job
from semraft.studies.study import OptionalReferences, Study, with_seeds
from semraft.studies.weights import weights_checksums
from semraft.system.notices import option
from semraft.training.records.release import release_of_study


def load_stored_study(folder: Path) -> Study:
    """Rebuild the study that a folder holds from its study.json and the configurations of its jobs."""
    stored = read_study(folder)
    seeds = tuple(stored["seeds"])
    variants = {
        name: load_config(folder / JOBS / f"{run_name(name, seeds[0])}.json") for name in stored["variants"]
    }
    return Study(
        **{name: stored[name] for name in ("name", "about", "base", "question", "metric")},
        against=(OptionalReferences if stored.get("optional_references") else dict)(stored["against"]),
        variants=variants,
        seeds=seeds,
        may_differ=tuple(settings_of(variants[stored["base"]])),
        start=load_stored_study(folder / START) if "start" in stored else None,
        note=stored.get("note", ""),
    )


def started_runs(folder: Path) -> list[tuple[str, int]]:
    """Return the variant and the seed of each run that a folder holds, finished or not."""
    runs = []
    for run in sorted(folder.glob(f"{RUNS}/*-seed*")):
        variant, seed = parse_run_name(run)
        if seed.isdecimal() and ((run / CONFIG).exists() or has_results(run)):
            runs.append((variant, int(seed)))
    return runs


def started_variants(folder: Path) -> set[str]:
    """Return the variants of which a folder holds a run."""
    return {variant for variant, _ in started_runs(folder)}


def with_started_seeds(study: Study, folder: Path, seeds: Sequence[int] = ()) -> Study:
    """Give a study and its start the requested seeds and those with a run, which must be reported too.

    Args:
        study: The study with the seeds of its definition, which tell whether all seeds share one start.
        seeds: The requested seeds. Default: the study's.
    """
    seeds = seeds or study.seeds
    if (folder / STUDY).exists():
        started = [job.seed for job in _started_jobs(folder) if job.config.exists()]
        kept = {*seeds, *(seed for _, seed in started_runs(folder))}
        stored = [seed for seed in read_study(folder)["seeds"] if seed in kept]
        seeds = list(dict.fromkeys((*stored, *seeds, *started)))
    chosen = with_seeds(study, seeds)
    if study.start and chosen.start:
        return replace(chosen, start=with_started_seeds(study.start, folder / START, chosen.start.seeds))
    return chosen


def _started_jobs(folder: Path) -> list[Job]:
    """Return the jobs of `started_runs`, for the paths of their files."""
    return [Job(study=folder, variant=variant, seed=seed, steps=0) for variant, seed in started_runs(folder)]


def record_started_runs(folder: Path) -> None:
    """Add the runs to study.json that it lacks, because a command with another selection has rewritten it."""
    stored = read_study(folder)
    jobs = [job for job in _started_jobs(folder) if job.variant in stored["variants"] and job.config.exists()]
    seeds = list(dict.fromkeys((*stored["seeds"], *(job.seed for job in jobs))))
    skipped = [name for name in stored.get("skipped", []) if all(job.variant != name for job in jobs)]
    if (seeds, skipped) != (stored["seeds"], stored.get("skipped", [])):
        _write_study(folder, stored | {"seeds": seeds, "skipped": skipped})


def stored_extensions(folder: Path) -> list[int]:
    """Return the number of steps that each extension has added to the runs in a folder."""
    is_started = (folder / STUDY).exists() and started_runs(folder)
    return list(read_study(folder).get("extensions", [])) if is_started else []


def open_report(folder: Path, overwrite: bool) -> OutputFile:
    """Return the page of a study as an output."""
    page = folder / "report.html"
    return OutputFile(page, "report", overwrite, Identity(data=identify_inputs([folder], page), request={}))


def require_same_study(folder: Path, study: Study) -> None:
    """Raise a ValueError if a study changes or lacks a variant or a seed that has a run in the folder."""
    started = started_runs(folder)
    if not (folder / STUDY).exists():
        if not started:
            require_unused([folder / "summary.json", folder / "report.html"])
        return
    old = read_study(folder)  # This also refuses another program's file.
    if not started:
        return
    require_same_protocol(folder, _compare_with_stored(folder, study))
    if old["name"] != study.name or old["base"] != study.base:
        raise OutputExists(
            f"{folder} holds study {old['name']} with base {old['base']}: choose another {option('out')}"
        )
    jobs = _recorded_jobs(folder)
    gone = [f"variant {job.variant}" for job in jobs if job.variant not in study.variants]
    gone += [f"seed {job.seed}" for job in jobs if job.seed not in study.seeds]
    if gone:
        raise OutputExists(
            f"{folder} holds runs of {', '.join(dict.fromkeys(gone))}, which the study no longer has: every "
            f"run must be reported, so restore them, choose another {option('out')}"
        )


def _recorded_jobs(folder: Path) -> list[Job]:
    """Return the started jobs whose variant and seed are listed in study.json."""
    stored = read_study(folder)
    return [
        job
        for job in _started_jobs(folder)
        if job.variant in stored["variants"] and job.seed in stored["seeds"]
    ]


def _compare_with_stored(folder: Path, study: Study, prefix: str = "") -> list[tuple[str, str]]:
    """Compare the started variants of a study and of its start, because an option changes both."""
    if not (folder / STUDY).exists():
        return []
    of_start = _compare_with_stored(folder / START, study.start, f"{prefix}{START}/") if study.start else []
    return [*find_changed_settings(study, _recorded_jobs(folder), prefix), *of_start]


def store_study(
    folder: Path, study: Study, only: Collection[str] | None = None, extensions: Sequence[int] | None = None
) -> None:
    """Write study.json, after checking that the folder does not hold a different study.

    Args:
        only: The selected variants. Those that were never selected are recorded as skipped, so that they do
            not count as unfinished.
        extensions: The steps of all extensions. Default: the stored ones.
    """
    require_same_study(folder, study)
    started = started_variants(folder)
    selected = {*(study.variants if only is None else only), *started}
    if started and (folder / STUDY).exists() and "skipped" in (old := read_study(folder)):
        selected.update(selected_variants(old))
    content = study.to_json()
    content["skipped"] = [name for name in study.variants if name not in selected]
    content["release"] = release_of_study(folder)
    added_steps = stored_extensions(folder) if extensions is None else list(extensions)
    if added_steps:
        content["extensions"] = added_steps
    if checksums := weights_checksums(study, folder, started):
        content["weights_sha256"] = checksums
    folder.mkdir(parents=True, exist_ok=True)
    _write_study(folder, content)


def _write_study(folder: Path, content: dict[str, Any]) -> None:
    write_text(folder / STUDY, json.dumps(content, indent=2) + "\n")
