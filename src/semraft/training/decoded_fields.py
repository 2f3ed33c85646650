"""Restriction of a run's datasets to the fields that `read_fields` lists."""

from collections.abc import Sequence

from semraft.config import RunConfig
from semraft.data.chosen_fields import only_fields
from semraft.evaluation.validate import Validation
from semraft.sample import FlowDataset
from semraft.training.read_fields import batch_fields, scored_fields, source_roles


def for_training(datasets: Sequence[FlowDataset], config: RunConfig) -> list[FlowDataset]:
    """Return training sets that decode only what the steps and their statistics use."""
    fields = batch_fields(config)
    return [
        only_fields(dataset, source_roles(fields & dataset.provides, dataset.name)) for dataset in datasets
    ]


def for_validation(validation: Validation, config: RunConfig) -> Validation:
    """Return validation sets that decode only what their scores use."""
    fields = scored_fields(config)
    return {
        split: (only_fields(dataset, source_roles(fields, dataset.name)), indices)
        for split, (dataset, indices) in validation.items()
    }
