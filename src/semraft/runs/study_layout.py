"""The place of a run in the folder of its study."""

from pathlib import Path
from typing import TypedDict

from semraft.storage.paths import absolute_path
from semraft.storage.records import read_json

STUDY, RUNS = "study.json", "runs"
"""The names of a study's description file and of the folder that holds its run directories."""

JOBS = "jobs"
"""The subfolder of a study with the configuration, the log and the lock of each run."""
INITIAL = "initial"
"""The subfolder of a study in which its initial weights are scored."""

START = "start"
"""The subfolder of the study that is run first. As a value of `model.weights`, it stands for that study's
checkpoint with the same seed."""


class Membership(TypedDict, total=False):
    """The keys of study.json that a run reads."""

    variants: list[str]
    release: str
    extensions: list[int]


def study_of(run: Path) -> Path | None:
    """Return the folder of the study that a run belongs to, or None for any other run, such as a copy."""
    run = absolute_path(run)  # A run's folder may be a link to another disk.
    folder = run.parent.parent
    if folder.name == INITIAL and not (folder / STUDY).is_file():
        folder = folder.parent
    if run.parent.name != RUNS or not (folder / STUDY).is_file():
        return None
    variant, _, seed = run.name.rpartition("-seed")
    variants = read_json(folder / STUDY, Membership).get("variants", [])
    return folder if seed.isdecimal() and variant in variants else None


def outermost_study(folder: Path) -> Path:
    """Return the study that a start study belongs to, and any other study itself."""
    while folder.name == START and (folder.parent / STUDY).is_file():
        folder = folder.parent
    return folder
