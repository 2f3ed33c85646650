"""A user's edits of semraft's source, by definition, such as `models/update.py:ConvGRU.forward`.

`released_code.json` describes the published files. Only differences from it count, so an upgrade is no edit.
"""

import hashlib
import json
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
NEVER_ACTS = ("cli/", "results/analysis/", "results/report/", "storage/pages/", "studies/built_in/")
"""The folders that only show results, or state settings that a result records itself."""
TEXT = "(text)"
"""The entry of a file in RELEASED_CODE that saves parsing it while it is unchanged."""


def read_sources(pattern: str = "**/[!.]*.py") -> dict[str, bytes]:
    """Read the files that may act by their paths in semraft, without Jupyter's copies or git's line ends."""
    files = {file.as_posix().removeprefix(f"{PACKAGE.as_posix()}/"): file for file in PACKAGE.glob(pattern)}
    names = (name for name in sorted(files) if not name.startswith((".", *NEVER_ACTS)) and "/." not in name)
    return {name: files[name].read_bytes().replace(b"\r\n", b"\n") for name in names}


IMPORTED_SOURCES = read_sources()
"""Each file as it was at the first import of `semraft.ops`."""


def find_edits() -> Edits:
    """Return the edits of the source. One that was made while Python runs equals neither version."""
    edits = edits_in(IMPORTED_SOURCES)
    saved = edits_in(read_sources())
    stale = [key for key in edits | saved if edits.get(key) != saved.get(key)]
    if stale:
        warn(f"semraft's {', '.join(files_of(stale))} has changed since it was imported: restart Python")
    return saved | {key: f"{edits.get(key)} or {saved.get(key)}" for key in stale}


def edits_in(sources: Mapping[str, bytes]) -> Edits:
    """Compare some files with the published ones."""
    edits: Edits = {}
    for file, source in sources.items():
        released = read_released().get(file, {})
        if text_digest(source) != released.get(TEXT):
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
        if not is_definition:
            if source := IMPORTED_SOURCES.get(file):  # Otherwise an upgrade has moved the file away.
                edits |= edits_in({file: source}) if digest == code_digest(source) else {key: digest}
        elif digest != read_released().get(file, {}).get(name, ""):
            edits[key] = digest
    return edits


def files_of(definitions: Iterable[str]) -> list[str]:
    """Name the files of some keys of `Edits`."""
    return sorted({key.partition(":")[0] for key in definitions})


@lru_cache(maxsize=2048)
def text_digest(source: bytes) -> str:
    """Hash the text of a file."""
    return hashlib.sha256(source).hexdigest()[:16]


@cache
def read_released() -> dict[str, dict[str, str]]:
    """Read RELEASED_CODE. The package may be in a zip file."""
    return dict(json.loads((resources.files("semraft.storage") / RELEASED_CODE.name).read_bytes()))
