"""A user's edits of semraft's networks and losses, by definition, such as `models/update.py:ConvGRU.forward`.

`released_code.json` describes the published files. Only differences from it count, so an upgrade is no edit.
"""

import hashlib
import json
import sys
from collections.abc import Iterable, Mapping
from functools import cache, lru_cache
from importlib import resources
from pathlib import Path

from semraft.storage.code_digests import code_digest, definition_digests
from semraft.system.notices import warn

type Edits = dict[str, str]
"""The digest of each definition that differs from the published one. It is empty for a deleted one."""

PACKAGE = Path(__file__).parents[1]
RELEASED_CODE = Path(__file__).with_name("released_code.json")
EDITABLE = ("models", "ops", "losses")
"""The packages that hold the equations and their kernels."""
TEXT = "(text)"
"""The entry of a file in RELEASED_CODE that saves parsing it while it is unchanged."""
AUTORELOAD = "IPython.extensions.autoreload"
"""The extension that may apply an edit to a module's functions without importing the module again."""


def read_sources() -> dict[str, bytes]:
    """Read the files of EDITABLE by their paths in semraft, without Jupyter's copies or git's line ends."""
    files = (file for package in EDITABLE for file in sorted((PACKAGE / package).rglob("[!.]*.py")))
    return _read_files(file for file in files if not file.parent.name.startswith("."))


def _read_files(files: Iterable[Path]) -> dict[str, bytes]:
    return {file.relative_to(PACKAGE).as_posix(): file.read_bytes().replace(b"\r\n", b"\n") for file in files}


IMPORTED_SOURCES = read_sources()
"""Each file as it was at its last import, or else at the first import of `semraft.ops`."""


class _ImportObserver:
    """Updates IMPORTED_SOURCES when a module is imported or reloaded, and leaves the search to Python."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        top, *parts = name.split(".")
        if top == "semraft" and parts and parts[0] in EDITABLE:
            stem = PACKAGE.joinpath(*parts)
            files = stem / "__init__.py", stem.with_suffix(".py")
            IMPORTED_SOURCES.update(_read_files(filter(Path.is_file, files)))


sys.meta_path.insert(0, _ImportObserver())


def present_sources() -> dict[str, bytes]:
    """Return each imported file of EDITABLE as it was imported, and any other as it is on the disk."""
    modules = {file: file.removesuffix(".py").removesuffix("/__init__") for file in IMPORTED_SOURCES.copy()}
    imported = (file for file, name in modules.items() if f"semraft.{name.replace('/', '.')}" in sys.modules)
    return read_sources() | {file: IMPORTED_SOURCES[file] for file in imported}


def find_edits() -> Edits:
    """Return the edits that this process runs, and warn if the files have changed since their import."""
    edits = edits_in(present_sources())
    saved = edits_in(read_sources())
    stale = [key for key in edits | saved if edits.get(key) != saved.get(key)]
    change = f"semraft's {', '.join(files_of(stale))} has changed since it was imported"
    if stale and AUTORELOAD in sys.modules:
        warn(f"{change}, and autoreload may have applied the edit: restart Python to be sure")
        return saved | {key: f"{edits.get(key)} or {saved.get(key)}" for key in stale}
    if stale:
        warn(f"{change}, and the earlier version is recorded: restart Python to apply the edit")
    return edits


def edits_in(sources: Mapping[str, bytes]) -> Edits:
    """Compare some files with the published ones."""
    edits: Edits = {}
    for file, source in sources.items():
        released = read_released().get(file, {})
        if _text_digest(source) != released.get(TEXT):
            digests = dict.fromkeys(released.keys() - {TEXT}, "") | definition_digests(source)
            edits |= {f"{file}:{name}": new for name, new in digests.items() if new != released.get(name)}
    return dict(sorted(edits.items()))


def migrate_edits(recorded: Mapping[str, str]) -> Edits:
    """Express recorded edits in this release's terms. An edit that semraft has adopted is not one any more.

    Up to 0.21.0, a digest covered a whole file. It stays as it is unless the file is still the same.
    """
    edits: Edits = {}
    for key, digest in recorded.items():
        file, is_definition, name = key.partition(":")
        if not is_definition and file not in read_released() and file not in present_sources():
            continue  # An upgrade has moved the file away.
        if not is_definition and digest == code_digest(source := present_sources().get(file, b"")):
            edits |= edits_in({file: source})
        elif digest != read_released().get(file, {}).get(name, ""):
            edits[key] = digest
    return edits


def files_of(definitions: Iterable[str]) -> list[str]:
    """Name the files of some keys of `Edits`."""
    return sorted({key.partition(":")[0] for key in definitions})


def describe_source(source: bytes) -> dict[str, str]:
    """Return a file's entry of RELEASED_CODE."""
    return {TEXT: _text_digest(source)} | definition_digests(source)


@lru_cache(maxsize=1024)
def _text_digest(source: bytes) -> str:
    return hashlib.sha256(source).hexdigest()[:16]


@cache
def read_released() -> dict[str, dict[str, str]]:
    """Read RELEASED_CODE. The package may be in a zip file."""
    return dict(json.loads((resources.files("semraft.storage") / RELEASED_CODE.name).read_bytes()))
