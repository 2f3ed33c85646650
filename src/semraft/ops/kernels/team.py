"""Kernels on the threads that run torch's own operations.

After an operation, torch's OpenMP threads spin for milliseconds while they wait for the next one. Any other
thread would compete with them for the cores, so the kernels between two operations run on that same team.
"""

from collections.abc import Callable
from typing import Any

import torch

from semraft.ops.kernels.compiled import in_threads
from semraft.ops.kernels.side_tasks import count_spare_threads, split_rows
from semraft.system.openmp import has_team, run_on_team


def in_team(kernel: Callable[..., None], count: int, *arguments: Any, grain: int = 1) -> None:
    """Split `range(count)` into one part per thread, and call `kernel(start, stop, *arguments)` on each.

    The kernel must release the GIL, and its parts must write to disjoint memory. Where torch's team cannot be
    reached, this is `in_threads`.

    Args:
        grain: The smallest part that is worth a thread.
    """
    if count < 2 * grain or not count_spare_threads():
        kernel(0, count, *arguments)
        return
    if not has_team(torch._C.__file__):
        in_threads(kernel, count, *arguments)
        return
    parts = split_rows(count, count // grain)
    waiting = iter(parts)

    def work() -> None:
        for part in waiting:
            kernel(part.start, part.stop, *arguments)

    # A smaller team would end the other threads, and torch would have to start them again.
    run_on_team(torch._C.__file__, torch.get_num_threads(), work, workers=len(parts))
