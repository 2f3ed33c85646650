"""Pools of threads that are safe to use after a fork."""

import os
from concurrent.futures import ThreadPoolExecutor
from functools import cache


@cache
def thread_pool(threads: int) -> ThreadPoolExecutor:
    """Return this process's pool of this many threads."""
    return ThreadPoolExecutor(threads, thread_name_prefix="semraft")


if hasattr(os, "register_at_fork"):  # A forked process does not have its parent's threads.
    os.register_at_fork(after_in_child=thread_pool.cache_clear)
