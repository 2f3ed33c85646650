"""Training on all pairs of a dataset, including those of its validation split."""

import dataclasses
from functools import partial
from typing import Any

from semraft.data.identity import Identities
from semraft.sample import FlowDataset, FlowSample, Pair


def merge_splits(train: FlowDataset, val: FlowDataset) -> FlowDataset:
    """Return a dataset with the pairs of both splits. A pair that is in both splits is included once.

    Another pair with the id of a training pair gets the prefix `val/`.
    """
    taken = {pair.id for pair in train.pairs}
    identities = Identities()
    known = identities.of_datasets([train])
    others = [pair for pair in val.pairs if identities.of_pair(val, pair) not in known]
    if not others:
        return train
    own_ids = {f"val/{pair.id}" if pair.id in taken else pair.id: pair.id for pair in others}
    added = (dataclasses.replace(pair, id=name) for pair, name in zip(others, own_ids, strict=True))
    changes: dict[str, Any] = {"problems": (*train.problems, *val.problems)}
    changes["stills"] = train.stills and val.stills
    unstated = (name for name, own_id in own_ids.items() if own_id in val._unstated_zeros)
    changes["_unstated_zeros"] = train._unstated_zeros.union(unstated)
    for name in ("read", "read_window", "origin"):
        functions = getattr(train, name), getattr(val, name)
        # Unlike a closure, a partial can be pickled.
        changes[name] = partial(_call_by_split, *functions, own_ids) if all(functions) else None
    pairs, provides = (*train.pairs, *added), train.provides & val.provides
    return dataclasses.replace(train, pairs=pairs, provides=provides, **changes)


def _call_by_split(of_train: Any, of_val: Any, own_ids: dict[str, str], pair: Pair, *arguments: Any) -> Any:
    """Call the function of a pair's split with the id that it knows. A returned sample gets the merged id."""
    if pair.id not in own_ids:
        return of_train(pair, *arguments)
    match of_val(dataclasses.replace(pair, id=own_ids[pair.id]), *arguments):
        case FlowSample() as sample:
            return dataclasses.replace(sample, id=pair.id)
        case FlowSample() as sample, frame:
            return dataclasses.replace(sample, id=pair.id), frame
        case origin:
            return origin
