"""A cache in memory for samples that are slow to render."""

import dataclasses
from collections import Counter
from collections.abc import Callable, Iterator

import numpy as np

from semraft.sample import FlowDataset, FlowSample, Pair

WORLD_MEMORY_MB = 4000.0
"""The memory for rendered scenes of the dataset `world`, summed over all processes of a run."""


def keep_in_memory(
    dataset: FlowDataset, max_mb: float, planned_reads: Callable[[], Iterator[str]] | None = None
) -> FlowDataset:
    """Return a dataset that caches the samples it reads, up to `max_mb` megabytes (10^6 bytes) per process.

    Args:
        planned_reads: A function that yields the id of each pair that the calling process reads, as often as
            it is read. A sample is then kept only until its last read.
    """
    plan = _ReadPlan(planned_reads) if planned_reads else None
    return dataclasses.replace(dataset, read=_KeptInMemory(dataset.read, max_mb, plan=plan), read_window=None)


@dataclasses.dataclass(slots=True)
class _ReadPlan:
    """The reads that remain. It looks ahead only as far as needed, because a run may have millions."""

    list_reads: Callable[[], Iterator[str]]
    ahead: Iterator[str] | None = None
    remaining: Counter[str] = dataclasses.field(default_factory=Counter)

    def count_read(self, pair_id: str) -> bool:
        """Count one read of a pair, and return whether another will follow."""
        self.ahead = self.ahead or self.list_reads()
        self.remaining[pair_id] -= 1
        while self.remaining[pair_id] < 1 and (planned := next(self.ahead, None)) is not None:
            self.remaining[planned] += 1
        return self.remaining[pair_id] > 0


@dataclasses.dataclass(slots=True)
class _KeptInMemory:
    """A caching `read` function. It is a class, because spawned loader workers receive it pickled."""

    read: Callable[[Pair], FlowSample]
    max_mb: float
    used_mb: float = 0.0
    kept: dict[str, FlowSample] = dataclasses.field(default_factory=dict)
    plan: _ReadPlan | None = None

    def __call__(self, pair: Pair) -> FlowSample:
        if pair.id in self.kept:
            sample = self.kept.pop(pair.id)
            self.used_mb -= _size_mb(sample)
        else:
            sample = self.read(pair)
        is_read_again = self.plan is None or self.plan.count_read(pair.id)
        if is_read_again and self.used_mb + _size_mb(sample) <= self.max_mb:
            self.kept[pair.id] = sample
            self.used_mb += _size_mb(sample)
        return sample


def _size_mb(sample: FlowSample) -> float:
    arrays = (getattr(sample, field.name) for field in dataclasses.fields(sample))
    return sum(array.nbytes for array in arrays if isinstance(array, np.ndarray)) / 1e6
