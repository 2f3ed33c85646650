"""The optional fields of a sample that a run reads. It always reads both frames and the flow.

A dataset need not have the fields that these functions return.
"""

import inspect
from collections.abc import Iterable

from semraft.config import DECODERS, RunConfig
from semraft.losses.matching import MATCHING
from semraft.losses.terms import TERMS
from semraft.models.custom import CUSTOM_ARCHITECTURES
from semraft.sample import OPTIONAL_FIELDS

LABELS = frozenset({"labels1", "labels2"})
MONITORED = frozenset({"labels1", "moving1", "occluded1"})
"""The fields that the statistics of a step use."""
OF_STRATA = frozenset({"labels1", "moving1", "occluded1", "valid_noc", "backward_flow", "backward_valid"})
"""The fields that divide the scores of the flow into regions and classes."""


def trained_fields(config: RunConfig) -> frozenset[str]:
    """Return the fields that the trained weights depend on."""
    fields = set(LABELS if config.model.conditioning == "truth" else ())
    if config.loss.occluded == "leave-out":
        fields |= {"occluded1", "valid_noc"}
    if config.data.truth == "static":
        fields.add("moving1")
    for chosen in config.loss.terms:
        if term := TERMS.get(chosen.name):  # `check_terms` reports an unknown one.
            fields.update(term.needed_fields(chosen))
            # These two use a field if the data has it.
            if term.skips_unlabeled_frame2:
                fields.add("labels2")
            if inspect.unwrap(term.values) is inspect.unwrap(MATCHING.values):
                fields.add("occluded1")
    if fields & {"backward_flow", "backward_valid", "occluded2"}:  # The augmentation updates them together.
        fields |= {"backward_flow", "backward_valid"}
    return frozenset(fields).intersection(OPTIONAL_FIELDS)


def has_custom_terms(config: RunConfig) -> bool:
    """Return whether a user's code computes any of the loss terms."""
    functions = [TERMS[chosen.name].values for chosen in config.loss.terms if chosen.name in TERMS]
    return not all(
        str(getattr(function, "__module__", "")).startswith("semraft.losses.") for function in functions
    )


def batch_fields(config: RunConfig) -> frozenset[str]:
    """Return the fields that a training batch must hold. A user's code gets those it does not declare too."""
    if has_custom_terms(config) or config.altered or config.model.arch in CUSTOM_ARCHITECTURES:
        return frozenset(OPTIONAL_FIELDS)
    return trained_fields(config) | MONITORED


def scored_fields(config: RunConfig) -> frozenset[str]:
    """Return the fields that any score of a validation depends on."""
    model = config.model
    # A frozen flow keeps the heads of its initial weights.
    may_have_heads = model.heads or model.has_frozen_flow or model.arch in CUSTOM_ARCHITECTURES
    return OF_STRATA | LABELS if may_have_heads or model.conditioning == "truth" else OF_STRATA


def deciding_fields(config: RunConfig) -> frozenset[str]:
    """Return the `scored_fields` that the main score depends on, which selects the best checkpoint."""
    fields = LABELS if config.model.conditioning == "truth" else frozenset()
    for head in config.model.heads if config.model.has_frozen_flow else ():
        fields |= LABELS if head in DECODERS else {"occluded1"}
    return fields


def source_roles(fields: Iterable[str], dataset: str) -> frozenset[str]:
    """Return the roles of the files from which a built-in dataset computes some fields."""
    roles = set(fields)
    if dataset == "virtual-kitti" and "moving1" in roles:  # Its table lists the instances that move.
        roles.add("instances1")
    if dataset.partition("-")[0] == "files":  # The labels show which classes have no instances.
        roles |= {role.replace("instances", "labels") for role in roles}
    return frozenset(roles)
