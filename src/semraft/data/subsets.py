"""Subsets of a dataset: a fixed random draw, or the samples that the losses of a run can learn from."""

import hashlib
from dataclasses import replace

from semraft.sample import OPTIONAL_FIELDS, FlowDataset, Pair
from semraft.system.notices import inform

KNOWN_ROLES = frozenset({"image1", "image2", "flow", "valid", "invalid", *OPTIONAL_FIELDS})
"""The roles whose meaning is known. A plugin's file with another role may hold labels."""


def validation_draw(dataset: FlowDataset, pairs: int, draw_seed: int) -> tuple[int, ...]:
    """Select a fixed random subset of at most `pairs` pairs, and return their indices in the order of ids.

    The subset consists of the pairs with the smallest SHA-256 of seed and id. It is therefore the same on
    every machine, with every NumPy version and for any order of the pairs. A pair that is missing on one
    machine changes only one element.
    """
    if pairs < 1:
        raise ValueError(f"the validation subset of {dataset.name} needs at least 1 pair, got {pairs}")
    ids = [pair.id for pair in dataset.pairs]
    lots = [hashlib.sha256(f"{draw_seed} {name}".encode()).digest() for name in ids]
    drawn = sorted(range(len(ids)), key=lots.__getitem__)[:pairs]
    return tuple(sorted(drawn, key=ids.__getitem__))


def limit_pairs(dataset: FlowDataset, pairs: int, draw_seed: int) -> FlowDataset:
    """Restrict a dataset to the `pairs` pairs that `validation_draw` selects."""
    kept = validation_draw(dataset, pairs, draw_seed)
    return replace(dataset, pairs=tuple(dataset.pairs[index] for index in kept))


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
