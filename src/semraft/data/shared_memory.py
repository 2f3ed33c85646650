"""The shared memory through which loader workers send their batches.

Docker limits /dev/shm to 64 MB by default, which cannot hold two batches of the VIPER recipes.
"""

import math
import os

from semraft.system.memory import SHARED_MEMORY, free_shared_bytes
from semraft.system.notices import warn

BATCHES_PER_WORKER = 2
"""Batches that DataLoader prefetches per worker."""
BATCHES_IN_USE = 3
"""Batches that the training process holds: the previous one, the current one and the next one."""
REMEDY = "in Docker pass --shm-size or --ipc=host"


def workers_that_fit(workers: int, batch_bytes: int) -> int:
    """Reduce the number of loader workers until their batches fit into /dev/shm, and report the change.

    The number of workers affects only the speed of a training run, not its batches.

    Args:
        workers: The requested number of workers of this process.
        batch_bytes: The size of this process's part of one batch.
    """
    on_this_machine = batch_bytes * int(os.environ.get("LOCAL_WORLD_SIZE", "1"))
    needed, free = (BATCHES_PER_WORKER * workers + BATCHES_IN_USE) * on_this_machine, free_shared_bytes()
    if workers == 0 or needed <= free:
        return workers
    fitting = max(0, (int(free) // on_this_machine - BATCHES_IN_USE) // BATCHES_PER_WORKER)
    warn(
        f"{SHARED_MEMORY} has {free / 1e6:.0f} MB free, but {workers} loader workers need "
        f"{math.ceil(needed / 1e6)} MB: using {fitting}, which may be slower; in Docker pass "
        f"--shm-size={math.ceil(needed / 2**30)}g"
    )
    return fitting
