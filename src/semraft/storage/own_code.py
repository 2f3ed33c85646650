"""A user's edits of semraft's networks and losses, which runs and jobs record as they record a plugin.

`released_code.json` describes the files as they are published. Only differences from it are recorded, so an
upgrade is not an edit.
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path

from semraft.notices import warn
from semraft.storage.code_digests import code_digest

PACKAGE = Path(__file__).parents[1]
RELEASED_CODE = Path(__file__).with_name("released_code.json")
OF_NETWORKS = ("models", "ops")
OF_TRAINING = (*OF_NETWORKS, "losses")
"""The packages that hold the equations and their kernels."""


def read_sources() -> dict[str, bytes]:
    """Read the files of OF_TRAINING, by their paths from semraft's folder."""
    files = (file for package in OF_TRAINING for file in sorted((PACKAGE / package).rglob("[!.]*.py")))
    # Jupyter keeps copies in a hidden folder, and git may convert the line endings.
    return {
        file.relative_to(PACKAGE).as_posix(): file.read_bytes().replace(b"\r\n", b"\n")
        for file in files
        if not file.parent.name.startswith(".")
    }


IMPORTED_SOURCES = read_sources()
"""The sources when `semraft.ops` was imported, which every network and loss does first."""


def find_edits(packages: Sequence[str] = OF_TRAINING) -> dict[str, str]:
    """Return the digest of each file of these packages whose statements differ from the published ones."""
    edits = _compare(IMPORTED_SOURCES, packages)
    if late := differing_files(edits, _compare(read_sources(), packages)):
        warn(
            f"semraft's {', '.join(late)} has changed since it was imported, and the earlier version is "
            "recorded: restart Python to apply the edit"
        )
    return edits


def differing_files(edits: Mapping[str, str], others: Mapping[str, str]) -> list[str]:
    """Name the files that differ between two results of `find_edits`."""
    return sorted(file for file in {*edits, *others} if edits.get(file) != others.get(file))


def describe_source(source: bytes) -> dict[str, str]:
    """Return a file's entry of RELEASED_CODE. The digest of its text saves parsing an unchanged file."""
    return {"text": _text_digest(source), "code": code_digest(source)}


def _compare(sources: Mapping[str, bytes], packages: Sequence[str]) -> dict[str, str]:
    released = _read_released()
    edits = {
        file: code_digest(source)
        for file, source in sources.items()
        if file.partition("/")[0] in packages and _is_edited(source, released.get(file, {}))
    }
    # A new file acts only through the edit of a file that imports it.
    return edits if edits.keys() & released.keys() else {}


def _is_edited(source: bytes, released: Mapping[str, str]) -> bool:
    return _text_digest(source) != released.get("text") and code_digest(source) != released.get("code")


def _text_digest(source: bytes) -> str:
    return hashlib.sha256(source).hexdigest()[:16]


@cache
def _read_released() -> dict[str, dict[str, str]]:
    return dict(json.loads(RELEASED_CODE.read_bytes()))
