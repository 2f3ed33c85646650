"""The optional files that a pair must have to take part in a run."""

from collections.abc import Iterable
from pathlib import Path

from semraft.config import RunConfig
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.schema import Environment, RequiredRoles
from semraft.runs.study_layout import read_inputs, study_of
from semraft.sample import OPTIONAL_FIELDS
from semraft.storage.records import read_json
from semraft.training.read_fields import deciding_fields, source_roles, trained_fields

ALL_ROLES = RequiredRoles(train=list(OPTIONAL_FIELDS), validation=list(OPTIONAL_FIELDS))


def required_by(config: RunConfig) -> RequiredRoles:
    """Return the roles that the weights and the main score of a configuration depend on."""
    trained = (source_roles(trained_fields(config), name) for name in config.data.training_sets)
    return RequiredRoles(train=sorted(set().union(*trained)), validation=sorted(deciding_fields(config)))


def join_roles(several: Iterable[RequiredRoles]) -> RequiredRoles:
    """Return the roles that any of several runs requires."""
    several = list(several)
    return RequiredRoles(
        train=sorted({role for roles in several for role in roles["train"]}),
        validation=sorted({role for roles in several for role in roles["validation"]}),
    )


def recorded_roles(environment: Environment, config: RunConfig) -> RequiredRoles:
    """Return the roles with which a begun run gets the same pairs again."""
    data = environment.get("data", {})
    if "required" in data:
        return data["required"]
    # Up to 0.10.0, every role was required. If no pair was left out for that, fewer give the same pairs.
    has_left_out = any("files cannot be used" in line for line in environment.get("warnings", []))
    return ALL_ROLES if has_left_out or "training_truth" not in data else required_by(config)


def roles_of_run(run: Path, config: RunConfig, resume: bool) -> RequiredRoles:
    """Return the required roles of a resumed run, or of a new run in this folder."""
    if resume and (run / ENVIRONMENT).exists():
        return recorded_roles(read_json(run / ENVIRONMENT, Environment), config)
    run_roles = required_by(config)
    return join_roles([run_roles, read_inputs(study_of(run)).get("required", run_roles)])
