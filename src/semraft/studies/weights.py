"""The files of initial weights that a study names, which must stay the same for all of its runs."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TypedDict

from semraft.config import changed, load_config
from semraft.notices import option, warn
from semraft.runs.directory import has_results
from semraft.runs.find import own_weights_file
from semraft.runs.study_layout import START, STUDY
from semraft.storage.hashes import file_sha256
from semraft.storage.paths import is_same_path
from semraft.storage.records import read_json
from semraft.studies.job import Job
from semraft.studies.study import Study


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
    study: Study, folder: Path, started: Collection[str], unfinished: Sequence[Job]
) -> None:
    """Raise a ValueError if initial weights have changed. Runs that only resume do not read them."""
    current = _current_checksums(study)
    for name, checksum in _fixed_checksums(study, folder, started).items():
        if current.get(name, checksum) == checksum:
            continue
        change = f"{name} has changed since the runs of {folder} started from it"
        if not unfinished or not all(has_results(job.run) for job in unfinished):
            raise ValueError(f"{change}: restore it, or choose another {option('out')}")
        warn(f"{change}, and they resume from their own checkpoints")


def with_stored_spelling(study: Study, jobs: Sequence[Job]) -> Study:
    """Name each file of weights as the stored jobs do, because the runs of a study are compared by name."""
    files = {variant: file for variant, c in study.variants.items() if (file := _file_of(c.model.weights))}
    stored = {job.variant: job for job in jobs if job.variant in files and job.config.exists()}
    names = {variant: load_config(job.config).model.weights for variant, job in stored.items()}
    variants = dict(study.variants)
    for variant, file in files.items():
        for name in [names[variant]] if variant in names else names.values():
            if (other := _file_of(name)) and is_same_path(file, other):
                variants[variant] = changed(variants[variant], model={"weights": name})
    return replace(study, variants=variants)
