"""The record of the files that stopped a run. The user may repair them before resuming it."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TypedDict

from semraft.runs.checkpoints import CHECKPOINTS
from semraft.runs.directory import ENVIRONMENT
from semraft.storage.atomic import append_line
from semraft.storage.hashes import file_sha256
from semraft.storage.paths import absolute_path
from semraft.storage.records import Count, DamagedFile, read_lines

REFUSED = "refused.jsonl"


class RefusedFile(TypedDict):
    """A file as it was when it stopped the run, which is how the fingerprint of the data knows it."""

    path: str
    size: Count
    sha256: str


@contextmanager
def record_refused_file(run: Path) -> Iterator[None]:
    """Record the file that an error, or the cause of an error, is about, if the run has begun."""
    try:
        yield
    except Exception as error:  # Any error may wrap a DamagedFile, and each is raised again.
        cause = error if isinstance(error, DamagedFile) else error.__cause__
        if isinstance(cause, DamagedFile) and (run / ENVIRONMENT).exists():
            path = absolute_path(cause.path)
            if path.parent == absolute_path(run / CHECKPOINTS):  # It is not part of the data.
                raise
            with suppress(OSError, DamagedFile):  # The original error matters more.
                entry = RefusedFile(path=str(path), size=path.stat().st_size, sha256=file_sha256(path))
                append_line(run / REFUSED, entry)
        raise


def read_refused_files(run: Path) -> dict[str, RefusedFile]:
    """Return the first record of each file by its absolute path."""
    lines = read_lines(run / REFUSED, RefusedFile).records if (run / REFUSED).exists() else []
    return {line["path"]: line for line in reversed(lines)}
