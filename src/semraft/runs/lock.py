"""The lock of a run's folder: one process at a time writes into it."""

import errno
import os
import socket
import sys
from pathlib import Path
from typing import IO

from semraft.storage.locks import NO_LOCKS as NO_LOCKS
from semraft.storage.locks import lock_file

LOCK = "training.lock"
"""File in a run's folder, with the process that holds the lock; it stays when that has ended."""


def lock_run(run: Path) -> IO[str]:
    """The lock of a run, held by this process until the file is closed or the process ends.

    A POSIX record lock: NFS has it between machines, and loader processes do not inherit it, so that those of
    a killed training hold nothing. Where another process holds it, this is a ValueError; where the file
    system has no locks, a warning is all.
    """
    run.mkdir(parents=True, exist_ok=True)
    file = open(run / LOCK, "a+")  # noqa: SIM115 - the caller closes it when the training is over.
    try:
        lock_file(file, wait=False, per_process=True)
    except OSError as error:
        if error.errno in NO_LOCKS:
            print(f"! {file.name}: this file system has no locks, start no second training", file=sys.stderr)
            return file
        if error.errno not in (errno.EACCES, errno.EAGAIN):
            raise
        file.seek(0)
        holder = file.read().strip() or "another process"
        file.close()
        raise ValueError(f"{run} is being trained by {holder}: wait for its end, or stop it") from None
    file.truncate(0)
    file.write(f"process {os.getpid()} on {socket.gethostname()}\n")
    file.flush()
    return file
