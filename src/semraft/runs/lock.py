"""The lock that allows only one process or thread at a time to write to a run directory."""

from pathlib import Path
from typing import IO

from semraft.system.locks import NO_LOCKS, LockHeld, take_signed
from semraft.system.notices import warn

LOCK = "training.lock"
"""The lock file in a run directory. It names the process that holds the lock, and remains after it exits."""


def lock_run(run: Path) -> IO[str]:
    """Lock a run until the returned file is closed or the process exits.

    If the file system has no locks, the function only prints a warning.

    Raises:
        ValueError: Another process or thread holds the lock.
    """
    run.mkdir(parents=True, exist_ok=True)
    try:
        return take_signed(run / LOCK)
    except LockHeld as holder:
        raise ValueError(f"{run} is being trained by {holder}: wait for it to finish, or stop it") from None
    except OSError as error:
        if error.errno not in NO_LOCKS:
            raise
    warn(f"{run / LOCK}: this file system has no locks; do not train this run twice")
    return open(run / LOCK, encoding="utf-8")
