"""The checks of the folders that a command or a function will write to. They create nothing."""

import os
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryFile

from semraft.storage.output_folder import EARLIER, RECORD
from semraft.storage.output_tree import OutputExists
from semraft.storage.suffixes import FILE_SUFFIXES
from semraft.system.notices import option, switch

LOST_AND_FOUND = "lost+found"
"""The only entry of a newly formatted disk."""


def require_unused(paths: Iterable[Path]) -> None:
    """Raise `OutputExists` if any of the paths exists, even as a broken link."""
    for path in paths:
        if os.path.lexists(path):
            raise OutputExists(f"{path} already exists, and may be your own: choose another {option('out')}")


def require_empty_folder(folder: Path) -> None:
    """Raise a ValueError unless an output folder is new or empty, and can be written to."""
    if folder.exists() and (
        not folder.is_dir() or set(os.listdir(folder)) - {LOST_AND_FOUND, RECORD, EARLIER}
    ):
        raise ValueError(
            f"{folder} is not empty and holds no such output, so even {switch('overwrite')} keeps it: choose "
            "a new folder"
        )
    require_output_folder(folder)


def require_output_folder(folder: Path, argument: str = "out", advice: str = "") -> None:
    """Raise a ValueError if an output folder cannot be created or written to.

    `advice` ends the refusal of a name that looks like a file's.
    """
    if folder.suffix.lower() in FILE_SUFFIXES and not folder.exists():
        raise ValueError(
            f"{folder} is named like a file, but {option(argument)} is a folder: choose a name without "
            f"{folder.suffix}{advice}"
        )
    candidates = (folder, *folder.absolute().parents)
    require_writable_folder(next(filter(os.path.lexists, candidates), folder), argument)


def require_writable_folder(folder: Path, argument: str = "out") -> None:
    """Raise a ValueError unless `folder` is an existing folder in which files can be created."""
    if not folder.is_dir():
        problem = "is not a folder" if os.path.lexists(folder) else "does not exist: create it first"
        raise ValueError(f"{folder} {problem}")
    try:
        TemporaryFile(dir=folder).close()
    except OSError as error:
        raise ValueError(
            f"cannot write to {folder} ({error.strerror}): {suggest_writable(argument)}"
        ) from error


def suggest_writable(argument: str) -> str:
    """Return the advice for an output in a read-only place. A positional argument has no name."""
    return "choose a writable place" + (f" with {option(argument)}" if argument else "")
