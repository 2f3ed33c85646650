"""The groups in which `semraft recipes` and `semraft study list` show their entries."""

from enum import Enum

from semraft.config.run import RunConfig


class Purpose(Enum):
    """What a recipe or study is for. Each value is the heading of a group, in the order of the listings."""

    ORIGINAL = "The original study and its next steps"
    START = "Get started on synthetic driving scenes (no download)"
    OWN_DATA = "Train on your own data"
    PUBLIC_DATA = "Train or validate on public datasets"
    PRETRAINING = "Pre-train on synthetic scenes"
    EXPERIMENT = "Experiments"
    FAULT = "Experiments with injected faults"


def purpose_of(config: RunConfig, experiment: bool = False) -> Purpose:
    """Return the group of a recipe or study, based on the data that it needs.

    Args:
        config: The recipe's configuration, or the configuration of the study's base variant.
        experiment: Whether it belongs to one of this project's experiments, whatever its data.
    """
    datasets = set(config.data.training_sets)
    if config.altered:
        return Purpose.FAULT
    if experiment:
        return Purpose.EXPERIMENT
    if "files" in datasets:
        return Purpose.OWN_DATA
    if datasets.union(config.data.validation) - {"world", "shapes"}:
        return Purpose.PUBLIC_DATA
    return Purpose.PRETRAINING if "shapes" in datasets and not config.model.has_frozen_flow else Purpose.START
