"""The place of a run in the folder of its study."""

import re
from pathlib import Path
from typing import TypedDict
from urllib.parse import unquote

from semraft.runs.schema import RequiredRoles
from semraft.storage.checksums import is_whole
from semraft.storage.paths import absolute_path
from semraft.storage.records import read_json
from semraft.system.files import when_closed

STUDY, RUNS = "study.json", "runs"
"""The names of a study's description file and of the folder that holds its run directories."""

JOBS = "jobs"
"""The subfolder of a study with the configuration, the log and the lock of each run."""
INITIAL = "initial"
"""The subfolder of a study in which its initial weights are scored."""

EARLIER = "earlier"
"""The subfolder of a study that keeps the runs which were trained again after an edit."""

START = "start"
"""The subfolder of the study that is run first. As a value of `model.weights`, it stands for that study's
checkpoint with the same seed."""

SCENES = "scenes"
"""The subfolder of a study with the rendered scenes that all of its runs read."""

INPUTS = f"{JOBS}/study.inputs"
"""The file with a study's `StudyInputs`."""


class StudyInputs(TypedDict, total=False):
    """What the last command of a study has found out about the files that its runs read."""

    required: RequiredRoles
    """The roles that any selected variant requires, so that all variants get the same pairs."""
    weights: dict[str, str]
    """For each other file that has had the tensors of initial weights, the study's name of these weights."""
    changes: list[str]
    """How the files differ from those that the runs have read."""
    plugins: dict[str, str]
    """The file of each part of the study's plugins, by its path from the study's folder."""
    outdated: str
    """The entry of `changes` that the releases up to 0.21.0 wrote about an edit, which may be undone."""
    command: str
    """The command that continues the study."""


class Membership(TypedDict, total=False):
    """The keys of study.json that a run reads."""

    name: str
    variants: list[str]
    release: str
    extensions: list[int]


def run_name(variant: str, seed: int) -> str:
    """Return the name of a run's folder. The symbols that a file system rejects become %XX."""
    return (
        re.sub(r'^[.-]|[%/\\:*?"<>|\[\]]', lambda symbol: f"%{ord(symbol[0]):02X}", variant) + f"-seed{seed}"
    )


def parse_run_name(run: Path) -> tuple[str, str]:
    """Return the variant and the text of the seed in a result of `run_name`."""
    variant, _, seed = unquote(run.name).rpartition("-seed")
    return variant, seed


def variant_of(run: Path) -> str:
    """Return the variant that a run of a study belongs to."""
    return parse_run_name(run)[0]


def study_of(run: Path) -> Path | None:
    """Return the folder of the study that a run belongs to, or None for any other run, such as a copy."""
    run = absolute_path(run)  # A run's folder may be a link to another disk.
    folder = run.parent.parent
    if folder.name == INITIAL and not (folder / STUDY).is_file():
        folder = folder.parent
    if run.parent.name != RUNS or not is_whole(folder / STUDY):
        return None
    variant, seed = parse_run_name(run)
    variants = read_json(folder / STUDY, Membership).get("variants", [])
    return folder if seed.isdecimal() and variant in variants else None


def outermost_study(folder: Path) -> Path:
    """Return the study that a start study belongs to, and any other study itself."""
    while folder.name == START and (folder.parent / STUDY).is_file():
        folder = folder.parent
    return folder


def scenes_of(study: Path) -> Path:
    """Return the folder of a study's rendered scenes, which it shares with its start."""
    return outermost_study(study) / SCENES


def find_scenes(run: Path) -> Path | None:
    """Return the scenes of the study that holds a run, which may also be an experiment on one of its runs."""
    study = next((folder for folder in absolute_path(run).parents if (folder / STUDY).is_file()), None)
    return study and scenes_of(study)


def read_inputs(study: Path | None) -> StudyInputs:
    """Read the `StudyInputs` of a study. They are empty for None, and for a study that has recorded none."""
    if study is None or not when_closed(lambda: is_whole(study / INPUTS)):
        return {}
    return when_closed(lambda: read_json(study / INPUTS, StudyInputs))
