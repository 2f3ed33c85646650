"""Replacing, moving and removing files, which Windows refuses while any program has them open.

Virus scanners and most viewers close a file within a moment, so a refused operation is repeated. If the file
stays open, the user is asked to close it and the operation waits.
"""

import errno
import os
import shutil
import stat
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import chain, count
from pathlib import Path
from time import sleep
from typing import BinaryIO

from semraft import system
from semraft.system.locks import lock_file
from semraft.system.notices import warn

PAUSE_S = 0.05
QUIET_ATTEMPTS = 20
"""The number of refusals after which a file counts as open for longer than a moment."""


def is_open_elsewhere(path: Path) -> bool:
    """Return whether a file cannot be replaced because it is open. This happens only on Windows."""
    if sys.platform == "win32":
        from semraft.system.windows import is_folder_open, is_open

        return is_folder_open(path) if path.is_dir() else is_open(path)
    return False


def stays_open(path: Path) -> bool:
    """Return whether `is_open_elsewhere` holds for longer than a moment."""
    for _ in range(QUIET_ATTEMPTS):
        if not is_open_elsewhere(path):
            return False
        sleep(PAUSE_S)
    return True


def when_closed[Result](operation: Callable[[], Result], *paths: Path) -> Result:
    """Call a function again while it is refused because another program has one of its files open.

    Args:
        paths: The files that the function uses, if its errors do not name them.

    Raises:
        PermissionError: The refusal has another reason.
    """
    for attempt in count():
        try:
            return operation()
        except PermissionError as error:
            if attempt >= QUIET_ATTEMPTS:
                named = [Path(os.fsdecode(name)) for name in (error.filename2, error.filename) if name]
                held = _find_open([*paths, *named])
                if held is None:
                    break
                if attempt == QUIET_ATTEMPTS:
                    warn(f"{held} is open in another program: waiting until you close it there")
        sleep(PAUSE_S)
    return operation()  # The file may have been closed a moment ago.


def _find_open(paths: list[Path]) -> Path | None:
    """Return a path that is open elsewhere. Any open file in a folder keeps it from being renamed."""
    contents = (inner for path in paths if os.path.isdir(path) for inner in path.rglob("*"))
    return next(filter(is_open_elsewhere, chain(paths, contents)), None)


def replace_file(source: Path, target: Path) -> None:
    """Rename a file or a folder atomically. An existing file of that name is replaced."""
    when_closed(partial(os.replace, source, target))


def move_file(source: Path, target: Path) -> None:
    """Do what `replace_file` does, or copy and remove the file if the target is on another disk."""
    try:
        replace_file(source, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        when_closed(partial(shutil.move, source, target))


def remove_file(path: Path) -> None:
    """Remove a file if it exists."""
    when_closed(partial(path.unlink, missing_ok=True))


def remove_folder(path: Path) -> None:
    """Remove a folder with its content."""
    when_closed(partial(shutil.rmtree, path))


def link_file(source: Path, target: Path) -> None:
    """Give a file a second name in its folder, atomically. Without hard links, the file is copied."""
    # On Windows, a viewer of one name would keep all names of the file from being replaced.
    if not system.IS_WINDOWS:
        link = partial_path(target)
        remove_file(link)
        try:
            os.link(source, link)
        except OSError:  # gcsfuse, SMB, exFAT and others each fail with a different error code.
            pass
        else:
            replace_file(link, target)
            remove_file(link)  # A rename does nothing if both names link to the same file.
            return
    with open(source, "rb") as original, open_replacement(target) as copy:
        shutil.copyfileobj(original, copy)


def partial_path(path: Path) -> Path:
    """Return the name of a file's replacement until it is complete."""
    return path.with_name(f".{path.name}.partial")


@contextmanager
def open_replacement(path: Path, may_overwrite: bool = False) -> Iterator[BinaryIO]:
    """Open a file that replaces `path` once it is complete and on the disk, and is removed after an error.

    Concurrent writers of one path wait for each other.

    Args:
        may_overwrite: If a viewer keeps `path` open, write the complete content into it instead of waiting.
    """
    unfinished = partial_path(path)
    with _open_alone(unfinished) as file:
        try:
            yield file
            file.flush()
            os.fsync(file.fileno())
            if system.IS_WINDOWS:  # Elsewhere, the open file holds the lock until it has its new name.
                file.close()
            if may_overwrite and stays_open(path):
                when_closed(partial(shutil.copyfile, unfinished, path))
                remove_file(unfinished)
            else:
                replace_file(unfinished, path)
        except BaseException:
            if not system.IS_WINDOWS:
                unfinished.unlink(missing_ok=True)
            with suppress(OSError):  # On a full disk, flushing the buffer fails again.
                file.close()
            if system.IS_WINDOWS:
                remove_file(unfinished)
            raise
        with suppress(OSError):  # Sync the rename too. Windows and some file systems do not support this.
            folder = os.open(path.parent, os.O_RDONLY)
            try:
                os.fsync(folder)
            finally:
                os.close(folder)


@contextmanager
def as_only_writer(path: Path) -> Iterator[None]:
    """Wait until no other thread or process is in such a block for a path."""
    lock = partial_path(path.with_name(f"{path.name}.lock"))
    with _open_alone(lock) as file:
        try:
            yield
        finally:
            if system.IS_WINDOWS:
                file.close()
            remove_file(lock)


if sys.platform == "win32":

    @contextmanager
    def _open_alone(path: Path) -> Iterator[BinaryIO]:
        """Open and truncate a file once no other thread or process is writing it.

        The file must be closed to be renamed, so a second one holds the lock. Windows removes that one when
        its last user has closed it or was killed.
        """
        flags = os.O_RDWR | os.O_CREAT | os.O_TEMPORARY
        with open(when_closed(partial(os.open, path.with_suffix(".locked"), flags)), "rb") as lock:
            with suppress(OSError):  # The file system may not support locks.
                lock_file(lock, wait=True)
            remove_file(path)
            with when_closed(lambda: open(path, "xb")) as file:
                yield file

else:

    def _open_alone(path: Path) -> BinaryIO:
        """Open and truncate a file once no other thread or process is writing it. No symlink is followed."""
        while True:
            if path.is_symlink():
                path.unlink()
            flags = os.O_WRONLY | os.O_CREAT | getattr(os, "O_NOFOLLOW", 0)
            file = open(os.open(path, flags, 0o666), "wb")  # noqa: SIM115 - it must keep its lock.
            with suppress(OSError):  # The file system may not support locks.
                lock_file(file, wait=True)
            with suppress(FileNotFoundError):
                if os.path.samestat(os.fstat(file.fileno()), path.stat(follow_symlinks=False)):
                    file.truncate(0)
                    return file
            file.close()  # Another writer has renamed or removed this file, so try again.


def own_temporary_folder() -> Path:
    """Return a folder that only this user can write to. Except on Windows, every call gets the same one."""
    if sys.platform != "win32":
        folder = Path(tempfile.gettempdir(), f"semraft-{os.getuid()}")
        folder.mkdir(mode=0o700, exist_ok=True)
        status = folder.lstat()
        if stat.S_ISDIR(status.st_mode) and status.st_uid == os.getuid() and not status.st_mode & 0o077:
            return folder
    return Path(tempfile.mkdtemp(prefix="semraft-"))
