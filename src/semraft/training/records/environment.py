"""The reading and editing of environment.json once a run has begun."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from semraft.runs.directory import ENVIRONMENT
from semraft.runs.schema import Environment, StepPlan, warnings_of
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json


def read_environment(run: Path) -> Environment:
    """Read a run's environment.json. The record is empty if there is no such file."""
    return read_json(run / ENVIRONMENT, Environment) if (run / ENVIRONMENT).exists() else Environment()


@contextmanager
def editing_environment(run: Path) -> Iterator[Environment]:
    """Yield a run's record, and write it if the `with` block changes it. A missing file is not created."""
    environment = read_environment(run)
    before = json.dumps(environment, indent=2)
    yield environment
    if (text := json.dumps(environment, indent=2)) != before and (run / ENVIRONMENT).exists():
        write_text(run / ENVIRONMENT, text)


def add_warnings(environment: Environment, issued: Sequence[str]) -> None:
    """Add the warnings that a record does not yet have. A run's study and its report show them."""
    if new := [text for text in dict.fromkeys(issued) if text not in warnings_of(environment)]:
        environment["warnings"] = [*environment.get("warnings", []), *new]


def record_plan(run: Path, plan: StepPlan, issued: Sequence[str]) -> None:
    """Record the warnings so far, and how a run computes its next steps unless that has stayed the same."""
    with editing_environment(run) as environment:
        add_warnings(environment, issued)
        earlier = [
            entry for entry in environment.get("steps", []) if entry["after_step"] < plan["after_step"]
        ]
        is_same = earlier and earlier[-1] | {"after_step": plan["after_step"]} == plan
        environment["steps"] = earlier if is_same else [*earlier, plan]
