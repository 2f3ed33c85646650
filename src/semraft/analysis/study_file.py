"""Read study.json. This module must not import NumPy, because `semraft --help` imports it."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from semraft.config.architectures import architecture_of
from semraft.storage.records import Count, DamagedFile, read_json
from semraft.storage.versions import check_json_format

STUDY, RUNS = "study.json", "runs"
"""The names of a study's description file and of the folder that holds its run directories."""

INITIAL = "initial"
"""The subfolder of a study in which its initial weights are scored."""

WITHIN_STUDY = 5
"""The number of parts of start/runs/VARIANT-seedK/checkpoints/last.pt, which stay when a study is moved."""

DEFAULT_METRIC = "epe"

MICRO_BATCH = "optim.micro_batch"

VARIANT = r"[A-Za-z0-9][\w.+-]*"
"""The pattern for the name of a study or variant, which must be a valid file name."""


Settings = TypedDict("Settings", {"optim.steps": NotRequired[Count]})
"""Configuration fields by their dotted names. Only the fields that are read from this file are typed."""


class StudyFile(TypedDict):
    """The content of study.json."""

    name: str
    about: NotRequired[str]
    question: NotRequired[str]
    note: NotRequired[str]
    metric: NotRequired[str]
    base: str
    against: NotRequired[dict[str, str]]
    protocol: Settings
    variants: list[str]
    seeds: list[int]
    skipped: NotRequired[list[str]]
    differences: NotRequired[dict[str, Settings]]


def read_study(folder: Path) -> dict[str, Any]:
    """Read the study.json of a folder, filling in defaults for the optional fields."""
    if not (folder / STUDY).is_file():
        raise ValueError(f"{folder} is not a study: it has no {STUDY}")
    check_json_format(folder / STUDY, "study")
    study = read_json(folder / STUDY, StudyFile)
    for name in study["variants"]:
        if not re.fullmatch(VARIANT, name):
            raise DamagedFile(folder / STUDY, f"{name!r} is not a valid variant name")
    return {"about": "", "question": "", "metric": DEFAULT_METRIC, "against": {}, "differences": {}, **study}


def selected_variants(study: Mapping[str, Any]) -> list[str]:
    """Return the variants of a study.json, except for those that `--only` has always left out."""
    return [name for name in study["variants"] if name not in study.get("skipped", ())]


def machine_fields(config: Mapping[str, Any]) -> tuple[str, ...]:
    """Return MICRO_BATCH if it affects only the memory of a run, because no batch norm is trained."""
    mode = config.get("model.batch_norm")
    freezes_by_default = config.get("model.weights") or "flow" in config.get("model.freeze", ())
    is_frozen = mode == "freeze" or (mode == "auto" and freezes_by_default)
    has_batch_norm = architecture_of(str(config.get("model.arch"))).has_batch_norm
    return (MICRO_BATCH,) if is_frozen or not has_batch_norm else ()


def start_of(config: Mapping[str, Any]) -> tuple[Any, ...]:
    """Return the settings that determine the flow of a run's initial weights, from its dotted fields."""
    weights = Path(config.get("model.weights") or "").parts[-WITHIN_STUDY:]
    return weights, config.get("model.conditioning"), config.get("validation_updates")
