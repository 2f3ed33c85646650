"""The lock that allows only one process at a time to write to a run directory."""

import os
import socket
from pathlib import Path
from typing import IO

from semraft.notices import warn
from semraft.storage.locks import NO_LOCKS, lock_file

LOCK = "training.lock"
"""The lock file in a run directory. It names the process that holds the lock, and remains after it exits."""


def lock_run(run: Path) -> IO[str]:
    """Lock a run until the returned file is closed or the process exits.

    This is a POSIX record lock. It works across machines on NFS, and loader workers do not inherit it, so the
    workers of a killed run cannot keep it. If the file system has no locks, the function only prints a
    warning.

    Raises:
        ValueError: Another process holds the lock.
    """
    run.mkdir(parents=True, exist_ok=True)
    file = open(run / LOCK, "a+")  # noqa: SIM115 - the caller closes it when the training is over.
    try:
        lock_file(file, wait=False, per_process=True)
    except OSError as error:
        if error.errno in NO_LOCKS:
            warn(f"{file.name}: this file system has no locks; do not train this run twice")
            return file
        file.seek(0)
        holder = file.read().strip() or "another process"
        file.close()
        raise ValueError(f"{run} is being trained by {holder}: wait for it to finish, or stop it") from None
    file.truncate(0)
    file.write(f"process {os.getpid()} on {socket.gethostname()}\n")
    file.flush()
    return file
