"""Exclusive file locks, on the systems that have them."""

import errno
from importlib import import_module
from types import ModuleType
from typing import IO, Any

NO_LOCKS = (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP)
"""Error codes that indicate a lack of lock support (Windows, NFS without lockd, Lustre without -o flock)."""


def _import_fcntl() -> ModuleType | None:
    try:
        return import_module("fcntl")
    except ImportError:
        return None


_fcntl = _import_fcntl()
HAS_LOCKS = _fcntl is not None
"""False on Windows."""


def lock_file(file: IO[Any] | int, *, wait: bool, per_process: bool = False) -> None:
    """Lock an open file until it is closed.

    Args:
        wait: Wait for the current holder instead of raising an error.
        per_process: Take a POSIX record lock, which child processes do not inherit. By default the lock
            belongs to the open file: it is inherited, and it also excludes other threads.

    Raises:
        OSError: The lock is held by someone else (EACCES or EAGAIN), or locks are not available (`NO_LOCKS`).
    """
    if _fcntl is None:
        raise OSError(errno.ENOSYS, "this system has no file locks")
    lock = _fcntl.lockf if per_process else _fcntl.flock
    lock(file, _fcntl.LOCK_EX if wait else _fcntl.LOCK_EX | _fcntl.LOCK_NB)
