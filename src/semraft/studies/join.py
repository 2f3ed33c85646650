"""Join a study to the variants and the seeds that its folder already holds.

A folder takes the variants of any study with the same base. Only the study that began it defines its
question, and each variant keeps the reference that its own study has given it.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from semraft.config import RunConfig
from semraft.config.resumable import differing_fields, protocol_changes, settings_of
from semraft.results.analysis.study_file import planned_runs, read_study
from semraft.runs.study_layout import START, STUDY
from semraft.storage.output_tree import OutputExists
from semraft.studies.outdated import has_other_code
from semraft.studies.stored_study import (
    load_variants,
    on_machine_of,
    read_sources,
    started_runs,
    started_variants,
    with_stored_references,
    with_stored_variants,
)
from semraft.studies.study import OptionalReferences, Study, select_variants
from semraft.system.notices import inform, option


def join_folder(
    study: Study, folder: Path, source: str, only: Sequence[str] = (), seeds: Sequence[int] = ()
) -> Study:
    """Return all that a folder holds with a study's variants. Its `_requested` names the runs to train.

    Args:
        study: The study with the seeds of its definition, which tell whether all seeds share one start.
        source: The name of the built-in study, or of the study's file.
        only: The names or patterns of the requested variants. Default: all that are not optional.
        seeds: The requested seeds. Default: the study's seeds, and those with which it has begun a variant.
    """
    sources = read_sources(folder, study, source)
    own_runs = [run for run in started_runs(folder) if sources.get(run[0]) == source]
    requested = {
        name: tuple(seeds or dict.fromkeys((*study.seeds, *(seed for of, seed in own_runs if of == name))))
        for name in sorted(select_variants(study, only))
    }
    return _join(replace(study, _requested=requested), folder, source, seeds or study.seeds)


def find_folders_with_base(study: Study, folder: Path) -> list[Path]:
    """Return the studies beside a new folder that have runs of a base with the same settings."""
    if started_runs(folder):
        return []
    others = []
    for other in sorted(file.parent for file in folder.parent.glob(f"*/{STUDY}")):
        with suppress(OSError, ValueError, KeyError):
            base = read_study(other)["base"]
            stored = load_variants(other)[base]
            is_same = stored.model.weights != START and not _has_other_protocol(
                stored, study.variants[study.base]
            )
            if is_same and base in started_variants(other):
                others.append(other)
    return others


def _join(study: Study, folder: Path, source: str, seeds: Sequence[int]) -> Study:
    start = study.start
    has_runs = (folder / STUDY).exists() and bool(started_runs(folder))
    if has_runs:
        stored = read_study(folder)
        needed = {*seeds, *(seed for _, seed in started_runs(folder))}
        needed.update(seed for name, seed in planned_runs(stored) if name not in study._requested)
        seeds = [
            seed for seed in dict.fromkeys((*stored["seeds"], *seeds, *sorted(needed))) if seed in needed
        ]
    if start:
        is_shared = len(start.seeds) == 1
        continued = {seed for name in study.continuing for seed in study._requested.get(name, ())}
        start = replace(start, _requested={start.base: start.seeds if is_shared else tuple(continued)})
        start = _join(start, folder / START, source, start.seeds if is_shared else seeds)
    study = replace(study, seeds=tuple(seeds), start=start, _sources=dict.fromkeys(study.variants, source))
    return _with_folder(study, folder, source) if has_runs else study


def _with_folder(study: Study, folder: Path, source: str) -> Study:
    """Add the stored variants to a study, and keep what other studies have defined."""
    stored = read_study(folder)
    configs = load_variants(folder)
    sources = read_sources(folder, study, source)
    started = started_variants(folder)
    base = stored["base"]
    # A variant without a run leaves the folder together with its definition.
    kept = {name for name in configs if name in started or name == base or sources.get(name) != source}
    study = _rename(study, _find_stored_names(study, stored, configs, kept, folder))
    if base not in started and base in configs and _has_other_protocol(configs[base], study.variants[base]):
        kept &= started
    study = with_stored_variants(study, folder, kept)
    study = replace(study, _sources={name: sources.get(name, source) for name in study.variants})
    study = with_stored_references(study, stored, [n for n in study.variants if study._sources[n] != source])
    if (study.name, source) == (stored["name"], sources.get(base)):
        return study
    if study.metric != stored["metric"]:
        inform(f"the metric {stored['metric']} decides, because {folder} holds the study {stored['name']}")
    description = {field: stored.get(field, "") for field in ("name", "about", "question", "note", "metric")}
    return replace(study, **description)


def _has_other_protocol(stored: RunConfig, requested: RunConfig) -> bool:
    return bool(protocol_changes(settings_of(stored), settings_of(requested)))


def _find_stored_names(
    study: Study, stored: Mapping[str, Any], configs: Mapping[str, RunConfig], kept: set[str], folder: Path
) -> dict[str, str]:
    """Return the folder's name of each variant that it holds under another name.

    The base gets its name whatever its settings are, which `require_same_study` then compares.
    """
    base = stored["base"]
    names = {}
    if study.base != base:
        if base in study.variants:
            raise OutputExists(
                f"{folder} holds a study with the base {base}, not {study.base}: choose that base or another "
                f"{option('out')}"
            )
        names[study.base] = base
    requested_base = study.variants[study.base]
    stored_base = configs.get(base, requested_base)
    unclaimed = {
        name: settings_of(on_machine_of(config, stored_base, requested_base))
        for name, config in configs.items()
        if name in kept and name != base and name not in study.variants
    }
    for name, config in study.variants.items():
        if name in configs or name in names:
            continue
        settings = settings_of(config)
        if config.model.weights == requested_base.model.weights:  # One file may have several spellings.
            settings["model.weights"] = stored_base.model.weights
        equals = (other for other in unclaimed if not differing_fields(settings, unclaimed[other]))
        if equal := next((other for other in equals if not has_other_code(study, folder, other)), None):
            names[name] = equal
            del unclaimed[equal]
    for name in sorted(names.keys() & {study.base, *study._requested}):
        inform(f"{folder} holds the variant {name} under the name {names[name]}")
    return names


def _rename(study: Study, names: Mapping[str, str]) -> Study:
    new = {name: names.get(name, name) for name in study.variants}
    against = {new[name]: new[reference] for name, reference in study.against.items()}
    return replace(
        study,
        variants={new[name]: config for name, config in study.variants.items()},
        base=new[study.base],
        against=OptionalReferences(against) if isinstance(study.against, OptionalReferences) else against,
        controls={new[name]: new[control] for name, control in study.controls.items()},
        optional=tuple(new[name] for name in study.optional),
        _ignored=tuple(new[name] for name in study._ignored),
        _requested={new[name]: seeds for name, seeds in study._requested.items()},
    )
