"""The initial weights that a study names, whose tensors must stay the same for all of its runs."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import TypedDict

from semraft.config import RunConfig, changed, with_seed
from semraft.config.changes import SEED_PLACEHOLDER
from semraft.plugins.registry import use_plugins
from semraft.runs.directory import ENVIRONMENT, has_results
from semraft.runs.find import own_weights_file
from semraft.runs.study_layout import START, STUDY
from semraft.storage.hashes import file_sha256
from semraft.storage.paths import is_same_path
from semraft.storage.records import read_json
from semraft.studies.inputs import InputsChanged
from semraft.studies.job import Job
from semraft.studies.stored_study import load_variants
from semraft.studies.study import Study
from semraft.system.notices import option, warn


class _Record(TypedDict, total=False):
    weights_sha256: dict[str, str]


def _file_of(weights: str) -> Path | None:
    return None if weights == START else own_weights_file(weights)


def _current_checksums(study: Study) -> dict[str, str]:
    names = sorted({study.weights_of(variant, seed) for variant in study.variants for seed in study.seeds})
    return {name: file_sha256(file) for name in names if (file := _file_of(name))}


def _group_by_weights(study: Study, jobs: Sequence[Job]) -> dict[str, list[Job]]:
    groups: dict[str, list[Job]] = {}
    for job in jobs:
        if job.variant in study.variants:
            groups.setdefault(study.weights_of(job.variant, job.seed), []).append(job)
    return groups


def _fixed_checksums(study: Study, folder: Path, begun: Sequence[Job]) -> dict[str, str]:
    """Return the recorded checksums of the files from which a run has started."""
    if not (folder / STUDY).exists():
        return {}
    used = _group_by_weights(study, begun)
    recorded = read_json(folder / STUDY, _Record).get("weights_sha256", {})
    return {name: checksum for name, checksum in recorded.items() if name in used}


def weights_checksums(study: Study, folder: Path, begun: Sequence[Job]) -> dict[str, str]:
    """Return the checksums to record in study.json."""
    return _current_checksums(study) | _fixed_checksums(study, folder, begun)


def require_same_weights(
    study: Study, folder: Path, begun: Sequence[Job], unfinished: Sequence[Job], copied: Collection[str]
) -> list[str]:
    """Raise InputsChanged if initial weights have changed, or return warnings if no run will read them.

    Args:
        copied: The names of the weights that are read from an equal copy.
    """
    current = _current_checksums(study)
    changes = []
    for name, checksum in _fixed_checksums(study, folder, begun).items():
        if name in copied or current.get(name, checksum) == checksum:
            continue
        if _is_start_of(name, _group_by_weights(study, begun)[name], study):
            continue
        change = f"{name} has changed since the runs of {folder} started from it"
        if not unfinished or not all(has_results(job.run) for job in unfinished):
            raise InputsChanged(f"{change}: restore it, or choose another {option('out')}")
        changes.append(f"{change}, and they resume from their own checkpoints")
        warn(changes[-1])
    return changes


def _is_start_of(weights: str, jobs: Sequence[Job], study: Study) -> bool:
    """Return whether a file holds the tensors that the first of these runs has started from."""
    file = _file_of(weights)
    run = next((job.run for job in jobs if (job.run / ENVIRONMENT).exists()), None)
    if not (file and run):
        return False
    from semraft.training.records.initial_weights import has_started_from  # It imports torch.

    with use_plugins(study.plugins):
        return has_started_from(run, file)


def with_stored_spelling(study: Study, folder: Path, begun: Sequence[Job]) -> Study:
    """Name equal weights as the stored jobs do, because the runs of a study are compared by name."""
    stored = load_variants(folder) if begun and (folder / STUDY).exists() else {}
    runs = {name: [job for job in begun if job.variant == name] for name in stored.keys() & study.variants}
    variants = dict(study.variants)
    for variant, config in study.variants.items():
        # A variant without a run follows the others that have the same files.
        for other in [variant] if runs.get(variant) else filter(runs.get, stored):
            if _has_same_weights(study, config, stored[other], runs[other]):
                variants[variant] = changed(config, model={"weights": stored[other].model.weights})
    return replace(study, variants=variants)


def _has_same_weights(study: Study, config: RunConfig, stored: RunConfig, runs: Sequence[Job]) -> bool:
    """Return whether a configuration names the tensors that a stored variant's runs have started from."""
    if (SEED_PLACEHOLDER in config.model.weights) != (SEED_PLACEHOLDER in stored.model.weights):
        return False
    groups: dict[tuple[str, str], list[Job]] = {}
    for job in runs:
        new, old = (with_seed(each, job.seed).model.weights for each in (config, stored))
        groups.setdefault((new, old), []).append(job)
    return all(
        _is_same_file(new, old) or _is_start_of(new, jobs, study) for (new, old), jobs in groups.items()
    )


def copied_weights(requested_study: Study, stored_study: Study) -> dict[str, str]:
    """Return the file to read for each name that `with_stored_spelling` has given to a copy."""
    files = {}
    for run in product(requested_study.variants, requested_study.seeds):
        requested, name = requested_study.weights_of(*run), stored_study.weights_of(*run)
        if (file := _file_of(requested)) and not _is_same_file(requested, name):
            files[name] = str(file.absolute())
    return files


def _is_same_file(weights: str, other: str) -> bool:
    file, other_file = _file_of(weights), _file_of(other)
    return bool(file and other_file and is_same_path(file, other_file))
