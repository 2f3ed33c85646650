"""The lock that keeps a study from being started twice on one machine."""

import hashlib
import os
import socket
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from semraft.studies.study import JOBS
from semraft.system.locks import lock_and_sign


@contextmanager
def lock_study(folder: Path, variants: Collection[str]) -> Iterator[None]:
    """Refuse a second process that would run the same variants of a study on this machine.

    Other machines, SLURM jobs and other selections of variants may share the study, because each run has a
    lock too.

    Raises:
        ValueError: Another process holds the lock.
    """
    if "SLURM_JOB_ID" in os.environ:
        yield
        return
    scope = repr((socket.gethostname(), sorted(variants)))
    path = folder / JOBS / f"study-{hashlib.sha256(scope.encode()).hexdigest()[:12]}.lock"
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path, "a+", encoding="utf-8") as file:
        with suppress(OSError):  # The first run reports a file system without locks.
            if holder := lock_and_sign(file):
                raise ValueError(f"{folder} is being run by {holder}: wait for it to finish, or stop it")
        yield
