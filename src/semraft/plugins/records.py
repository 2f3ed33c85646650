"""The record of the plugins that a run uses, and checks of a configuration against it.

A record is plain data. It is used to tell the user which plugin to pass, and is never imported.
"""

from collections.abc import Sequence
from pathlib import Path

from semraft.config import RunConfig
from semraft.config.architectures import PTLFLOW
from semraft.config.per_dataset import parse_mixture
from semraft.plugins.loading import registries
from semraft.plugins.registry import active_plugins
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.schema import Environment
from semraft.storage.digests import digest
from semraft.storage.own_code import Edits, find_edits
from semraft.storage.records import read_json
from semraft.storage.user_code import KINDS, PluginRecord, describe_missing, plugin_options


def parts_of(config: RunConfig) -> list[tuple[str, str]]:
    """List the loss terms, datasets and architecture of a configuration as (kind, name)."""
    trained = [name for name, _ in parse_mixture(config.data.train)]
    arch = config.model.arch
    datasets = dict.fromkeys([*trained, *config.data.validation])
    return [
        *(("TERMS", term.name) for term in config.loss.terms),
        *(("DATASETS", name) for name in datasets),
        *([] if arch == "auto" or arch.startswith(PTLFLOW) else [("ARCHITECTURES", arch)]),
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


def plugin_files() -> dict[str, Path]:
    """Return the file of each part of the active plugins."""
    parts = (
        (plugin, kind, name) for plugin in active_plugins() for kind in KINDS for name in plugin.parts[kind]
    )
    return {f"{KINDS[kind]} {name}": Path(plugin.file) for plugin, kind, name in parts}


def present_code() -> Edits:
    """Describe all edits and the active plugins, for an output that may depend on any of them."""
    plugins = {f"{Path(it.file).name}:plugin": digest(it.record([])["code"]) for it in active_plugins()}
    return find_edits() | plugins
