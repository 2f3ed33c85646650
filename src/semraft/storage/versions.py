"""Format versions of checkpoints, run directories, studies and packs.

Raise a format's version when an earlier semraft would misread the new files. An added key does not need one.
"""

from pathlib import Path
from typing import Literal

from semraft.storage.records import DamagedFile, read_json

Kind = Literal["checkpoint", "run", "study", "pack"]
FORMAT_VERSIONS: dict[Kind, int] = {"checkpoint": 1, "run": 1, "study": 1, "pack": 1}
"""The version that this semraft writes for each kind of file. It also reads all earlier versions."""


class LaterFormat(DamagedFile):
    """A file that a later version of semraft wrote in a format that this version cannot read."""


def check_format_version(path: Path | str, kind: Kind, version: object) -> None:
    """Raise LaterFormat if a file states a later format version, and DamagedFile for an invalid one."""
    if type(version) is not int or version < 1:
        raise DamagedFile(path, f"has the invalid {kind} format version {version!r:.40}")
    if version > FORMAT_VERSIONS[kind]:
        raise LaterFormat(
            path,
            f"has {kind} format version {version}, but this semraft reads only up to version "
            f"{FORMAT_VERSIONS[kind]}. Upgrade semraft to open it.",
        )


def check_json_format(path: Path, kind: Kind) -> None:
    """Check the `format` key of a JSON file. A file without the key has version 1.

    Call this before validating the file's schema, which a later format may have changed. A missing or corrupt
    file passes, because the code that needs its content reports that.
    """
    try:
        content = read_json(path, dict)
    except OSError, DamagedFile:
        return
    check_format_version(path, kind, content.get("format", 1))
