"""The checks that a command or a function applies to its outputs before it starts. They create nothing."""

import os
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterable, Mapping
from itertools import combinations
from pathlib import Path
from tempfile import TemporaryFile

from semraft.runs.outputs.protected import describe_protected
from semraft.storage.atomic import is_device
from semraft.storage.paths import absolute_path, is_same_path
from semraft.storage.shipped import hugging_face
from semraft.system.notices import option

LOST_AND_FOUND = "lost+found"
"""The only entry of a newly formatted disk."""
START_BYTES = 4096


def require_writable(path: Path, *read: object, creates_folder: bool = False, argument: str = "out") -> None:
    """Check that an output file can be written, and that it replaces neither an input nor a record.

    Args:
        path: The output file.
        read: The inputs of the request. Values that name no file or folder are ignored.
        creates_folder: Whether the writer creates the folder of the file.
        argument: The argument that chooses the file, which the refusal of a read-only place names.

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


def require_writable_text(path: Path, *read: object, argument: str = "out") -> None:
    """Apply `require_writable` to a page or a table, which must not replace weights, images or arrays."""
    require_writable(path, *read, argument=argument)
    start = b"" if is_device(path) else _read_start(path)
    # A crash can leave only zeros in a file.
    if b"\0" in start.strip(b"\0") and not start.startswith((BOM_UTF16_LE, BOM_UTF16_BE)):
        raise ValueError(f"{path} holds binary data, which text would replace: choose another output name")


def _places(path: Path) -> set[Path]:
    """Return where a file lies by its name, and where it lies if symbolic links are followed."""
    return {absolute_path(path), path.parent.resolve() / path.name, path.resolve()}


def _read_start(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            return file.read(START_BYTES)
    except OSError:
        return b""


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


def require_output_folder(folder: Path, argument: str = "out") -> None:
    """Raise a ValueError if an output folder cannot be created or written to."""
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
