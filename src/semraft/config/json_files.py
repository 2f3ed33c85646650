"""The writing and reading of a run's configuration as JSON."""

import dataclasses
import json
from pathlib import Path
from typing import Any

from semraft.config.changes import flat
from semraft.config.migration import read_upgraded
from semraft.config.run import RunConfig
from semraft.storage.paths import user_path
from semraft.storage.records import validate_schema


def to_json(config: RunConfig) -> str:
    """Serialize a configuration to JSON text, including the fields that have their default value."""
    return json.dumps(dataclasses.asdict(config), indent=2) + "\n"


def load_config(path: Path | str) -> RunConfig:
    """Read a configuration that `to_json` wrote, in this version or an earlier one.

    Raises:
        DamagedFile: The file has an unknown field or an invalid value.
    """
    path = user_path(path)
    return validate_schema(path, read_upgraded(path), RunConfig)


def read_settings(path: Path) -> dict[str, Any]:
    """Read a configuration as `load_config` does, but as dotted fields whose values are not validated."""
    return flat(read_upgraded(path))
