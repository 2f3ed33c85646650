"""An output that is a tree of files, such as a run, a study or a dataset, and is replaced only as a whole.

It may have taken days and may hold the user's files, so `overwrite` moves it aside instead of deleting it.
"""

import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from semraft.storage.checksums import content_checksum
from semraft.storage.identity import Identity
from semraft.storage.output_folder import AN_INPUT, EARLIER, OutputFolder, move_aside, name_unused_subfolder
from semraft.storage.output_record import describe_file
from semraft.storage.paths import PathName
from semraft.system.files import move_file, remove_folder
from semraft.system.locks import LockHeld, is_held, take_signed
from semraft.system.notices import inform, join_some, switch

VISIBLE = r"[^.].*|\.semraft\.json"
"""The entries of a folder that holds nothing but one output."""


class OutputExists(ValueError):
    """A folder holds an earlier output that a request cannot continue. The text ends with other remedies."""

    def __init__(self, text: str) -> None:
        super().__init__(f"{text}, or pass {switch('overwrite')} to start again")

    def __reduce__(self) -> tuple[Any, ...]:
        return ValueError, self.args  # Unpickling would add the advice a second time.


def replace_if_asked[Result](
    request: Callable[[], Result], folder: Path, entries: str, overwrite: bool, read: Iterable[PathName]
) -> Result:
    """Carry out a request. With `overwrite`, move aside an output that is in its way, and try again.

    Args:
        entries: A regular expression for the names in `folder` that belong to such an output.
        read: The inputs of the request. Values that name no file or folder are ignored.
    """
    try:
        return request()
    except OutputExists:
        if not overwrite:
            raise
    if int(os.environ.get("WORLD_SIZE", "1")) > 1:  # The other processes would find the folder half moved.
        raise ValueError(f"several processes cannot replace {folder}: move it away before you start them")
    names = list_entries(folder, entries)
    for source in (Path(name).resolve() for name in read if name and os.path.exists(name)):
        for name in names:
            if source == folder.resolve() or source.is_relative_to((folder / name).resolve()):
                raise OutputFolder(folder).final_refusal("" if source.is_dir() else name, AN_INPUT)
    _require_unlocked(folder, names)
    with setting_aside(folder, names, is_kept=True):
        return request()


@contextmanager
def writing_tree(
    output: OutputFolder, entries: str, kind: str, identity: Identity, unproven: Collection[str] = ()
) -> Iterator[None]:
    """Clear some entries of a folder for a block that writes them, and record all their files afterwards.

    Args:
        entries: A regular expression for their names.
        unproven: The entries that semraft has written without a record. They are moved aside.

    Raises:
        ValueError: A file in them is not an unchanged result of this request, and must not be overwritten.
    """
    names = list_entries(output.path, entries)
    is_kept = any(name in unproven for name in names)
    change = ""
    for file in _list_files(output.path, [name for name in names if name not in unproven]):
        obstacle = output.describe_obstacle(file, kind, identity)
        if obstacle and not output.overwrite:
            raise output.refusal(file, obstacle)
        is_kept |= bool(obstacle)
        change = change or output.describe_change(file, kind, identity)
    with setting_aside(output.path, names, is_kept, change):
        try:
            yield
        finally:  # What an interrupted block has written must not pass for the user's files.
            for file in _list_files(output.path, list_entries(output.path, entries)):
                checksum = content_checksum(output.path / file)
                output.add(describe_file(file, identity) | {"kind": kind, "checksum": checksum})


def list_entries(folder: Path, entries: str) -> list[str]:
    """Return the names in a folder that match a regular expression. A missing folder has none."""
    names = os.listdir(folder) if folder.is_dir() else []
    return sorted(name for name in names if re.fullmatch(entries, name))


def _list_files(folder: Path, names: Iterable[str]) -> list[str]:
    paths = (path for name in names for path in (folder / name, *sorted((folder / name).rglob("*"))))
    return [path.relative_to(folder).as_posix() for path in paths if path.is_file()]


def _require_unlocked(folder: Path, names: Iterable[str]) -> None:
    paths = (path for name in names for path in (folder / name, *(folder / name).rglob("*.lock")))
    for lock in (path for path in paths if path.suffix == ".lock" and path.is_file()):
        try:
            if lock.stat().st_size:  # Its holder has signed it.
                take_signed(lock).close()
            elif is_held(lock):
                raise LockHeld("another process")
        except LockHeld as holder:
            raise ValueError(f"{folder} is in use by {holder}: wait for it, or stop it") from None
        except OSError:  # The file system has no locks.
            return


@contextmanager
def setting_aside(folder: Path, names: list[str], is_kept: bool, change: str = "") -> Iterator[None]:
    """Move entries away during a block. They return if it fails before it has written any of them.

    Args:
        is_kept: Whether they stay in `EARLIER` afterwards.
        change: What else they were made with. They then stay too, unless the block writes the same content.
    """
    if not names:
        yield
        return
    place = move_aside(folder, names, name_unused_subfolder(folder))
    if is_kept:
        inform(f"moved the earlier output to {place}: delete it there once you do not need it")
    try:
        yield
    except BaseException:
        if not any(os.path.lexists(folder / name) for name in names):
            for name in names:
                move_file(place / name, folder / name)
            if is_kept:
                inform(f"moved the earlier output back to {folder}")
        raise
    finally:
        pairs = (
            (place / file, folder / file) for file in _list_files(place, names) if change and not is_kept
        )
        if not all(new.is_file() and content_checksum(old) == content_checksum(new) for old, new in pairs):
            inform(f"moved the earlier {join_some(names, 3)} to {place}, because it came from {change}")
        elif not is_kept:
            remove_folder(place)
        for empty in (place, folder / EARLIER):
            with suppress(OSError):
                empty.rmdir()
