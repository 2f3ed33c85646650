"""The pixel counts of a whole batch, for losses that are computed one micro-batch at a time.

A masked mean divides by the pixels of the whole batch, so the means of micro-batches cannot be averaged. The
losses of all micro-batches are therefore evaluated twice: once to count their pixels, and once to divide by
the totals. A masked mean is identified by its position in the sequence of calls.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field

from jaxtyping import Int64
from torch import Tensor

from semraft.system.notices import option

type Counts = list[Int64[Tensor, "..."]]
"""The number of pixels of each masked mean, in the order of the calls."""


@dataclass(slots=True)
class MicroBatchCounts:
    """The pixel counts of the micro-batch whose losses are being computed."""

    batch_frac: float = 1.0
    """The fraction of this process's pairs that the micro-batch holds."""
    totals: Counts | None = None
    """The counts of all micro-batches together, or None while they are being counted."""
    local_counts: Counts = field(default_factory=list)

    def exchange(self, count: Int64[Tensor, "..."]) -> Int64[Tensor, "..."]:
        """Record the count of the next masked mean, and return the count that this mean divides by."""
        self.local_counts.append(count)
        if self.totals is None:
            return count
        if len(self.local_counts) > len(self.totals):
            raise _unequal_calls()
        return self.totals[len(self.local_counts) - 1]


CURRENT: ContextVar[MicroBatchCounts | None] = ContextVar("micro_batch_counts", default=None)
"""The counts that `reduction.over_counts` uses, or None if the losses see the whole batch."""


@contextmanager
def using_counts(counts: MicroBatchCounts) -> Iterator[None]:
    """Make all masked means inside a `with` block use these counts."""
    token = CURRENT.set(counts)
    try:
        yield
    finally:
        CURRENT.reset(token)
    if counts.totals is not None and len(counts.local_counts) != len(counts.totals):
        raise _unequal_calls()


def add_counts(parts: list[Counts]) -> Counts:
    """Sum the counts of several micro-batches."""
    if any(len(part) != len(parts[0]) for part in parts):
        raise _unequal_calls()
    return [sum(others, first) for first, *others in zip(*parts, strict=True)]


def _unequal_calls() -> ValueError:
    return ValueError(
        "a loss term computes more masked means for some pairs than for others, so its micro-batches cannot "
        "be added: call `refinement_means` equally often for all data, or remove "
        f"{option('optim.micro_batch')}"
    )
