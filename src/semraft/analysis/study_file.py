"""The file that describes a study, read without numpy: `semraft --help` imports this module."""

import re
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from semraft.storage.records import Count, DamagedFile, read_json
from semraft.storage.versions import check_json_format

STUDY, RUNS = "study.json", "runs"
"""In the folder of a study: its description, and the folder of its run directories."""

DEFAULT_METRIC = "epe"
"""The metric that decides a comparison unless the study names another."""

VARIANT = r"[A-Za-z0-9][\w.+-]*"
"""Pattern of the name of a study or variant: a file may be called so."""


Settings = TypedDict("Settings", {"optim.steps": NotRequired[Count]})
"""Fields of a configuration by their names on the command line; those that are read from here have a type."""


class StudyFile(TypedDict):
    """The content of study.json."""

    name: str
    about: NotRequired[str]
    question: NotRequired[str]
    metric: NotRequired[str]
    base: str
    against: NotRequired[dict[str, str]]
    protocol: Settings
    variants: list[str]
    seeds: list[int]
    differences: NotRequired[dict[str, Settings]]


def read_study(folder: Path) -> dict[str, Any]:
    """The contents of FOLDER/study.json: `name`, `base`, `protocol`, `variants`, `seeds`, `against` and more.

    Raises:
        ValueError: The file is missing.
        DamagedFile: It is of another shape.
    """
    if not (folder / STUDY).is_file():
        raise ValueError(f"{folder} is no study: it has no {STUDY}")
    check_json_format(folder / STUDY, "study")
    study = read_json(folder / STUDY, StudyFile)
    for name in study["variants"]:
        if not re.fullmatch(VARIANT, name):
            raise DamagedFile(folder / STUDY, f"{name!r} is no name of a variant")
    return {"about": "", "question": "", "metric": DEFAULT_METRIC, "against": {}, "differences": {}, **study}
