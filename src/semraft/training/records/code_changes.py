"""The record of the code that a run trains with: its plugins, and a user's edits of semraft."""

from semraft.config import RunConfig
from semraft.plugins.records import describe_changes, describe_new_edits
from semraft.runs.schema import CodeEdits, Environment, edits_of
from semraft.storage.own_code import find_edits
from semraft.system.notices import warn
from semraft.training.records.environment import add_warnings
from semraft.training.state import TrainingState


def record_code_changes(
    environment: Environment, state: TrainingState, config: RunConfig, without_gradient: list[str]
) -> None:
    """Report the code of a resumed run that has changed, and add it to the run's record.

    Args:
        without_gradient: The result of `try_plugin_parts`.
    """
    recorded = environment.get("plugins", [])
    changes = describe_changes(config, recorded) if state.plugins else []
    if changes:
        environment["plugins"] = recorded + state.plugins
    edits = find_edits()
    edited = describe_new_edits(edits, environment)
    if edited or not edits_of(environment):
        environment["edits"] = [*edits_of(environment), CodeEdits(after_step=state.step, files=edits)]
    changes = [f"{line} after step {state.step}" for line in (*changes, *edited)]
    for change in changes:
        warn(change)
    if changes:
        add_warnings(environment, changes)
        environment["terms_without_gradient"] = without_gradient
