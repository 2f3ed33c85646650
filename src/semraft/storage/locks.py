"""Exclusive file locks, on the systems that have them."""

import errno
from pathlib import Path
from typing import IO, Any

NO_LOCKS = (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP)
"""Error codes that indicate a lack of lock support (Windows, NFS without lockd, Lustre without -o flock)."""


try:
    import fcntl

    HAS_LOCKS = True
except ImportError:  # Windows has no file locks.
    HAS_LOCKS = False


def lock_file(file: IO[Any] | int, *, wait: bool, per_process: bool = False) -> None:
    """Lock an open file until it is closed.

    Args:
        wait: Wait for the current holder instead of raising an error.
        per_process: Take a POSIX record lock, which child processes do not inherit. By default the lock
            belongs to the open file: it is inherited, and it also excludes other threads.

    Raises:
        OSError: The lock is held by someone else (BlockingIOError), or locks are not available (`NO_LOCKS`).
    """
    if not HAS_LOCKS:
        raise OSError(errno.ENOSYS, "this system has no file locks")
    lock = fcntl.lockf if per_process else fcntl.flock
    try:
        lock(file, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        # File systems refuse locks with many codes, such as Cray's 524, but only two mean that one is held.
        code = errno.EAGAIN if error.errno in (errno.EACCES, errno.EAGAIN) else errno.ENOLCK
        raise OSError(code, error.strerror) from error


def is_held(path: Path) -> bool | None:
    """Return whether someone holds the lock of a file, or None if the file system cannot tell."""
    try:
        with open(path, "r+b") as file:
            lock_file(file, wait=False)
    except OSError as error:
        return {errno.EAGAIN: True, errno.ENOENT: False}.get(error.errno or 0)
    return False
