"""Restriction of a dataset to the optional fields that its user needs, so that no others are decoded."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from semraft.data import is_built_in
from semraft.sample import OPTIONAL_FIELDS, FlowDataset, FlowSample, Pair
from semraft.sample.samples import CLASS_FIELDS


def only_fields(dataset: FlowDataset, fields: Collection[str]) -> FlowDataset:
    """Return a dataset whose samples may lack all optional fields except `fields`, which keep their values.

    `fields` must include those from which the dataset computes the others. A plugin's dataset is returned
    unchanged, because its code may use any field of a built-in dataset.
    """
    unread = frozenset(OPTIONAL_FIELDS).difference(fields)
    if not unread or not is_built_in(dataset.name):
        return dataset
    unread |= {class_ids for labels, class_ids in CLASS_FIELDS.items() if labels in unread}
    pairs = tuple(replace(pair, _unread=unread) for pair in dataset.pairs)
    return replace(dataset, pairs=pairs, provides=dataset.provides - unread)


def drop_unread(sample: FlowSample, pair: Pair) -> FlowSample:
    """Remove the fields that a reader has returned although they are not needed, as a renderer does."""
    absent: dict[str, Any] = dict.fromkeys(pair._unread)
    return replace(sample, **absent)
