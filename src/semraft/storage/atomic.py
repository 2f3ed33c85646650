"""Atomic file writes: write to a temporary file, fsync, then rename. Errors include the path."""

import json
import math
import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, BinaryIO

from semraft.system.files import open_replacement, partial_path, remove_file, when_closed
from semraft.system.locks import lock_file

_UNWRITTEN = "can't be written"


@contextmanager
def atomic_write(path: Path | str, may_overwrite: bool = False) -> Iterator[BinaryIO]:
    """Open a temporary file that replaces `path` once it is complete and flushed to disk.

    After an error, the temporary file is removed and the old file is unchanged. Concurrent writers of one
    path wait for each other. An OSError includes the path and the free space on its disk. A link to
    a missing file is followed. Any other link is replaced, because its target may be another result.
    """
    path = Path(path) if os.path.exists(path) else follow_link(Path(path))
    with (
        errors_with_path(path),
        open(path, "wb") if is_device(path) else open_replacement(path, may_overwrite) as file,
    ):
        yield file


@contextmanager
def atomic_path(path: Path) -> Iterator[Path]:
    """Return a temporary name for a library that opens files itself, and write that file atomically."""
    with atomic_write(path) as file:
        if is_device(path):
            yield path
            return
        # On an SMB share, the locked file cannot be written through a second handle.
        unlocked = partial_path(path).with_suffix(".unlocked")
        try:
            remove_file(unlocked)
            yield unlocked
            with unlocked.open("rb") as written:
                shutil.copyfileobj(written, file)
        finally:
            remove_file(unlocked)


@contextmanager
def trial_path(path: Path) -> Iterator[Path]:
    """Return a temporary path of the same name, whose file replaces `path` unless the block raises an error.

    The block can thus open and check a new file while the earlier one is still intact.
    """
    with TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        trial = Path(folder, path.name)
        yield trial
        with trial.open("rb") as checked, atomic_write(path) as file:
            shutil.copyfileobj(checked, file)


@contextmanager
def trial_folder(folder: Path) -> Iterator[None]:
    """Create a folder and its parents. After an error, those that are still empty are removed."""
    new = [path for path in (folder, *folder.parents) if not path.exists()]
    folder.mkdir(parents=True, exist_ok=True)
    try:
        yield
    except BaseException:
        with suppress(OSError):
            for path in new:
                path.rmdir()
        raise


def follow_link(path: Path) -> Path:
    """Return the file that a symbolic link leads to, and any other path as it is."""
    return path.resolve() if path.is_symlink() else path


def is_device(path: Path) -> bool:
    """Return whether a path is a pipe or a device, which must be written in place."""
    # A redirected stream looks like a file, and replacing it would remove the system's link.
    is_stream = path.as_posix().startswith(("/dev/stdout", "/dev/stderr", "/dev/fd/"))
    return path.exists() and (is_stream or not path.is_file())


def write_bytes(path: Path | str, content: bytes) -> None:
    """Write bytes to a file atomically."""
    with atomic_write(path) as file:
        file.write(content)


def write_text(path: Path | str, text: str) -> None:
    """Write text to a file atomically, encoded as UTF-8.

    Windows cannot replace a file that a viewer keeps open, so such a file is overwritten instead.
    """
    content = text.encode()
    with atomic_write(path, may_overwrite=True) as file:
        file.write(content)


@contextmanager
def _open_to_append(path: Path) -> Iterator[BinaryIO]:
    """Open a file for appending and reading, without a buffer. Wait for a viewer that forbids writing."""
    with errors_with_path(path), when_closed(lambda: open(path, "a+b", buffering=0)) as file:
        yield file


def append_line(path: Path, record: Mapping[str, Any]) -> None:
    """Append one record to a .jsonl file, or nothing if the write fails. NaN and Inf are written as null."""
    with _open_to_append(path) as file:
        append_to(file, record)


@contextmanager
def open_shared(path: Path) -> Iterator[BinaryIO]:
    """Open a .jsonl file of several processes, and lock it, because NFS can lose simultaneous appends."""
    with _open_to_append(path) as file:
        with suppress(OSError):  # The file system may not support locks.
            lock_file(file, wait=True)
        yield file


def append_to(file: BinaryIO, record: Mapping[str, Any]) -> None:
    """Do what `append_line` does with a file that is open without a buffer."""
    append_bytes(file, f"{json.dumps(json_ready(record))}\n".encode())


def append_bytes(file: BinaryIO, content: bytes) -> None:
    """Append all of some bytes to a file that is open without a buffer, or none if the write fails."""
    end = file.seek(0, os.SEEK_END)
    try:
        if (written := file.write(content) or 0) < len(content):
            file.write(content[written:])  # After a short write on a full disk, this raises the error.
    except OSError:
        file.truncate(end)
        raise


def json_ready(value: Any) -> Any:
    """Return a copy of a nested value in which NaN and Inf are replaced by None."""
    if isinstance(value, Mapping):
        return {name: json_ready(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [json_ready(item) for item in value]
    return None if isinstance(value, float) and not math.isfinite(value) else value


@contextmanager
def errors_with_path(path: Path) -> Iterator[None]:
    """Add the path being written and the free disk space to any OSError raised in the context."""
    try:
        yield
    except OSError as error:
        if _UNWRITTEN in str(error):  # Another file has failed while this one was open.
            raise
        reason = f"{path} {_UNWRITTEN}: {error.strerror or error}"
        with suppress(OSError):
            folder = path.resolve().parent
            disk = next(part for part in (folder, *folder.parents) if os.path.ismount(part))
            free_mb = shutil.disk_usage(folder).free / 1e6
            reason += f" (the disk at {disk} has {free_mb:.1f} MB free)"
        raise OSError(error.errno, reason) from error
