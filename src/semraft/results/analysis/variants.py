"""Group runs into named variants, look up metrics, and format their values."""

import dataclasses
import json
import math
import re
from collections.abc import Mapping, Sequence
from itertools import combinations
from typing import Any

from semraft.config import TermConfig, term_text
from semraft.config.resumable import PLACES, RESUMABLE_FIELDS, machine_fields
from semraft.metrics import ALL, METRICS, Metric, metric_name, split_metric_name
from semraft.results.analysis.inputs import (
    group_versions,
    have_other_code,
    validation_difference,
    version_differences,
)
from semraft.results.analysis.runs import Run
from semraft.runs.study_layout import study_of
from semraft.storage.pages.places import shorten_names

type Counted = Mapping[str, Mapping[int, Run]]
"""The runs that are included in the statistics, by variant and seed."""

DECIMALS = {"px": 3, "fraction": 4, "per cent": 2, "0..100": 2, "pixels": 0}
"""The number of decimal places for each unit."""

REGION_TOLERANCE = 1e-3
REGION_TOLERANCE_PX = 4
"""The relative or absolute difference in a region's size that is left to rendering on other processors."""

SAME_VARIANT_FIELDS = {
    "seed",
    "output",
    "saved_pairs",
    "log_every",
    "validate_every",
    "checkpoint_every",
    "health_every",
}
"""Configuration fields that may differ between the runs of one variant, beside the `machine_fields`."""


def variants(runs: Sequence[Run]) -> dict[str, list[Run]]:
    """Group runs whose configurations differ only in SAME_VARIANT_FIELDS, keeping their order.

    If the run directories are called NAME-seedK, as in a study, the variant is called NAME. Otherwise it is
    named after its recipe, followed by the differing settings if a recipe was run with several. If one seed
    was run with several versions of a plugin or of the initial weights, each version is a variant. So is
    each history of the code among different seeds, where the first keeps the name that a study refers to.
    """
    named: dict[str, list[Run]] = {}
    for name, group in _by_name(runs).items():
        repeated = ((first, second) for first, second in combinations(group, 2) if first.seed == second.seed)
        if any(any(version_differences(*pair)) for pair in repeated):
            named |= {
                f"{name} version={n}": version_runs for n, version_runs in enumerate(group_versions(group), 1)
            }
        elif any(have_other_code(*pair) for pair in combinations(group, 2)):
            named[name], *others = group_versions(group)
            named |= {f"{name} version={n}": version_runs for n, version_runs in enumerate(others, 2)}
        else:
            named[name] = group
    return named


def with_study_names(runs: Sequence[Run]) -> list[Run]:
    """Fix the names of a study's variants if runs from elsewhere are compared with them.

    Runs with one name are one variant if they have the same settings and different seeds. Otherwise, the
    name begins with the study's folder, as in `first/base`.
    """
    studies = {run.path: study_of(run.path) for run in runs}
    if len(set(studies.values())) < 2:
        return list(runs)
    folders = shorten_names(str(study) for study in studies.values() if study)
    taken = variants([run for run in runs if run.is_foreign or not (studies[run.path] or _folder_name(run))])
    names = {}
    for name in {_folder_name(run) for run in runs if studies[run.path]}:
        namesakes = [run for run in runs if _folder_name(run) == name]
        has_own_seeds = len({run.seed for run in namesakes}) == len(namesakes)
        is_one = has_own_seeds and name not in taken and len(_group_runs(namesakes, by_folder=False)) == 1
        for run in namesakes:
            if is_one:
                names[run.path] = name
            elif study := studies[run.path]:
                names[run.path] = f"{folders[str(study)].removeprefix('.../')}/{name}"
    return [dataclasses.replace(run, _variant=names.get(run.path, run._variant)) for run in runs]


def _by_name(runs: Sequence[Run]) -> dict[str, list[Run]]:
    derived = _by_settings([run for run in runs if not run._variant])
    names = {id(run): name for name, group in derived.items() for run in group}
    named: dict[str, list[Run]] = {}
    for run in runs:
        named.setdefault(run._variant or names[id(run)], []).append(run)
    return named


def _by_settings(runs: Sequence[Run]) -> dict[str, list[Run]]:
    # A study may compare variants that differ in nothing else.
    members = _group_runs(runs, by_folder=bool(method_differences(runs)))
    folders = [(name, group) for group in members for name in {_folder_name(run) for run in group}]
    has_names = len(dict(folders)) == len(folders) == len(members) and "" not in dict(folders)
    if has_names and not any(map(_compared_methods, members)):
        return dict(folders)
    members = _group_runs(runs, by_folder=False)
    named: dict[str, list[Run]] = {}
    for group in members:
        alike = [other[0] for other in members if other[0].recipe == group[0].recipe]
        settings = [f"{field}={short_setting(group[0].config.get(field))}" for field in differences(alike)]
        fields = _compared_methods(group)
        for run in group:
            methods = [f"{field}={short_setting(run.config.get(field))}" for field in fields]
            named.setdefault(" ".join([run.recipe, *settings, *methods]), []).append(run)
    return {short: named[name] for name, short in shorten_names(named).items()}


def _group_runs(runs: Sequence[Run], by_folder: bool) -> list[list[Run]]:
    groups: dict[str, list[Run]] = {}
    starts = {run.config.get("model.weights") for run in runs}
    for run in runs:
        # A field that is not set equals a field that the run's version did not have.
        key = {field: run.config[field] for field in _variant_fields(run) if run.config[field] is not None}
        if by_folder:
            key["folder"] = _folder_name(run)
        # Each run may start from an earlier run with the same seed.
        if len(starts) > 1 and not _shares_start(run, runs):
            key["model.weights"] = _weights_for_any_seed(run, runs)
        groups.setdefault(json.dumps(key, sort_keys=True), []).append(run)
    return list(groups.values())


def _weights_for_any_seed(run: Run, runs: Sequence[Run]) -> str:
    """Return a run's initial weights with a placeholder where another run's have that run's seed."""

    def split(run: Run) -> list[str]:
        return re.split(r"(\d+)", run.config.get("model.weights") or "")

    run_parts = split(run)
    for other in runs:
        if other.seed != run.seed and len(parts := split(other)) == len(run_parts):
            pairs = list(zip(run_parts, parts, strict=True))
            if {pair for pair in pairs if pair[0] != pair[1]} == {(str(run.seed), str(other.seed))}:
                return "".join(part if part == others else "{seed}" for part, others in pairs)
    return "".join(run_parts)


def _shares_start(run: Run, runs: Sequence[Run]) -> bool:
    """Return whether a run called NAME-seedK has the same initial weights as another seed of that name."""
    name = _folder_name(run)
    alike = (other for other in runs if other.config.get("model.weights") == run.config.get("model.weights"))
    return bool(name) and any(other.seed != run.seed and _folder_name(other) == name for other in alike)


def _compared_methods(runs: Sequence[Run]) -> list[str]:
    """Return the `method_differences` between runs with the same seed, which cannot be one variant."""
    by_seed = [[run for run in runs if run.seed == seed] for seed in {run.seed for run in runs}]
    return sorted({field for same_seed in by_seed for field in method_differences(same_seed)})


def method_differences(runs: Sequence[Run]) -> dict[str, list[Any]]:
    """Return the differing fields that a resumed run may change, except PLACES, with each run's value."""
    fields = [field for field in RESUMABLE_FIELDS if field not in PLACES]
    table = {field: [run.config.get(field) for run in runs] for field in fields}
    return {field: values for field, values in table.items() if len(set(values) - {None}) > 1}


def quoted(name: str) -> str:
    """Set a variant's name apart in a sentence, where it could pass for an ordinary word."""
    return f'"{name}"'


def differences(runs: Sequence[Run]) -> dict[str, list[Any]]:
    """Return the configuration fields that differ between the runs' variants, with the value of each run."""
    fields = dict.fromkeys(field for run in runs for field in _variant_fields(run))
    table = {field: [run.config.get(field) for run in runs] for field in fields}
    return {field: values for field, values in table.items() if any(value != values[0] for value in values)}


def short_setting(value: Any) -> str:
    """Format a configuration value as on the command line. Loss terms may have options of a later version."""
    if isinstance(value, list):
        return " ".join(short_setting(item) for item in value) or "none"
    if isinstance(value, dict) and {"name", "weight"} <= value.keys():
        known = {field.name for field in dataclasses.fields(TermConfig)}
        newer_options = {name: setting for name, setting in value.items() if name not in known}
        term_fields = {name: setting for name, setting in value.items() if name in known}
        return term_text(TermConfig(**term_fields | {"options": value.get("options", {}) | newer_options}))
    return value if isinstance(value, str) else json.dumps(value)


def comparable(runs: Sequence[Run], split: str) -> bool:
    """Return whether all runs were last validated on the same pairs and data, and at the same step."""
    finals = [run.final(split) for run in runs if split in run.splits]
    recorded = [(step, metrics.get("pairs")) for step, metrics in finals]
    return all(entry == recorded[0] for entry in recorded) and not validation_difference(runs, split)


def covers_same_pixels(metric: str, scores: Sequence[Mapping[str, float | None]]) -> bool:
    """Return whether the region of a metric has one size in all of these validations.

    Its pixels depend on the labels and the label table. Before release 0.9.0, the boundaries between a
    dataset's own classes did not count.
    """
    region = split_metric_name(metric)[1] if definition(metric) else ALL
    sizes = [size for row in scores if (size := row.get(metric_name("valid", region))) is not None]
    if region == ALL or not sizes:
        return True
    return math.isclose(min(sizes), max(sizes), rel_tol=REGION_TOLERANCE, abs_tol=REGION_TOLERANCE_PX)


def definition(metric: str) -> Metric | None:
    """Return the definition of a metric, ignoring its region or iteration, or None if it is unknown."""
    try:
        return METRICS[split_metric_name(metric)[0]]
    except ValueError:
        return None


def is_compared(metric: str) -> bool:
    """Return whether variants can be ranked by a metric."""
    known = definition(metric)
    return known is not None and known.better != "neither" and known.unit != "pixels"


def lower_is_better(metric: str) -> bool:
    """Return whether lower values of a metric are better, as for all errors and losses."""
    known = definition(metric)
    return known is None or known.better == "lower"


def format_value(metric: str, value: float, signed: bool = False) -> str:
    """Format a value with the decimal places of its unit. NaN and infinity are written as "-"."""
    if not math.isfinite(value):
        return "-"
    known = definition(metric)
    decimals = DECIMALS[known.unit] if known else 4
    return f"{value:+.{decimals}f}".replace("-", "\N{MINUS SIGN}") if signed else f"{value:.{decimals}f}"


def _variant_fields(run: Run) -> list[str]:
    """Return the configuration fields that define a run's variant."""
    ignored = SAME_VARIANT_FIELDS.union(machine_fields(run.config))
    return [field for field in run.config if field not in ignored]


def _folder_name(run: Run) -> str:
    """Extract the variant name from a directory called NAME-seedK, or return an empty string."""
    name, _, rest = run.name.rpartition(f"-seed{run.seed}")
    return "" if rest else name
