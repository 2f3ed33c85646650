"""The initial weights that a study names, whose tensors must stay the same for all of its runs."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TypedDict

from semraft.config import changed, load_config
from semraft.plugins.registry import use_plugins
from semraft.runs.directory import ENVIRONMENT, has_results
from semraft.runs.find import own_weights_file
from semraft.runs.study_layout import START, STUDY
from semraft.storage.hashes import file_sha256
from semraft.storage.paths import is_same_path
from semraft.storage.records import read_json
from semraft.studies.inputs import InputsChanged
from semraft.studies.job import Job
from semraft.studies.study import Study
from semraft.system.notices import option, warn


class _Record(TypedDict, total=False):
    weights_sha256: dict[str, str]


def _file_of(weights: str) -> Path | None:
    return None if weights == START else own_weights_file(weights)


def _current_checksums(study: Study) -> dict[str, str]:
    names = sorted({config.model.weights for config in study.variants.values()})
    return {name: file_sha256(file) for name in names if (file := _file_of(name))}


def _fixed_checksums(study: Study, folder: Path, started: Collection[str]) -> dict[str, str]:
    """Return the recorded checksums of the files from which a run has started."""
    if not (folder / STUDY).exists():
        return {}
    used = {config.model.weights for variant, config in study.variants.items() if variant in started}
    recorded = read_json(folder / STUDY, _Record).get("weights_sha256", {})
    return {name: checksum for name, checksum in recorded.items() if name in used}


def weights_checksums(study: Study, folder: Path, started: Collection[str]) -> dict[str, str]:
    """Return the checksums to record in study.json. `started` names the variants that have a run."""
    return _current_checksums(study) | _fixed_checksums(study, folder, started)


def require_same_weights(
    study: Study, folder: Path, begun: Sequence[Job], unfinished: Sequence[Job], copied: Collection[str]
) -> list[str]:
    """Raise InputsChanged if initial weights have changed, or return warnings if no run will read them.

    Args:
        copied: The names of the weights that are read from an equal copy.
    """
    current = _current_checksums(study)
    changes = []
    for name, checksum in _fixed_checksums(study, folder, {job.variant for job in begun}).items():
        if name in copied or current.get(name, checksum) == checksum:
            continue
        if _is_start_of(
            name, [job for job in begun if study.variants[job.variant].model.weights == name], study
        ):
            continue
        change = f"{name} has changed since the runs of {folder} started from it"
        if not unfinished or not all(has_results(job.run) for job in unfinished):
            raise InputsChanged(f"{change}: restore it, or choose another {option('out')}")
        changes.append(f"{change}, and they resume from their own checkpoints")
        warn(changes[-1])
    return changes


def _is_start_of(weights: str, jobs: Sequence[Job], study: Study) -> bool:
    """Return whether a file holds the tensors that the first of these runs has started from."""
    from semraft.training.records.initial_weights import has_started_from  # It imports torch.

    file = _file_of(weights)
    run = next((job.run for job in jobs if (job.run / ENVIRONMENT).exists()), None)
    with use_plugins(study.plugins):
        return bool(file and run and has_started_from(run, file))


def with_stored_spelling(study: Study, jobs: Sequence[Job]) -> Study:
    """Name equal weights as the stored jobs do, because the runs of a study are compared by name."""
    new_names = {
        variant: c.model.weights for variant, c in study.variants.items() if _file_of(c.model.weights)
    }
    stored_jobs = {job.variant: job for job in jobs if job.variant in new_names and job.config.exists()}
    stored_names = {variant: load_config(job.config).model.weights for variant, job in stored_jobs.items()}
    equal_names = {}
    for variant, name in stored_names.items():
        runs = [job for job in jobs if job.variant == variant]
        if _is_same_file(new_names[variant], name) or _is_start_of(new_names[variant], runs, study):
            equal_names[variant] = name
    variants = dict(study.variants)
    for variant, weights in new_names.items():
        for other in [variant] if variant in stored_names else stored_names:
            if other in equal_names and _is_same_file(weights, new_names[other]):
                variants[variant] = changed(variants[variant], model={"weights": equal_names[other]})
    return replace(study, variants=variants)


def copied_weights(requested_study: Study, stored_study: Study) -> dict[str, str]:
    """Return the file to read for each name that `with_stored_spelling` has given to a copy."""
    files = {}
    for variant, config in requested_study.variants.items():
        name = stored_study.variants[variant].model.weights
        if (file := _file_of(config.model.weights)) and not _is_same_file(config.model.weights, name):
            files[name] = str(file.absolute())
    return files


def _is_same_file(weights: str, other: str) -> bool:
    file, other_file = _file_of(weights), _file_of(other)
    return bool(file and other_file and is_same_path(file, other_file))
