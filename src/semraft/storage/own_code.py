"""A user's edits of semraft's networks and losses, which runs and jobs record as they record a plugin.

`released_code.json` describes the files as they are published. Only differences from it are recorded, so an
upgrade is not an edit.
"""

import hashlib
import json
import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from importlib import resources
from pathlib import Path

from semraft.storage.code_digests import code_digest
from semraft.system.notices import warn

PACKAGE = Path(__file__).parents[1]
RELEASED_CODE = Path(__file__).with_name("released_code.json")
OF_NETWORKS = ("models", "ops")
OF_TRAINING = (*OF_NETWORKS, "losses")
"""The packages that hold the equations and their kernels."""
AUTORELOAD = "IPython.extensions.autoreload"
"""The extension that may apply an edit to a module's functions without importing the module again."""


def read_sources() -> dict[str, bytes]:
    """Read the files of OF_TRAINING, by their paths from semraft's folder."""
    files = (file for package in OF_TRAINING for file in sorted((PACKAGE / package).rglob("[!.]*.py")))
    # Jupyter keeps copies in a hidden folder.
    return _read_files(file for file in files if not file.parent.name.startswith("."))


def _read_files(files: Iterable[Path]) -> dict[str, bytes]:
    """Read files with uniform line endings, because git may convert them."""
    return {file.relative_to(PACKAGE).as_posix(): file.read_bytes().replace(b"\r\n", b"\n") for file in files}


IMPORTED_SOURCES = read_sources()
"""Each file as it was at its last import, or else at the first import of `semraft.ops`."""


class _ImportObserver:
    """Updates IMPORTED_SOURCES when a module is imported or reloaded, and leaves the search to Python."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        top, *parts = name.split(".")
        if top == "semraft" and parts and parts[0] in OF_TRAINING:
            stem = PACKAGE.joinpath(*parts)
            files = stem / "__init__.py", stem.with_suffix(".py")
            IMPORTED_SOURCES.update(_read_files(filter(Path.is_file, files)))


sys.meta_path.insert(0, _ImportObserver())


def find_edits(packages: Sequence[str] = OF_TRAINING) -> dict[str, str]:
    """Return the digest of each file of these packages whose statements differ from the published ones.

    An imported file counts as it was imported, and any other as it is on the disk.
    """
    on_disk = read_sources()
    imported = {file: source for file, source in IMPORTED_SOURCES.copy().items() if _is_imported(file)}
    edits = _compare(on_disk | imported, packages)
    saved_edits = _compare(on_disk, packages)
    changed_files = differing_files(edits, saved_edits)
    change = f"semraft's {', '.join(changed_files)} has changed since it was imported"
    if changed_files and AUTORELOAD in sys.modules:
        warn(
            f"{change}, and autoreload may have applied the edit: restart Python to record a definite version"
        )
        versions_by_file = {
            file: [digests.get(file, "published") for digests in (edits, saved_edits)]
            for file in changed_files
        }
        return saved_edits | {file: " or ".join(versions) for file, versions in versions_by_file.items()}
    if changed_files:
        warn(f"{change}, and the earlier version is recorded: restart Python to apply the edit")
    return edits


def _is_imported(file: str) -> bool:
    module = file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
    return f"semraft.{module}" in sys.modules


def differing_files(edits: Mapping[str, str], others: Mapping[str, str]) -> list[str]:
    """Name the files that differ between two results of `find_edits`.

    An unpublished file counts only if both have it. Otherwise an upgrade has moved it out of OF_TRAINING, or
    it is a user's new file, which acts only through the edit of another.
    """
    files = (file for file in {*edits, *others} if edits.get(file) != others.get(file))
    return sorted(file for file in files if (file in edits and file in others) or file in _read_released())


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
    file = resources.files("semraft.storage") / RELEASED_CODE.name  # The package may be in a zip file.
    return dict(json.loads(file.read_bytes()))
