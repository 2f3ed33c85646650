"""Files that are written: whole or not at all, on the disk before they have their name, named in errors."""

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
    """A file to write that gets its name when it is complete and on the disk; until then the old one stays.

    After any error nothing of it is left. Two that write one file wait for each other. An OSError names the
    file, and the free space of its disk.
    """
    path = Path(path)
    if path.exists() and not path.is_file():  # A pipe or a device: it has its name and keeps it.
        with errors_with_path(path), open(path, "wb") as file:
            yield file
        return
    # Without locks, each writer needs a temporary file of its own.
    partial = path.with_name(f".{path.name}{'' if locks.HAS_LOCKS else f'.{uuid.uuid4().hex}'}.partial")
    with errors_with_path(path), _open_alone(partial) if locks.HAS_LOCKS else open(partial, "xb") as file:
        try:
            yield file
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
            with suppress(OSError):  # The bytes in the buffer: a full disk refuses them a second time.
                file.close()
            raise
        with suppress(OSError):  # The new name gets to the disk too, but on some file systems.
            folder = os.open(path.parent, os.O_RDONLY)
            try:
                os.fsync(folder)
            finally:
                os.close(folder)


def write_bytes(path: Path | str, content: bytes) -> None:
    """Writes a file whole or not at all."""
    with atomic_write(path) as file:
        file.write(content)


def write_text(path: Path | str, text: str) -> None:
    """Writes a text file whole or not at all."""
    write_bytes(path, text.encode())


def append_line(path: Path, record: Mapping[str, Any]) -> None:
    """Appends one object to a .jsonl file, whole or not at all; numbers that JSON lacks become null."""
    line = f"{json.dumps(json_ready(record))}\n".encode()
    with errors_with_path(path), open(path, "ab", buffering=0) as file:
        end = file.seek(0, os.SEEK_END)
        try:
            if (written := file.write(line) or 0) < len(line):
                file.write(line[written:])  # The disk is full: the second call gives the error.
        except OSError:
            file.truncate(end)
            raise


def json_ready(value: Any) -> Any:
    """The same value with None for every number that JSON does not have."""
    if isinstance(value, Mapping):
        return {name: json_ready(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [json_ready(item) for item in value]
    return None if isinstance(value, float) and not math.isfinite(value) else value


@contextmanager
def errors_with_path(path: Path) -> Iterator[None]:
    """Inside, an error of the system gets the name of the file that is written and the state of its disk."""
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
    """The file, emptied, once no other thread or process writes it; not through a link in its place."""
    while True:
        if path.is_symlink():
            path.unlink()
        file = open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o666), "wb")  # noqa: SIM115
        with suppress(OSError):  # A file system without locks.
            locks.lock_file(file, wait=True)
        with suppress(FileNotFoundError):
            if os.path.samestat(os.fstat(file.fileno()), path.stat(follow_symlinks=False)):
                file.truncate(0)
                return file
        file.close()  # The other one is done: it has renamed this file, or removed it.


# Names of release 0.1.0.
whole_file = atomic_write
naming = errors_with_path
