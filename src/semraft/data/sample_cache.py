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
    read = _KeptInMemory(dataset.read, max_mb, planned_reads)
    return dataclasses.replace(dataset, read=read, read_window=None)


@dataclasses.dataclass(slots=True)
class _KeptInMemory:
    """A caching `read` function. It is a class, because spawned loader workers receive it pickled."""

    read: Callable[[Pair], FlowSample]
    max_mb: float
    planned_reads: Callable[[], Iterator[str]] | None
    used_mb: float = 0.0
    kept: dict[str, FlowSample] = dataclasses.field(default_factory=dict)
    ahead: Iterator[str] | None = None
    remaining: Counter[str] = dataclasses.field(default_factory=Counter)

    def __call__(self, pair: Pair) -> FlowSample:
        if pair.id in self.kept:
            sample = self.kept.pop(pair.id)
            self.used_mb -= _size_mb(sample)
        else:
            sample = self.read(pair)
        if self._count_read(pair.id) and self.used_mb + _size_mb(sample) <= self.max_mb:
            self.kept[pair.id] = sample
            self.used_mb += _size_mb(sample)
        return sample

    def _count_read(self, pair_id: str) -> bool:
        """Count one read of a pair, and return whether another may follow."""
        if self.planned_reads is None:
            return True
        self.ahead = self.ahead or self.planned_reads()
        self.remaining[pair_id] -= 1
        # It looks ahead only as far as needed, because a run may have millions of reads.
        while self.remaining[pair_id] < 1 and (planned := next(self.ahead, None)) is not None:
            self.remaining[planned] += 1
        return self.remaining[pair_id] > 0


def _size_mb(sample: FlowSample) -> float:
    arrays = (getattr(sample, field.name) for field in dataclasses.fields(sample))
    return sum(array.nbytes for array in arrays if isinstance(array, np.ndarray)) / 1e6
