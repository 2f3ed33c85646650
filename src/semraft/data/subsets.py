"""Removal of the samples that the losses of a run cannot learn from."""

from dataclasses import replace

from semraft.notices import inform
from semraft.sample import OPTIONAL_FIELDS, FlowDataset, Pair

KNOWN_ROLES = frozenset({"image1", "image2", "flow", "valid", "invalid", *OPTIONAL_FIELDS})
"""The roles whose meaning is known. A plugin's file with another role may hold labels."""


def labeled_only(dataset: FlowDataset) -> FlowDataset:
    """Drop the pairs without a label file, for a run whose losses all need labels."""
    kept = tuple(pair for pair in dataset.pairs if _may_have_labels(dataset.roles_of(pair)))
    return _restrict(dataset, kept, "have no labels")


def _may_have_labels(roles: set[str]) -> bool:
    return bool(roles & {"labels1", "labels2"} or roles - KNOWN_ROLES)


def without_stills(dataset: FlowDataset) -> FlowDataset:
    """Drop the still images among a dataset's pairs, for a run that trains no decoder."""
    kept = tuple(pair for pair in dataset.pairs if not pair.is_still)
    return _restrict(dataset, kept, "are still images")


def _restrict(dataset: FlowDataset, kept: tuple[Pair, ...], reason: str) -> FlowDataset:
    """Keep some pairs and report the others. If none would remain, the dataset is returned unchanged."""
    if len(kept) in (0, len(dataset)):
        return dataset
    inform(f"{dataset.name}: {len(dataset) - len(kept)} of {len(dataset)} samples {reason} and are left out")
    return replace(dataset, pairs=kept, stills=all(pair.is_still for pair in kept))
