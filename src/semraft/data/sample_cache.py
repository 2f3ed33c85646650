"""A cache in memory for samples that are slow to render."""

import dataclasses
from collections.abc import Callable

import numpy as np

from semraft.sample import FlowDataset, FlowSample, Pair

WORLD_MEMORY_MB = 4000.0
"""The size of the cache for rendered scenes of the dataset `world`."""


def keep_in_memory(dataset: FlowDataset, max_mb: float) -> FlowDataset:
    """Return a dataset that caches the samples it reads, up to `max_mb` megabytes (10^6 bytes).

    Each loader worker has a separate cache of that size.
    """
    return dataclasses.replace(dataset, read=_KeptInMemory(dataset.read, max_mb), read_window=None)


@dataclasses.dataclass(slots=True)
class _KeptInMemory:
    """A caching `read` function. It is a class, because spawned loader workers receive it pickled."""

    read: Callable[[Pair], FlowSample]
    max_mb: float
    used_mb: float = 0.0
    kept: dict[str, FlowSample] = dataclasses.field(default_factory=dict)

    def __call__(self, pair: Pair) -> FlowSample:
        if pair.id in self.kept:
            return self.kept[pair.id]
        sample = self.read(pair)
        arrays = (getattr(sample, field.name) for field in dataclasses.fields(sample))
        size_mb = sum(array.nbytes for array in arrays if isinstance(array, np.ndarray)) / 1e6
        if self.used_mb + size_mb <= self.max_mb:
            self.kept[pair.id] = sample
            self.used_mb += size_mb
        return sample
