"""The files that no output may replace, such as the records of runs, studies, packs and jobs.

A record may be empty, or have the form of an output. A file is protected if semraft stores a record under its
path, and the content of its folder shows that the folder is semraft's.
"""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from semraft.runs import directory
from semraft.runs.checkpoints import CHECKPOINTS
from semraft.runs.lock import LOCK
from semraft.runs.study_layout import INITIAL, JOBS, STUDY
from semraft.storage.pack_layout import JOURNAL, MANIFEST, UNFINISHED, is_pack
from semraft.storage.shipped import HERE


class Records(NamedTuple):
    """The protected files of one kind of folder."""

    description: str
    """What such a file is called in a message."""
    is_owner: Callable[[Path], bool]
    names: tuple[str, ...] = ()
    """Their lowercase paths in the folder."""
    patterns: tuple[str, ...] = ()
    """Regular expressions for further paths."""

    def has(self, name: str) -> bool:
        """Return whether a path in such a folder is the path of a record."""
        return name in self.names or any(re.fullmatch(pattern, name) for pattern in self.patterns)


def _has_keys(path: Path, *keys: str) -> bool:
    """Return whether a file holds a JSON object with these keys."""
    try:
        content = json.loads(path.read_bytes())
    except (OSError, ValueError):
        return False
    return isinstance(content, dict) and content.keys() >= set(keys)


def _described_by(name: str, *keys: str) -> Callable[[Path], bool]:
    return lambda folder: _has_keys(folder / name, *keys)


def _holds_run(folder: Path) -> bool:
    """Return whether semraft has trained in a folder. One corrupt record must not expose the others."""
    if _has_keys(folder / directory.ENVIRONMENT, "semraft", "torch"):
        return True
    config = folder / directory.CONFIG
    # A user's project may hold a configuration for `train --from`, and a crash can leave a file empty.
    has_trained = config.is_file() and (folder / directory.METRICS).is_file()
    return has_trained and (_has_keys(config, "recipe", "optim") or not config.stat().st_size)


_OF_RUN = (
    directory.CONFIG,
    directory.ENVIRONMENT,
    directory.METRICS,
    directory.PER_SAMPLE,
    directory.SKIPPED,
    directory.HEALTH,
    directory.PULSE,
    directory.FIXED_PAIRS,
    directory.VERDICT,
    directory.ROLLBACKS,
    directory.WEIGHTS,
    directory.TIMES,
    directory.SAVING,
    directory.INTERRUPTED,
    "refused.jsonl",
    LOCK,
)
_SERIES_OF_RUN = (
    r"events\.out\.tfevents\.[^/]+",
    rf"{directory.PAIRS}/[^/]+/[^/]+\.npz",
    r"validations/step-\d{6,}\.npz",
    "clearml/.+",
)
_CHECKPOINT = rf"{CHECKPOINTS}/(last|best|(step|sound)-\d{{6,}})\.pt"
_OF_JOBS = (
    rf"({INITIAL}/)?{JOBS}/[^/]+-seed\d+\.(json|log|lock|state|device)",
    rf"{JOBS}/study[^/]*\.(lock|inputs)",
)
RECORDS = (
    Records("a checkpoint of a run", _holds_run, patterns=(_CHECKPOINT,)),
    Records("a record of a run", _holds_run, _OF_RUN, _SERIES_OF_RUN),
    Records(
        "a record of a run",
        _described_by("request.json", "drives", "pairs"),
        ("request.json", "refinement.json"),
    ),
    Records(
        "a record of a study", _described_by(STUDY, "variants", "protocol"), (STUDY, "summary.json"), _OF_JOBS
    ),
    Records("a record of a pack", is_pack, (MANIFEST, UNFINISHED, JOURNAL)),
    Records("a record of a job", Path.is_dir, (".semraft.json",), (r"\.semraft-.+",)),
    Records("a file of the included weights", HERE.samefile, patterns=(".+",)),
)


def describe_protected(path: Path) -> str:
    """Return what an existing file with an absolute path is if it is protected, or else an empty string."""
    for folder in filter(Path.is_dir, path.parents):
        name = path.relative_to(folder).as_posix().lower()  # Windows and macOS ignore the case.
        for records in RECORDS:
            if records.has(name) and records.is_owner(folder):
                return records.description
    return ""
