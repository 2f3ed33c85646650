"""The threads that read samples ahead of a predictor, and score its predictions behind it."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Literal

from semraft.runtime import own_cores
from semraft.sample import DamagedFile, FlowDataset, FlowSample, Problem, WrongSize

MAX_THREADS = 8
"""The limit on reader threads and on scorer threads. A 1080p pair with all maps takes about 100 MB."""


def readers() -> int:
    """Return the number of threads that read pairs. A run's loader leaves all cores free meanwhile."""
    return min(MAX_THREADS, max(2, own_cores()))


def scorers() -> int:
    """Return the number of threads that score predictions."""
    return min(MAX_THREADS, own_cores())


def readable(
    dataset: FlowDataset, indices: Sequence[int], damaged: Literal["refuse", "skip"], skipped: list[Problem]
) -> Iterator[FlowSample]:
    """Yield the samples in order, reading ahead. A corrupt sample raises or is added to `skipped`."""

    def read(index: int) -> FlowSample | Problem:
        try:
            return dataset[index]
        except DamagedFile as error:
            if damaged == "refuse":
                raise
            kind: Literal["size", "damaged"] = "size" if isinstance(error, WrongSize) else "damaged"
            return Problem(dataset.pairs[index].id, error.path, kind, error.reason)

    for result in map_in_background(read, indices, ahead=readers()):
        if isinstance(result, Problem):
            skipped.append(result)
        else:
            yield result


def map_in_background[Item, Result](
    function: Callable[[Item], Result], items: Iterable[Item], ahead: int
) -> Iterator[Result]:
    """Yield `function(item)` for each item in order, while threads work on up to `ahead` further items.

    Closing the iterator does not wait for the items that are in progress.
    """
    threads = ThreadPoolExecutor(ahead)
    try:
        yield from threads.map(function, items, buffersize=ahead)
    finally:
        threads.shutdown(wait=False, cancel_futures=True)
