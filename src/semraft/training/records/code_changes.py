"""The record of the code that a run trains with: its plugins, and a user's edits of semraft."""

from pathlib import Path

from semraft.config import RunConfig
from semraft.config.resumable import settings_of
from semraft.models.trained_code import layers_of
from semraft.plugins.records import used_plugins
from semraft.runs.code import recorded_code, scope_of
from semraft.runs.schema import CodeEdits, Environment, edits_of
from semraft.storage.identity import ACCEPTS_EDITS, Identity, find_changed_code, require_accepted
from semraft.storage.own_code import find_edits
from semraft.system.notices import warn
from semraft.training.records.environment import add_warnings, read_environment
from semraft.training.state import TrainingState


def require_same_code(run: Path, config: RunConfig) -> None:
    """Raise a ValueError if a run would resume with other code, unless the user accepts that."""
    of_plugins, of_semraft = _find_changes(read_environment(run), config)
    if (of_plugins or of_semraft) and not ACCEPTS_EDITS.get():
        require_accepted(f"{run} was trained with other code in {', '.join(of_plugins + of_semraft)}")


def _find_changes(environment: Environment, config: RunConfig) -> tuple[list[str], list[str]]:
    """Name the changed files of a run's plugins, and those of semraft."""
    recorded = recorded_code(environment)
    plugins = used_plugins(config)
    scope = scope_of(environment | {"plugins": plugins}, settings_of(config)["loss.terms"])
    return (
        find_changed_code(recorded, Identity(edits=recorded.edits, plugins=plugins)),
        find_changed_code(recorded, Identity(edits=find_edits()), scope) if environment else [],
    )


def record_code_changes(
    environment: Environment, state: TrainingState, config: RunConfig, without_gradient: list[str]
) -> None:
    """Report the code of a resumed run that has changed, and add it to the run's record.

    Args:
        without_gradient: The result of `find_dead_terms`.
    """
    environment.setdefault("layers", sorted(layers_of(state.model)))
    of_plugins, of_semraft = _find_changes(environment, config)
    if of_plugins:
        environment["plugins"] = environment.get("plugins", []) + state.plugins
    if of_semraft or not edits_of(environment):
        environment["edits"] = [*edits_of(environment), CodeEdits(after_step=state.step, files=find_edits())]
    if files := ", ".join(of_plugins + of_semraft):
        change = f"the program has changed since training (the code of {files}) after step {state.step}"
        warn(change)
        add_warnings(environment, [change])
        environment["terms_without_gradient"] = without_gradient
