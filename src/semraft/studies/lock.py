"""The lock that keeps a study from being started twice on one machine."""

import hashlib
import os
import socket
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from semraft.runs.study_layout import JOBS
from semraft.system.locks import NO_LOCKS, LockHeld, take_signed


@contextmanager
def lock_study(folder: Path, variants: Collection[str], gpus: Collection[str] = ()) -> Iterator[None]:
    """Refuse a second process that would run the same variants of a study on the same GPU or CPU.

    Other machines, GPUs, SLURM jobs and selections of variants may share the study, because each run has a
    lock too.

    Raises:
        ValueError: Another process holds the lock.
    """
    if "SLURM_JOB_ID" in os.environ:
        yield
        return
    machine = (socket.gethostname(), sorted(variants))
    scopes = [repr((*machine, gpu)) for gpu in sorted(set(gpus))] or [repr(machine)]
    (folder / JOBS).mkdir(parents=True, exist_ok=True)
    with ExitStack() as held:
        for scope in scopes:
            path = folder / JOBS / f"study-{hashlib.sha256(scope.encode()).hexdigest()[:12]}.lock"
            try:
                held.enter_context(take_signed(path))
            except LockHeld as holder:
                raise ValueError(
                    f"{folder} is being run by {holder}: wait for it to finish, or stop it"
                ) from None
            except OSError as error:
                if error.errno not in NO_LOCKS:  # The first run reports a file system without locks.
                    raise
        yield
