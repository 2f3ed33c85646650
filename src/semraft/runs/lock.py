"""The lock that allows only one process at a time to write to a run directory."""

from pathlib import Path
from typing import IO

from semraft.notices import warn
from semraft.system.locks import NO_LOCKS, lock_and_sign

LOCK = "training.lock"
"""The lock file in a run directory. It names the process that holds the lock, and remains after it exits."""


def lock_run(run: Path) -> IO[str]:
    """Lock a run until the returned file is closed or the process exits.

    If the file system has no locks, the function only prints a warning.

    Raises:
        ValueError: Another process holds the lock.
    """
    run.mkdir(parents=True, exist_ok=True)
    file = open(run / LOCK, "a+", encoding="utf-8")  # noqa: SIM115 - the caller closes it after the training.
    try:
        holder = lock_and_sign(file)
    except OSError as error:
        if error.errno not in NO_LOCKS:
            raise
        warn(f"{file.name}: this file system has no locks; do not train this run twice")
        return file
    if holder:
        file.close()
        raise ValueError(f"{run} is being trained by {holder}: wait for it to finish, or stop it")
    return file
