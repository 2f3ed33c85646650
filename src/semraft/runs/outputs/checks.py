"""The checks that a command or a function applies to its outputs before it starts. They create nothing."""

import os
from collections.abc import Collection, Iterable, Mapping
from itertools import combinations
from pathlib import Path
from tempfile import TemporaryFile

from semraft.runs.outputs.protected import describe_protected
from semraft.runs.outputs.unsealed import has_own_form
from semraft.storage.atomic import is_device
from semraft.storage.paths import absolute_path, is_same_path
from semraft.storage.seals import HEAD_BYTES, Kind, is_intact, read_seal
from semraft.storage.shipped import hugging_face
from semraft.system.notices import option

LOST_AND_FOUND = "lost+found"
"""The only entry of a newly formatted disk."""
FILE_SUFFIXES = (
    *(".mp4", ".avi", ".webm", ".mov", ".mkv", ".gif", ".png", ".jpg", ".jpeg"),
    *(".flo", ".pfm", ".npy", ".npz", ".csv", ".html", ".pt", ".pth"),
)
"""A name with one of these endings means a file, so no output folder gets it.

JSON and YAML are not listed, because a script may name its folders after such inputs.
"""


def require_writable(
    path: Path,
    kind: Kind,
    *read: object,
    creates_folder: bool = False,
    argument: str = "out",
    known_lines: Collection[str] = (),
) -> None:
    """Check that an output file can be written, and that it replaces nothing but an earlier such output.

    Args:
        path: The output file.
        kind: What the file will hold.
        read: The inputs of the request. Values that name no file or folder are ignored.
        creates_folder: Whether the writer creates the folder of the file.
        argument: The argument that chooses the file, which the refusal of a read-only place names.
        known_lines: All lines that a file of the kind "list" can have.

    Raises:
        ValueError: The file cannot or must not be written.
    """
    if path.is_dir():
        raise ValueError(f"{path} is a folder, but the output is a file: add a file name")
    if is_device(path):
        return
    if creates_folder:
        require_output_folder(path.parent, argument)
    else:
        require_writable_folder(path.parent, argument)
    if not path.exists():
        return
    if not os.access(path, os.W_OK):
        raise ValueError(f"{path} is read-only: {_elsewhere(argument)}")
    if _is_input(path, read):
        raise ValueError(f"{path} is also an input of this command: choose another output name")
    for place in _places(path):
        if description := describe_protected(place):
            raise ValueError(f"{path} is {description}: choose another output name")
    if obstacle := describe_obstacle(path, kind, known_lines):
        raise ValueError(f"{path} {obstacle}: delete it, or choose another output name")


def describe_obstacle(path: Path, kind: Kind, known_lines: Collection[str] = ()) -> str:
    """Return why an output must not replace a file, or an empty string if it may.

    It may replace an empty file, and an output of its kind that is still as semraft has written it.
    """
    if not path.is_file():
        return ""
    if (seal := read_seal(path)) is not None:
        if not is_intact(path, seal):
            return "was changed after semraft wrote it, and will not be overwritten"
        return "" if seal.kind == kind else f"holds another output of semraft ({seal.kind})"
    with path.open("rb") as file:
        content = file.read(HEAD_BYTES)
    is_empty = len(content) < HEAD_BYTES and not content.strip(b"\0\r\n")  # A crash can leave only zeros.
    lines = content.decode(errors="surrogateescape").split("\n") if known_lines else []
    is_own_list = lines[-1:] == [""] and set(lines[:-1]) <= set(known_lines)
    if is_empty or is_own_list or has_own_form(path, kind):
        return ""
    return "was not written by this command or was changed since, and will not be overwritten"


def _places(path: Path) -> set[Path]:
    """Return where a file lies by its name, and where it lies if symbolic links are followed."""
    return {absolute_path(path), path.parent.resolve() / path.name, path.resolve()}


def _is_input(path: Path, read: Iterable[object]) -> bool:
    inputs = {Path(name) for name in read if isinstance(name, str | os.PathLike) and name}
    for folder in list(filter(os.path.isdir, inputs)):  # A folder may stand for the weights in it.
        weights = hugging_face.file_in(folder)
        inputs.update([weights, folder / "config.json"] if weights else [folder / "last.pt"])
    return any(is_same_path(file, path) for file in inputs)


def require_distinct(outputs: Mapping[str, Path]) -> None:
    """Raise a ValueError if two outputs, which are given by their arguments' names, are the same file."""
    for (name, path), (other_name, other) in combinations(outputs.items(), 2):
        if path.resolve() == other.resolve() and not is_device(path):
            raise ValueError(
                f"{option(name)} and {option(other_name)} both write to {path}: use different files"
            )


def require_unused(paths: Iterable[Path], advice: str) -> None:
    """Raise a ValueError that ends with `advice` if any of the paths exists, even as a broken link."""
    for path in paths:
        if os.path.lexists(path):
            raise ValueError(f"{path} already exists and will not be overwritten: {advice}")


def require_empty_folder(folder: Path) -> None:
    """Raise a ValueError unless an output folder is new or empty, and can be written to."""
    if folder.exists() and (not folder.is_dir() or set(os.listdir(folder)) - {LOST_AND_FOUND}):
        raise ValueError(f"{folder} is not empty and will not be overwritten: choose a new folder")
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
        raise ValueError(f"cannot write to {folder} ({error.strerror}): {_elsewhere(argument)}") from error


def _elsewhere(argument: str) -> str:
    return f"choose a writable place with {option(argument)}"
