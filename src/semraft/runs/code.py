"""The code that runs have trained with, compared with the present code. No plugin is imported for that."""

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from semraft.config.json_files import read_settings
from semraft.runs.cut_files import is_readable
from semraft.runs.directory import CONFIG, ENVIRONMENT, has_results
from semraft.runs.schema import CodeEdits, Environment, edits_of
from semraft.runs.study_layout import INITIAL, RUNS, START, read_inputs, study_of, variant_of
from semraft.storage.atomic import write_text
from semraft.storage.code_scope import ALL_LAYERS, TRAINING, Scope
from semraft.storage.identity import Identity, find_changed_code
from semraft.storage.own_code import Edits, find_edits
from semraft.storage.records import read_json
from semraft.storage.user_code import PluginRecord, read_again

type PluginFiles = Mapping[str, Path]
"""The present file of each part of a plugin, such as "loss term mine"."""


def recorded_code(environment: Environment) -> Identity:
    """Return the last version of a run's code. The published code stands in for a missing record."""
    edits = edits_of(environment)
    return Identity(edits=edits[-1]["files"] if edits else {}, plugins=environment.get("plugins", []))


def scope_of(environment: Mapping[str, Any], terms: Iterable[Mapping[str, str]]) -> Scope:
    """Return what a run with these `loss.terms` may execute. Up to 0.21.0, runs listed no layers."""
    names = {*environment.get("layers", [ALL_LAYERS]), *(term["name"] for term in terms)}
    names.update(*(plugin.get("names", ()) for plugin in environment.get("plugins", [])))
    return TRAINING.using(names)


def find_changed_files(run: Path, files: PluginFiles, edits: Edits | None = None) -> list[str]:
    """Name the files in which the code that a run executes has changed since it last trained.

    Args:
        edits: The result of `find_edits`, which reads the whole source and should serve many runs.
    """
    if not all((run / name).is_file() for name in (CONFIG, ENVIRONMENT)):
        return []
    environment = read_json(run / ENVIRONMENT, Environment)
    edits = find_edits() if edits is None else edits
    present = Identity(edits=edits, plugins=_read_plugins(environment, files))
    scope = scope_of(environment | {"plugins": present.plugins}, read_settings(run / CONFIG)["loss.terms"])
    return find_changed_code(recorded_code(environment), present, scope)


def _read_plugins(environment: Environment, files: PluginFiles) -> list[PluginRecord]:
    """Return a run's plugins, with the last version of each as it is on the disk."""
    plugins = environment.get("plugins", [])
    latest = {part: plugin for plugin in plugins for part in plugin["parts"]}
    places = {id(plugin): files.get(part, Path(plugin["name"])) for part, plugin in latest.items()}
    return [read_again(plugin, places[id(plugin)]) if id(plugin) in places else plugin for plugin in plugins]


def accept_changes(run: Path, files: PluginFiles) -> None:
    """Record that a run counts as trained with the present code."""
    if changed := find_changed_files(run, files):
        environment = read_json(run / ENVIRONMENT, Environment)
        *earlier, last = edits_of(environment) or [CodeEdits(after_step=0, files={})]
        environment["edits"] = [*earlier, last | {"files": find_edits()}]
        environment["plugins"] = _read_plugins(environment, files)
        environment["accepted_edits"] = sorted({*environment.get("accepted_edits", []), *changed})
        write_text(run / ENVIRONMENT, json.dumps(environment, indent=2))


def find_outdated(study: Path, files: PluginFiles | None = None) -> dict[Path, list[str]]:
    """Return the changed files of each outdated run of a study, of its initial weights and of its start.

    Args:
        files: Default: the files that the study's last command has used.
    """
    if files is None:
        files = {part: study / file for part, file in read_inputs(study).get("plugins", {}).items()}
    outdated = find_outdated(study / START, files) if (study / START).is_dir() else {}
    of_start = [file for run in outdated if run.parent == study / START / RUNS for file in outdated[run]]
    edits = find_edits()
    for run in (*sorted(study.glob(f"{RUNS}/*")), *sorted(study.glob(f"{INITIAL}/{RUNS}/*"))):
        if (
            study_of(run) and has_results(run) and is_readable(run)
        ):  # A run without results starts again by itself.
            weights = read_settings(run / CONFIG)["model.weights"] if of_start else ""
            inherited = of_start if Path(weights).parts[-5:-3] == (START, RUNS) else []
            if changed := sorted({*find_changed_files(run, files, edits), *inherited}):
                outdated[run] = changed
    return outdated


def describe_outdated(study: Path, outdated: Mapping[Path, list[str]]) -> str:
    """State the result of `find_outdated`, and its remedies."""
    variants = dict.fromkeys(f'"{variant_of(run)}"' for run in outdated if run.parent == study / RUNS)
    files = ", ".join(sorted(set[str]().union(*outdated.values())))
    return (
        f"the runs of {' and '.join(variants) or 'the start'} are outdated, because they were trained with "
        f"other code in {files}. Restore that code, or train them again with `semraft study run --retrain`, "
        "which keeps the old runs. If the edit is harmless, use `semraft study run --accept-edits`"
    )
