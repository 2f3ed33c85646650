"""Training on all pairs of a dataset, including those of its validation split."""

import dataclasses
from functools import partial
from typing import Any

from semraft.sample import FlowDataset, Pair


def merge_splits(train: FlowDataset, val: FlowDataset) -> FlowDataset:
    """Return a dataset with the pairs of both splits. A pair that is in both splits is included once."""
    known = {pair.id for pair in train.pairs}
    added = tuple(pair for pair in val.pairs if pair.id not in known)
    if not added:
        return train
    ids = frozenset(pair.id for pair in added)
    changes: dict[str, Any] = {"problems": (*train.problems, *val.problems)}
    changes["stills"] = train.stills and val.stills
    for name in ("read", "read_window", "origin"):
        functions = getattr(train, name), getattr(val, name)
        changes[name] = partial(_call_by_split, functions, ids) if all(functions) else None
    pairs, provides = (*train.pairs, *added), train.provides & val.provides
    return dataclasses.replace(train, pairs=pairs, provides=provides, **changes)


def _call_by_split(functions: tuple[Any, Any], val_ids: frozenset[str], pair: Pair, *arguments: Any) -> Any:
    """Call the function of the split that a pair belongs to. Unlike a closure, a partial can be pickled."""
    return functions[pair.id in val_ids](pair, *arguments)
