"""Read back the study that a folder holds: its variants, their origin and their runs."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from semraft.config import RunConfig, changed, load_config
from semraft.config.resumable import machine_fields, settings_of, with_settings
from semraft.results.analysis.study_file import has_optional_reference, read_study
from semraft.runs.directory import CONFIG, has_results
from semraft.runs.study_layout import JOBS, RUNS, START, STUDY, parse_run_name, read_inputs, run_name
from semraft.storage.records import DamagedFile
from semraft.studies.study import OptionalReferences, Study, with_seeds
from semraft.system.quoting import split_command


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


def load_variants(folder: Path) -> dict[str, RunConfig]:
    """Return the configuration of each variant that study.json lists, or that a job has started.

    A command that wrote study.json at the same time as another one may have left out the other's variants.
    """
    stored = read_study(folder)
    started = started_runs(folder)
    listed = [(name, seed) for name in stored["variants"] for seed in stored["seeds"]]
    files = [(run[0], folder / JOBS / f"{run_name(*run)}.json") for run in (*started, *listed)]
    files += [(run[0], folder / RUNS / run_name(*run) / CONFIG) for run in started if run in listed]
    configs: dict[str, RunConfig] = {}
    for name, file in files:
        if name not in configs:
            with suppress(FileNotFoundError, DamagedFile):  # The checks of a run report its files.
                configs[name] = load_config(file)
    for name, weights in stored.get("seed_weights", {}).items():
        if name in configs:
            configs[name] = changed(configs[name], model={"weights": weights})
    return {name: configs[name] for name in (*stored["variants"], *configs) if name in configs}


def load_stored_study(folder: Path, names: Collection[str] | None = None) -> Study:
    """Rebuild the study that a folder holds, with the variants in `names`. Default: all."""
    stored = read_study(folder)
    variants = {name: c for name, c in load_variants(folder).items() if names is None or name in names}
    if stored["base"] not in variants:
        raise DamagedFile(folder / JOBS, f"has no configuration of the base {stored['base']}")
    continues = any(config.model.weights == START for config in variants.values())
    study = Study(
        **{name: stored[name] for name in ("name", "about", "base", "question", "metric")},
        variants=variants,
        seeds=tuple(stored["seeds"]),
        may_differ=tuple(settings_of(variants[stored["base"]])),
        start=load_stored_study(folder / START) if continues else None,
        note=stored.get("note", ""),
        _sources=stored.get("sources", {}),
    )
    return with_stored_references(study, stored, variants)


def read_sources(folder: Path, study: Study, source: str) -> dict[str, str]:
    """Return the built-in study or the file that has defined each stored variant.

    Up to release 0.23.0, a folder had a single source, which only its last command names. If it has recorded
    no command, a `study` with the folder's name counts as that source.
    """
    if not ((folder / STUDY).exists() and started_runs(folder)):
        return {}
    stored = read_study(folder)
    single = source if stored["name"] == study.name else ""
    with suppress(IndexError, ValueError):
        single = Path(split_command(read_inputs(folder).get("command", ""))[3]).name
    return dict.fromkeys(stored["variants"], single) | dict(stored.get("sources", {}))


def with_stored_variants(study: Study, folder: Path, names: Collection[str]) -> Study:
    """Add the stored variants among `names` that a study lacks. They are reported, but never trained."""
    stored = read_study(folder)
    configs = load_variants(folder)
    base = study.variants[study.base]
    added = {
        name: on_machine_of(config, configs.get(stored["base"], config), base)
        for name, config in configs.items()
        if name in names and name not in study.variants
    }
    variants = {**study.variants, **added}
    start = study.start
    if not start and any(config.model.weights == START for config in added.values()):
        start = load_stored_study(folder / START)
        start = replace(start, _ignored=tuple(start.variants))
        if len(start.seeds) > 1:
            start = with_seeds(start, list(dict.fromkeys((*start.seeds, *study.seeds))))
    study = replace(
        study,
        variants={name: variants[name] for name in (*configs, *variants) if name in variants},
        start=start,
        _ignored=(*study._ignored, *added),
        _sources={**stored.get("sources", {}), **study._sources},
    )
    return with_stored_references(study, stored, added)


def with_stored_references(study: Study, stored: Mapping[str, Any], names: Collection[str]) -> Study:
    """Give the variants in `names` the references and the controls that they have in a study.json."""
    controls = {
        name: control
        for name, control in stored.get("controls", {}).items()
        if name in names and control in study.variants
    }
    study = replace(study, controls={**controls, **study.controls})
    own = {name: reference for name, reference in study.against.items() if name not in names}
    kept = {
        name: reference
        for name, reference in stored["against"].items()
        if name in names and reference in study.variants
    }
    is_optional = isinstance(study.against, OptionalReferences)
    optional = {name for name in own if is_optional and name not in study._required_references}
    optional.update(name for name in kept if has_optional_reference(stored, name))
    against = kept | own
    if not optional:
        return replace(study, against=against, _required_references=())
    required = tuple(name for name in against if name not in optional)
    return replace(study, against=OptionalReferences(against), _required_references=required)


def on_machine_of(config: RunConfig, stored_base: RunConfig, base: RunConfig) -> RunConfig:
    """Give a stored variant the present device and folders of the base, if it has shared the earlier ones."""
    own, earlier, present = map(settings_of, (config, stored_base, base))
    shared = (field for field in machine_fields(own) if own[field] == earlier[field] != present[field])
    return with_settings(config, {field: present[field] for field in shared})
