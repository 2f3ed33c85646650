"""Atomic file writes: write to a temporary file, fsync, then rename. Errors include the path."""

import json
import math
import os
import shutil
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO

from semraft.storage import locks


@contextmanager
def atomic_write(path: Path | str) -> Iterator[BinaryIO]:
    """Open a temporary file that replaces `path` once it is complete and flushed to disk.

    After an error, the temporary file is removed and the old file is unchanged. Concurrent writers of one
    path wait for each other. An OSError includes the path and the free space on its disk.
    """
    with _replacing(Path(path)) as (file, _):
        yield file


@contextmanager
def atomic_path(path: Path) -> Iterator[Path]:
    """Return a temporary name for a library that opens files itself, and write that file atomically."""
    with _replacing(path) as (file, partial):
        if partial == path:
            yield path
            return
        # On an SMB share, the locked file cannot be written through a second handle.
        unlocked = partial.with_suffix(".unlocked")
        try:
            unlocked.unlink(missing_ok=True)
            yield unlocked
            with unlocked.open("rb") as written:
                shutil.copyfileobj(written, file)
        finally:
            unlocked.unlink(missing_ok=True)


@contextmanager
def _replacing(path: Path) -> Iterator[tuple[BinaryIO, Path]]:
    if path.exists() and not path.is_file():  # A pipe or a device must be written in place.
        with errors_with_path(path), open(path, "wb") as file:
            yield file, path
        return
    # Without locks, each writer needs a separate temporary file.
    partial = path.with_name(f".{path.name}{'' if locks.HAS_LOCKS else f'.{uuid.uuid4().hex}'}.partial")
    with errors_with_path(path), _open_alone(partial) if locks.HAS_LOCKS else open(partial, "xb") as file:
        try:
            yield file, partial
            file.flush()
            os.fsync(file.fileno())
            if not locks.HAS_LOCKS:  # Windows cannot rename or remove an open file.
                file.close()
            os.replace(partial, path)
        except BaseException:
            if not locks.HAS_LOCKS:
                with suppress(OSError):
                    file.close()
            partial.unlink(missing_ok=True)
            with suppress(OSError):  # On a full disk, flushing the buffer fails again.
                file.close()
            raise
        with suppress(OSError):  # Sync the rename too. Some file systems do not support this.
            folder = os.open(path.parent, os.O_RDONLY)
            try:
                os.fsync(folder)
            finally:
                os.close(folder)


def write_bytes(path: Path | str, content: bytes) -> None:
    """Write bytes to a file atomically."""
    with atomic_write(path) as file:
        file.write(content)


def write_text(path: Path | str, text: str) -> None:
    """Write text to a file atomically, encoded as UTF-8."""
    write_bytes(path, text.encode())


def append_line(path: Path, record: Mapping[str, Any]) -> None:
    """Append one record to a .jsonl file, or nothing if the write fails. NaN and Inf are written as null."""
    with errors_with_path(path), open(path, "ab", buffering=0) as file:
        append_to(file, record)


@contextmanager
def open_shared(path: Path) -> Iterator[BinaryIO]:
    """Open a .jsonl file of several processes, and lock it, because NFS can lose simultaneous appends."""
    with errors_with_path(path), open(path, "a+b", buffering=0) as file:
        with suppress(OSError):  # The file system may not support locks.
            locks.lock_file(file, wait=True)
        yield file


def append_to(file: BinaryIO, record: Mapping[str, Any]) -> None:
    """Do what `append_line` does with a file that is open without a buffer."""
    line, end = f"{json.dumps(json_ready(record))}\n".encode(), file.seek(0, os.SEEK_END)
    try:
        if (written := file.write(line) or 0) < len(line):
            file.write(line[written:])  # After a short write on a full disk, this raises the error.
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
        reason = f"{path} can't be written: {error.strerror or error}"
        with suppress(OSError):
            folder = path.resolve().parent
            disk = next(part for part in (folder, *folder.parents) if os.path.ismount(part))
            free_mb = shutil.disk_usage(folder).free / 1e6
            reason += f" (the disk at {disk} has {free_mb:.1f} MB free)"
        raise OSError(error.errno, reason) from error


def _open_alone(path: Path) -> BinaryIO:
    """Open and truncate a file once no other thread or process is writing it. Symlinks are not followed."""
    while True:
        if path.is_symlink():
            path.unlink()
        file = open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o666), "wb")  # noqa: SIM115
        with suppress(OSError):  # The file system may not support locks.
            locks.lock_file(file, wait=True)
        with suppress(FileNotFoundError):
            if os.path.samestat(os.fstat(file.fileno()), path.stat(follow_symlinks=False)):
                file.truncate(0)
                return file
        file.close()  # Another writer has renamed or removed this file, so try again.
