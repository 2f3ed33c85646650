"""The files that no output replaces, even with `overwrite`, such as the records of runs, studies and packs.

A file is protected if semraft stores a record under its path, and its folder is one of semraft's.
"""

import json
import re
from pathlib import Path

from semraft.storage.pack_layout import JOURNAL, MANIFEST, UNFINISHED, is_pack
from semraft.storage.shipped import HERE

RUN_IDENTITY = ("config.json", "environment.json")
"""The files that distinguish a run from all others."""
_CHECKPOINT = r"checkpoints/(last|best|(step|sound)-\d{6,})\.pt"
_OF_RUN = (
    r"(config|environment|verdict|times)\.json|per_sample\.csv|(saving|interrupted)\.flag|training\.lock"
    r"|(metrics|skipped|health|pulse|fixed_pairs|rollbacks|weights|refused)\.jsonl"
    r"|events\.out\.tfevents\.[^/]+|pairs/[^/]+/[^/]+\.npz|validations/step-\d{6,}\.npz|clearml/.+"
    r"|experiments/from-step-.+"
)
RUN_ENTRIES = rf"{_OF_RUN}|checkpoints|pairs|validations|clearml|experiments|diagnosis\.html"
"""The names in the folder of a run that belong to the run."""
STUDY_ENTRIES = r"(study|summary)\.json|report\.html|runs|jobs|initial|start|earlier|scenes"
_OF_STUDY = (
    r"(study|summary)\.json|(initial/)?jobs/[^/]+-seed\d+\.(json|log|lock|state|device)"
    r"|jobs/study[^/]*\.(lock|inputs)"
)


def is_run(folder: Path) -> bool:
    """Return whether semraft has trained in a folder. One corrupt record must not expose the others."""
    config, environment = (folder / name for name in RUN_IDENTITY)
    # A user's project may hold a configuration for `train --from`, and a crash can leave a file empty.
    has_trained = config.is_file() and (folder / "metrics.jsonl").is_file()
    is_configured = has_trained and (_has_keys(config, "recipe", "optim") or not config.stat().st_size)
    return is_configured or _has_keys(environment, "semraft", "torch")


def _is_study(folder: Path) -> bool:
    """Return whether semraft has started a study in a folder."""
    return _has_keys(folder / "study.json", "variants", "protocol")


def _is_adaptation(folder: Path) -> bool:
    """Return whether `semraft adapt` has stored its request in a folder."""
    return _has_keys(folder / "request.json", "drives", "pairs")


def _has_keys(path: Path, *keys: str) -> bool:
    """Return whether a file holds a JSON object with these keys."""
    try:
        content = json.loads(path.read_bytes())
    except OSError, ValueError:
        return False
    return isinstance(content, dict) and content.keys() >= set(keys)


_PROTECTED = (
    ("a checkpoint of a run", is_run, _CHECKPOINT),
    ("a record of a run", is_run, _OF_RUN),
    ("a record of a run", _is_adaptation, r"(request|refinement)\.json"),
    ("a record of a study", _is_study, _OF_STUDY),
    ("a record of a pack", is_pack, "|".join(map(re.escape, (MANIFEST, UNFINISHED, JOURNAL))) + r"|.+\.pack"),
    ("a record of semraft", Path.is_dir, r"\.semraft(\.json|-.+)"),
    ("a file of the included weights", HERE.samefile, ".+"),
    ("Python code, such as a plugin", Path.is_dir, r".+\.py"),
)
"""What such a file is called, which folders have it, and its path in them."""


def describe_protected(path: Path) -> str:
    """Return what an existing file with an absolute path is if it is protected, or else an empty string."""
    for folder in filter(Path.is_dir, path.parents):
        name = path.relative_to(folder).as_posix()
        for description, is_owner, pattern in _PROTECTED:
            # Windows and macOS ignore the case.
            if re.fullmatch(pattern, name, re.IGNORECASE) and is_owner(folder):
                return description
    return ""
