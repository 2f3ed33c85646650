"""The files that no output may replace, such as the records of runs, studies, datasets and jobs.

A file is recognized by its name and its folder, so the user's own files beside the records stay writable.
"""

import re
from collections.abc import Callable
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from semraft.runs import directory
from semraft.runs.find import is_run
from semraft.runs.lock import LOCK
from semraft.runs.study_layout import STUDY
from semraft.shipped import HERE
from semraft.storage.pack_layout import JOURNAL, MANIFEST, UNFINISHED, is_pack

START_BYTES = 4096


class Records(NamedTuple):
    """The protected files of one kind of folder."""

    what: str
    """What such a file is called in a message."""
    is_owner: Callable[[Path], bool]
    patterns: tuple[str, ...]
    """Their lowercase paths in the folder. A star also matches subfolders."""


def read_start(path: Path) -> bytes:
    """Return the first bytes of a file, or nothing if it cannot be read."""
    try:
        with path.open("rb") as file:
            return file.read(START_BYTES)
    except OSError:
        return b""


def _holds(*names: str) -> Callable[[Path], bool]:
    return lambda folder: all((folder / name).exists() for name in names)


def _has_pair_table(folder: Path) -> bool:
    """Return whether a folder has a table of frames. A table of scores may be called pairs.csv too."""
    starts = (read_start(folder / name) for name in ("pairs.csv", "pairs.jsonl"))
    letters = (re.sub(rb"[\0 _#-]", b"", start.lower()) for start in starts)  # UTF-16 has zero bytes.
    return any(re.search(rb"(?<![\w/])image1(?![\w/.])", text) for text in letters)


_OF_RUN = (
    directory.CONFIG,
    directory.ENVIRONMENT,
    directory.METRICS,
    directory.PER_SAMPLE,
    directory.SKIPPED,
    directory.HEALTH,
    directory.PULSE,
    directory.VERDICT,
    directory.ROLLBACKS,
    directory.WEIGHTS,
    directory.CURVES,
    f"{directory.PAIRS}/*.npz",
    "validations/*.npz",
    "refused.jsonl",
    "clearml/*",
    "*.flag",
    LOCK,
)
_OF_DATASETS = (
    "known_answers.json",
    "flyingchairs_train_val.txt",
    "chairs_split.txt",
    "flow_frames.txt",
    "timestamps.txt",
    "calib_*_to_*.txt",
)
RECORDS = (
    Records("a checkpoint of a run", is_run, (f"{directory.CHECKPOINTS}/*",)),
    Records("a record of a run", is_run, _OF_RUN),
    Records(
        "a record of a run", lambda folder: folder.name == "targets", ("request.json", "refinement.json")
    ),
    Records("a record of a study", _holds(STUDY, "jobs"), (STUDY, "summary.json", "jobs/*")),
    Records(
        "a record of a dataset",
        _has_pair_table,
        ("pairs.csv", "pairs.jsonl", "classes.csv", "converted-labels/*"),
    ),
    Records("a record of a pack", is_pack, (MANIFEST, UNFINISHED, JOURNAL)),
    Records("a record of a dataset", Path.is_dir, _OF_DATASETS),
    Records("a record of a job", Path.is_dir, (".semraft.json", ".semraft-*")),
    Records("a file of the included weights", HERE.samefile, ("*",)),
    Records("Python code", Path.is_dir, ("*.py",)),
)


def describe_protected(path: Path) -> str:
    """Return what an existing file with an absolute path is if it is protected, or else an empty string."""
    for folder in filter(Path.is_dir, path.parents):
        name = path.relative_to(folder).as_posix().lower()  # Windows and macOS ignore the case.
        for records in RECORDS:
            if any(fnmatchcase(name, pattern) for pattern in records.patterns) and records.is_owner(folder):
                return records.what
    return ""
