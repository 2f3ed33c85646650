"""Store the warnings of a run's start in environment.json, from which its study and its report show them."""

import json
from collections.abc import Sequence
from pathlib import Path

from semraft.runs.directory import ENVIRONMENT
from semraft.runs.schema import Environment, warnings_of
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json


def record_warnings(run: Path, issued: Sequence[str]) -> None:
    """Add the warnings that a new or resumed run has not yet recorded."""
    path = run / ENVIRONMENT
    if not issued or not path.exists():
        return
    environment = read_json(path, Environment)
    if new := [text for text in dict.fromkeys(issued) if text not in warnings_of(environment)]:
        environment["warnings"] = [*environment.get("warnings", []), *new]
        write_text(path, json.dumps(environment, indent=2))
