"""The paths that a user passes, and file names in a form that is the same on every system.

Paths that semraft stores or compares as text have forward slashes, which Windows understands too.
"""

import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePath

type PathName = str | os.PathLike[str]
"""A path as a user passes it."""
STANDARD_OUTPUT = "-"

_UNPORTABLE = re.compile(
    r'[<>:"/\\|?*\x00-\x1f%]|[. ]\Z|\A(?=(?:con|prn|aux|nul|com\d|lpt\d) *(?:\.|\Z)).', re.IGNORECASE
)
"""Matches what Windows forbids in a name, the first letter of a device's name, and the escape character."""


def expand_home(name: PathName) -> str:
    """Replace a leading `~` by the home folder, and keep any other text as it is.

    This suits a value that is either a path or a name, such as weights. A path that exists only with a
    literal tilde is kept.
    """
    text = os.fspath(name)
    if not text.startswith("~"):
        return text
    first = PurePath(text).parts[0]
    # Windows would read a file name such as `~copy.png` as the home folder of a user.
    names_home = first == "~" or os.path.isdir(os.path.expanduser(first))
    expanded = os.path.expanduser(text)
    is_literal = text != "~" and os.path.lexists(text) and not os.path.lexists(expanded)
    return expanded if names_home and not is_literal else text


def user_path(name: PathName) -> Path:
    """Convert a path that a user has passed. Every public function does this first."""
    return Path(expand_home(name))


def optional_path(name: PathName | None) -> Path | None:
    """Convert a path that a user may omit."""
    return None if name is None else user_path(name)


def user_paths(names: PathName | Iterable[PathName]) -> list[Path]:
    """Convert one path or several paths that a user has passed."""
    return [user_path(name) for name in ([names] if isinstance(names, str | os.PathLike) else names)]


def absolute_path(path: PathName) -> Path:
    """Return an absolute path without `..`. Symbolic links keep their names, unlike with `Path.resolve`."""
    return Path(os.path.abspath(path))


def is_same_path(path1: PathName, path2: PathName) -> bool:
    """Return whether two paths lead to the same existing file or folder."""
    return os.path.exists(path1) and os.path.exists(path2) and os.path.samefile(path1, path2)


def find_in_any_case(folder: Path, names: Sequence[str]) -> list[Path]:
    """Return the files of a folder that have some lowercase names in any letter case, in their order."""
    try:
        spellings = [name for name in os.listdir(folder) if name.lower() in names]
    except OSError:  # The files of a folder may be readable although it cannot be listed.
        spellings = list(names)
    spellings.sort(key=lambda name: (names.index(name.lower()), name not in names, name))
    return [folder / name for name in spellings if os.path.isfile(folder / name)]


def with_slashes(path: str) -> str:
    """Replace this system's separator by `/`. On Linux and macOS, a backslash is part of a name."""
    return path.replace(os.sep, "/")


def relative_path(path: Path | str, start: Path) -> str:
    """Return the path that leads from the folder `start` to `path`. It is absolute for another drive."""
    try:
        relative = os.path.relpath(path, start)
        # The system follows a symbolic link before it applies `..`, whereas relpath only compares names.
        goes_up = any(os.pardir in os.fspath(text) for text in (relative, path, start))
        if goes_up and os.path.realpath(os.path.join(start, relative)) != os.path.realpath(path):
            # A file that is itself a link keeps its name, which states its format and its frame number.
            folder, name = os.path.split(path)
            relative = os.path.relpath(os.path.join(os.path.realpath(folder), name), os.path.realpath(start))
    except ValueError:
        return with_slashes(os.path.abspath(path))
    return with_slashes(relative)


def below_common_folder(paths: Sequence[PurePath], folders: Iterable[PurePath]) -> list[Path]:
    """Return absolute `paths` relative to the deepest folder that holds all `folders`.

    Several drives have no such folder. Each drive then counts as a folder, so `D:/a.mp4` becomes `D/a.mp4`.
    """
    try:
        top = os.path.commonpath(list(folders))
    except ValueError:
        return [Path(*re.findall(r"[^\\/:?]+", path.anchor), *path.parts[1:]) for path in paths]
    return [Path(path.relative_to(top)) for path in paths]


def portable_name(name: str) -> str:
    """Escape a file name as in a URL where any system would reject it. `12:30.png` becomes `12%3A30.png`."""
    return _UNPORTABLE.sub(lambda match: f"%{ord(match[0]):02X}", name)
