"""Exclusive file locks, which the system releases when their holder is killed."""

import errno
import os
import socket
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO, Any
from weakref import WeakValueDictionary

from semraft.system.shared_state import process_lock

NO_LOCKS = (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP)
"""Error codes that indicate a lack of lock support (NFS without lockd, Lustre without -o flock)."""
POLL_S = 0.005
"""The time between two attempts to take a lock on Windows. Most waits are for a single write."""

_signed: WeakValueDictionary[tuple[int, int, int], IO[str]] = WeakValueDictionary()
"""The files of `take_signed`, by the id of the process and the device and inode of the file."""
_SIGNING = process_lock()


class LockHeld(Exception):
    """Someone else holds a lock. The message names the holder."""


def lock_file(file: IO[Any], *, wait: bool, per_process: bool = False) -> None:
    """Lock an open file until it is closed. On Windows, others cannot read its first byte meanwhile.

    Args:
        wait: Wait for the current holder instead of raising an error.
        per_process: Take a lock that forked processes do not inherit, and that does not exclude the other
            files and threads of this process, except on Windows. It requires that `wait` is False.

    Raises:
        OSError: The lock is held by someone else (BlockingIOError), or locks are not available (`NO_LOCKS`).
    """
    try:
        _lock(file, wait, per_process)
    except OSError as error:
        # File systems refuse locks with many codes, such as Cray's 524, but only two mean that one is held.
        is_busy = not wait and error.errno in (errno.EACCES, errno.EAGAIN)
        raise OSError(errno.EAGAIN if is_busy else errno.ENOLCK, error.strerror) from error


def _lock(file: IO[Any], wait: bool, per_process: bool) -> None:
    if sys.platform == "win32":
        from filelock import lock_descriptor  # The import would slow down `semraft --help`.

        if not lock_descriptor(file.fileno(), blocking=wait, poll_interval=POLL_S):
            raise OSError(errno.EAGAIN, "the lock is held")
    else:
        try:
            import fcntl
        except ImportError as error:
            raise OSError(errno.ENOSYS, "this Python has no file locks") from error
        # The system does the waiting, because polling cannot distinguish a held lock from a refused one.
        take = fcntl.lockf if per_process else fcntl.flock
        take(file, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)


def is_held(path: Path) -> bool | None:
    """Return whether someone holds the lock of a file, or None if the file system cannot tell."""
    try:
        with open(path, "r+b") as file:
            lock_file(file, wait=False)
    except OSError as error:
        return {errno.EAGAIN: True, errno.ENOENT: False}.get(error.errno or 0)
    return False


def take_signed(path: Path) -> IO[str]:
    """Take a lock that lasts until the returned file is closed, and write the name of this process into it.

    The lock excludes other threads, and other machines on NFS. Loader workers do not inherit it.

    Raises:
        LockHeld: The lock is held.
        OSError: Locks are not available (`NO_LOCKS`), or the file cannot be created.
    """
    # Windows keeps others from reading the locked byte, so a space takes its place.
    padding = " " if sys.platform == "win32" else ""
    with _SIGNING, ExitStack() as on_error:
        # The system grants this lock to every thread, and releases it when any of them closes the file.
        with suppress(FileNotFoundError, KeyError):
            if not _signed[_key_of(path)].closed:
                raise LockHeld("another call in this process")
        file = on_error.enter_context(open(path, "a+", encoding="utf-8"))
        try:
            lock_file(file, wait=False, per_process=True)
        except BlockingIOError:
            file.seek(len(padding))
            raise LockHeld(file.read().strip() or "another process") from None
        file.truncate(0)
        file.write(f"{padding}process {os.getpid()} on {socket.gethostname()}\n")
        file.flush()
        _signed[_key_of(path)] = file
        on_error.pop_all()
    return file


def _key_of(path: Path) -> tuple[int, int, int]:
    status = path.stat()
    return os.getpid(), status.st_dev, status.st_ino


def take_inheritable(path: Path) -> IO[bytes] | None:
    """Take a lock that lasts until every process that has inherited the returned file has closed it.

    Returns:
        None if the lock is held.

    Raises:
        OSError: Locks are not available (`NO_LOCKS`), or the file cannot be created.
    """
    if sys.platform == "win32":
        from semraft.system.windows import open_as_only_writer

        # Windows passes no lock on to a child, but it does pass on a file that excludes other writers.
        return open_as_only_writer(path)
    file = open(path, "ab")  # noqa: SIM115 - the caller closes it.
    try:
        lock_file(file, wait=False)
    except OSError as error:
        file.close()
        if error.errno in NO_LOCKS:
            raise
        return None
    return file
