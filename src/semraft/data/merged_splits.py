"""Training on all pairs of a dataset, including those of its validation split."""

import dataclasses
from collections.abc import Callable
from typing import Any

from semraft.sample import FlowDataset, Pair


def merge_splits(train: FlowDataset, val: FlowDataset) -> FlowDataset:
    """Return a dataset with the pairs of both splits. A pair that is in both splits is included once."""
    known = {pair.id for pair in train.pairs}
    added = tuple(pair for pair in val.pairs if pair.id not in known)
    if not added:
        return train
    ids = frozenset(pair.id for pair in added)
    return dataclasses.replace(
        train,
        pairs=(*train.pairs, *added),
        problems=(*train.problems, *val.problems),
        provides=train.provides & val.provides,
        read=_BySplit(train.read, val.read, ids),
        read_window=train.read_window
        and val.read_window
        and _BySplit(train.read_window, val.read_window, ids),
        origin=train.origin and val.origin and _BySplit(train.origin, val.origin, ids),
    )


@dataclasses.dataclass(frozen=True, slots=True)
class _BySplit:
    """Calls the function of the split that a pair belongs to. Unlike a closure, it can be pickled."""

    train: Callable[..., Any]
    val: Callable[..., Any]
    val_ids: frozenset[str]

    def __call__(self, pair: Pair, *arguments: Any) -> Any:
        return (self.val if pair.id in self.val_ids else self.train)(pair, *arguments)
