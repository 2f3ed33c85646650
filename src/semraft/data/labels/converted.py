"""The masks that `semraft data describe` converts from annotations, and the record of their sources.

Training reads these masks, so no process parses the annotations again or holds them in memory.
"""

import json
import os
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from semraft.storage.atomic import write_text
from semraft.storage.hashes import file_sha256
from semraft.storage.output_places import require_unused
from semraft.storage.paths import relative_path
from semraft.storage.records import read_json
from semraft.storage.table_rows import notify_once

CONVERTED = "converted-labels"
EMBEDDED = Path(CONVERTED, "embedded-images")
"""The folder of the images that exist only inside annotation files."""
_RECORD = Path(CONVERTED, "sources.json")
_WRITTEN = Path(CONVERTED, "masks.json")
"""The digest of each mask as it was written."""


def converted_path(image: Path) -> Path:
    """Return the path of an image's mask relative to the tables."""
    return Path(CONVERTED, f"{image}.png")


def claim_folder(root: Path) -> None:
    """Create the folder of masks beside the tables in `root`, unless semraft has created it before.

    Raises:
        ValueError: If the user has a folder of that name.
    """
    if (root / _RECORD).exists():
        return
    require_unused((root / CONVERTED).glob("[!.]*"), f"rename the folder {CONVERTED}")
    (root / CONVERTED).mkdir(exist_ok=True)
    write_text(root / _RECORD, "{}")


@contextmanager
def trial_conversion(root: Path) -> Iterator[None]:
    """Remove the folder of masks after an error in the block, if the block has created it."""
    is_new = not os.path.lexists(root / CONVERTED)
    try:
        yield
    except BaseException:
        if is_new:
            shutil.rmtree(root / CONVERTED, ignore_errors=True)
        raise


def record_sources(root: Path, sources: Iterable[Path]) -> None:
    """Claim the folder of masks, and record the files that they are made from."""
    claim_folder(root)
    digests = {relative_path(path, root): file_sha256(path) for path in sources}
    write_text(root / _RECORD, json.dumps(digests, indent=1))


def release_masks(root: Path) -> None:
    """Allow the masks of an earlier conversion to be replaced, or raise a ValueError if one was edited."""
    if not (root / _WRITTEN).is_file():
        return
    for name, digest in read_json(root / _WRITTEN, dict).items():
        if (root / name).is_file() and file_sha256(root / name) != digest:
            raise ValueError(
                f"{root / name} was edited and will not be overwritten: move {root / CONVERTED} out of the "
                "described folder, or delete it"
            )
    (root / _WRITTEN).unlink()


def record_masks(root: Path, digests: Mapping[str, str]) -> None:
    """Record the SHA-256 of each mask by its path relative to the tables."""
    write_text(root / _WRITTEN, json.dumps(digests, indent=1))


def warn_if_outdated(root: Path) -> None:
    """Issue a notice if a source of the masks has changed. Sources that were removed do not matter."""
    if not (root / _RECORD).is_file():
        return
    written = (root / _RECORD).stat().st_mtime_ns
    for name, digest in read_json(root / _RECORD, dict).items():
        with suppress(OSError):
            # Unpacking an archive restores an old modification time, but not the time of the last change.
            status = (root / name).stat()
            if max(status.st_mtime_ns, status.st_ctime_ns) >= written and file_sha256(root / name) != digest:
                notify_once(
                    f"{root / name} has changed since the masks in {root / CONVERTED} were made from it: "
                    "delete both tables, and run `semraft data describe` again"
                )
                return
