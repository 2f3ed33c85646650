"""The masks that `semraft data describe` converts from annotations, and the record of their sources.

Training reads these masks, so no process parses the annotations again or holds them in memory.
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from semraft.storage.atomic import write_text
from semraft.storage.hashes import file_sha256
from semraft.storage.paths import relative_path
from semraft.storage.records import read_json
from semraft.storage.table_rows import notify_once

CONVERTED = "converted-labels"
SOURCES = Path(CONVERTED, "sources.json")


def converted_path(image: Path) -> Path:
    """Return the path of an image's mask relative to the tables."""
    return Path(CONVERTED, f"{image}.png")


def record_sources(root: Path, sources: Iterable[Path]) -> None:
    """Record the files that the masks are made from."""
    (root / CONVERTED).mkdir(exist_ok=True)
    digests = {relative_path(path, root): file_sha256(path) for path in sources}
    write_text(root / SOURCES, json.dumps(digests, indent=1))


def warn_if_outdated(root: Path) -> None:
    """Issue a notice if a source of the masks has changed. Sources that were removed do not matter."""
    if not (root / SOURCES).is_file():
        return
    written = (root / SOURCES).stat().st_mtime_ns
    for name, digest in read_json(root / SOURCES, dict).items():
        with suppress(OSError):
            # Unpacking an archive restores an old modification time, but not the time of the last change.
            status = (root / name).stat()
            if max(status.st_mtime_ns, status.st_ctime_ns) >= written and file_sha256(root / name) != digest:
                notify_once(
                    f"{root / name} has changed since the masks in {root / CONVERTED} were made from it: "
                    "run `semraft data describe` again"
                )
                return
