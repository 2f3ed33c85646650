"""The variants of a stored study, which a later version of the built-in study may have changed."""

import fnmatch
from dataclasses import replace
from pathlib import Path

from semraft.config.json_files import read_settings
from semraft.results.analysis.study_file import read_study
from semraft.runs.directory import CONFIG
from semraft.studies.stored_study import load_stored_study, read_sources, with_stored_references
from semraft.studies.study import Study, with_seeds
from semraft.system.notices import warn
from semraft.training.records.release import begun_runs


def with_begun_variants(study: Study, folder: Path, only: str) -> Study:
    """Return a built-in study with the variants and the comparisons of the version that began it.

    Resuming therefore never starts days of training for a new variant, unless `only` asks for that variant.
    """
    stored = read_study(folder)
    sources = read_sources(folder, study, study.name)
    if stored["name"] != study.name or sources.get(stored["base"], study.name) != study.name:
        return study
    begun = {n for n in stored["variants"] if n in study.variants or sources.get(n, study.name) == study.name}
    asks_for_more = only and not all(fnmatch.filter(begun, pattern) for pattern in only.split(","))
    if begun == set(study.variants) or asks_for_more:
        return with_stored_references(study, stored, begun & study.variants.keys())
    added = ", ".join(name for name in study.variants if name not in begun)
    without = f" without {added}" if added else ""
    warn(f"{folder} holds an earlier version of the study {study.name}, which is continued{without}")
    earlier = load_stored_study(folder, begun)
    if study.start and earlier.start and len(study.start.seeds) > 1:
        # A start that has had one seed so far must not be taken for a start that all seeds share.
        seeds = dict.fromkeys((*earlier.start.seeds, *study.start.seeds))
        earlier = replace(earlier, start=with_seeds(earlier.start, list(seeds)))
    return replace(
        earlier,
        optional=tuple(name for name in study.optional if name in begun),
        next_command=study.next_command,
    )


def has_begun_at_random(folder: Path) -> bool:
    """Return whether a run of a study, or of its start, began from random weights."""
    configs = (read_settings(run / CONFIG) for run in begun_runs(folder) if (run / CONFIG).exists())
    return any(not settings.get("model.weights") for settings in configs)
