"""The record of the plugins that a run uses, and checks of a configuration against it.

A record is plain data. It is used to tell the user which plugin to pass, and is never imported.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from semraft.config import RunConfig
from semraft.config.per_dataset import parse_mixture
from semraft.plugins.loading import KINDS, registries
from semraft.plugins.registry import active_plugins
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.schema import Environment, edits_of
from semraft.storage.own_code import differing_files
from semraft.storage.records import read_json
from semraft.storage.user_code import PluginRecord, describe_missing, describe_plugin_change, plugin_options


def parts_of(config: RunConfig) -> list[tuple[str, str]]:
    """List the loss terms, datasets and architecture of a configuration as (kind, name)."""
    trained = [name for name, _ in parse_mixture(config.data.train)]
    datasets = dict.fromkeys([*trained, *config.data.validation])
    return [
        *(("TERMS", term.name) for term in config.loss.terms),
        *(("DATASETS", name) for name in datasets),
        *([] if config.model.arch == "auto" else [("ARCHITECTURES", config.model.arch)]),
    ]


def used_plugins(config: RunConfig) -> list[PluginRecord]:
    """Return the records of the active plugins whose terms, datasets or networks a configuration uses."""
    records = []
    for plugin in active_plugins():
        parts = [f"{KINDS[kind]} {name}" for kind, name in parts_of(config) if name in plugin.parts[kind]]
        if parts:
            records.append(plugin.record(parts))
    return records


def recorded_plugins(run: Path) -> list[PluginRecord]:
    """Read the plugins of a run from its environment.json. The list is empty if there is no such file."""
    path = run / ENVIRONMENT
    return read_json(path, Environment).get("plugins", []) if path.exists() else []


def plugin_options_of(run: Path) -> list[str]:
    """Return the `--plugin` options that a printed command needs to work with a run."""
    return plugin_options(recorded_plugins(run))


def require_parts(config: RunConfig, recorded: Sequence[PluginRecord] = ()) -> None:
    """Raise a ValueError if a part of a configuration is neither built in nor from an active plugin.

    Args:
        recorded: The plugins of the run that is resumed or repeated. A built-in part never stands in for one
            of their parts that has the same name.
    """
    from semraft.data import kind_of  # It imports torch, which a diagnosis does not need.

    recorded_parts = {part for plugin in recorded for part in plugin["parts"]}
    for kind, name in parts_of(config):
        known = {} if f"{KINDS[kind]} {name}" in recorded_parts else dict(registries()[kind])
        for plugin in active_plugins():
            known |= plugin.parts[kind]
        if name not in known and not (kind == "DATASETS" and kind_of(name) in known):
            raise ValueError(describe_missing(KINDS[kind], name, recorded, list(known)))


def describe_changes(config: RunConfig, recorded: Sequence[PluginRecord]) -> list[str]:
    """Return one line for each plugin of a run whose code differs from the last recorded version."""
    return [line for plugin in used_plugins(config) if (line := describe_plugin_change(plugin, recorded))]


def describe_new_edits(edits: Mapping[str, str], environment: Environment) -> list[str]:
    """Return a line if the edits of semraft's networks and losses may differ from a run's last ones."""
    if recorded := edits_of(environment):
        files = differing_files(edits, recorded[-1]["files"])
        change = "semraft's code has changed"
    else:
        files = sorted(edits)
        change = "the earlier release recorded no edits, so semraft's code may have changed"
    return [f"{change} since training (the code of {', '.join(files)})"] if files else []
