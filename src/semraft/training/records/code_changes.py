"""The record of the code that a run trains with: its plugins, and a user's edits of semraft."""

import json
from pathlib import Path

from semraft.config import RunConfig
from semraft.plugins.records import describe_changes, describe_new_edits
from semraft.runs import directory
from semraft.runs.schema import CodeEdits, Environment, edits_of
from semraft.storage.atomic import write_text
from semraft.storage.own_code import find_edits
from semraft.storage.records import read_json
from semraft.system.notices import warn
from semraft.training.state import TrainingState


def record_code_changes(
    run: Path, state: TrainingState, config: RunConfig, without_gradient: list[str]
) -> None:
    """Report the code of a resumed run that has changed, and add it to the run's environment.json.

    Args:
        without_gradient: The result of `try_plugin_parts`.
    """
    path = run / directory.ENVIRONMENT
    if not path.exists():
        return
    environment = read_json(path, Environment)
    recorded = environment.get("plugins", [])
    changes = describe_changes(config, recorded) if state.plugins else []
    if changes:
        environment["plugins"] = recorded + state.plugins
    edits = find_edits()
    edited = describe_new_edits(edits, environment)
    is_first_record = not edits_of(environment)
    if edited or is_first_record:
        environment["edits"] = [*edits_of(environment), CodeEdits(after_step=state.step, files=edits)]
    changes = [f"{line} after step {state.step}" for line in (*changes, *edited)]
    for change in changes:
        warn(change)
    if changes:
        environment["warnings"] = environment.get("warnings", []) + changes
        environment["terms_without_gradient"] = without_gradient
    if changes or is_first_record:
        write_text(path, json.dumps(environment, indent=2))
