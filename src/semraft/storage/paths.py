"""Paths and file names in a form that is the same on every system.

Paths that semraft stores or compares as text have forward slashes, which Windows understands too.
"""

import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePath

_UNPORTABLE = re.compile(
    r'[<>:"/\\|?*\x00-\x1f%]|[. ]\Z|\A(?=(?:con|prn|aux|nul|com\d|lpt\d) *(?:\.|\Z)).', re.IGNORECASE
)
"""Matches what Windows forbids in a name, the first letter of a device's name, and the escape character."""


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
