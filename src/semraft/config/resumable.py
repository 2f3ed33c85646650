"""The settings that may change when a run or a study is resumed."""

import json
from collections.abc import Mapping
from typing import Any

from semraft.config.architectures import architecture_of
from semraft.config.changes import changed, flat
from semraft.config.json_files import to_json
from semraft.config.run import RunConfig
from semraft.system.notices import option

MICRO_BATCH = "optim.micro_batch"

NAMES = ("recipe", "seed", "output")
"""The fields that identify a run. A study sets them for each job."""

PLACES = ("data.root", "data.workers", "tracker", "clearml_project")
"""The fields that state where the data is loaded and the curves are sent. They cannot define a variant."""

RESUMABLE_FIELDS = (
    *PLACES,
    # These change only the rounding, except for micro-batches with trained batch norm.
    "device",
    "kernels",
    "compile",
    "model.correlation",
    "model.recompute",
    MICRO_BATCH,
    # These apply only to a pair that would otherwise stop the run.
    "data.damaged",
    "data.missing",
    "data.small_frames",
)
"""The fields that `semraft train --resume`, `semraft.train` and a started study accept new values for.

An error that can stop a run recommends one of these, or else a new run.
"""


def machine_fields(config: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the fields in which comparable runs may differ.

    These are RESUMABLE_FIELDS, except that micro-batches change the statistics of a trained batch norm.
    """
    mode = config.get("model.batch_norm")
    freezes_by_default = config.get("model.weights") or "flow" in config.get("model.freeze", ())
    is_frozen = mode == "freeze" or (mode == "auto" and freezes_by_default)
    has_batch_norm = architecture_of(str(config.get("model.arch"))).has_batch_norm
    if is_frozen or not has_batch_norm:
        return RESUMABLE_FIELDS
    return tuple(name for name in RESUMABLE_FIELDS if name != MICRO_BATCH)


def differing_fields(one: Mapping[str, Any], two: Mapping[str, Any]) -> list[str]:
    """Return the fields in which two configurations with dotted keys differ, ignoring NAMES and PLACES."""
    ignored: tuple[str, ...] = (*NAMES, *PLACES)
    if "auto" in (one.get("model.arch"), two.get("model.arch")):  # The weights determine it.
        ignored = (*ignored, "model.arch")
    return [name for name in one if name not in ignored and one[name] != two.get(name, one[name])]


def protocol_changes(was: Mapping[str, Any], now: Mapping[str, Any]) -> list[str]:
    """Return the `differing_fields` of two configurations of one run that would change its result."""
    return [name for name in differing_fields(was, now) if name not in machine_fields(now)]


def with_settings(config: RunConfig, settings: Mapping[str, Any]) -> RunConfig:
    """Return a copy of a configuration with new values for some of RESUMABLE_FIELDS."""
    fields: dict[str, Any] = {}
    for name, value in settings.items():
        group, _, field = name.rpartition(".")
        part = fields.setdefault(group, {}) if group else fields
        part[field] = value
    return changed(config, **fields)


def list_resumable_options() -> str:
    """List RESUMABLE_FIELDS for a message."""
    return ", ".join(map(option, RESUMABLE_FIELDS))


def settings_of(config: RunConfig) -> dict[str, Any]:
    """Return the fields of a configuration as JSON values under dotted names, such as `optim.batch`."""
    return flat(json.loads(to_json(config)))
