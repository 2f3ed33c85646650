"""Read study.json. This module must not import NumPy, because `semraft --help` imports it."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from semraft.runs.study_layout import START, STUDY
from semraft.storage.records import Count, DamagedFile, read_json
from semraft.storage.versions import check_json_format

WITHIN_STUDY = 5
"""The number of parts of start/runs/VARIANT-seedK/checkpoints/last.pt, which stay when a study is moved."""

DEFAULT_METRIC = "epe"

ON_GENERATED_FRAMES = {"viper-demo": "viper-val", "viper-mini": "viper-val"}
"""The set of each study that is meant to be generated. Runs up to release 0.21.0 did not record that."""

STUDY_NAME = r"[A-Za-z0-9][\w.+-]*"
"""The pattern for the name of a study, which must be a valid file name."""
VARIANT = r"(?!initial weights)[^\s\0-\x1f](?: ?[^\s\0-\x1f])*"
"""The pattern for the name of a variant: any text with single spaces. `run_name` makes it a file name."""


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
    controls: NotRequired[dict[str, str]]
    """The control that the study's file names for a variant."""
    optional_references: NotRequired[bool]
    """Whether the base replaces a reference that is skipped."""
    required_references: NotRequired[list[str]]
    """The variants that `optional_references` does not apply to."""
    sources: NotRequired[dict[str, str]]
    """The name of the built-in study or of the file that has defined each variant."""
    seed_weights: NotRequired[dict[str, str]]
    """The weights of each variant that names them with `{seed}`. The protocol then has no weights."""
    protocol: Settings
    variants: list[str]
    seeds: list[int]
    skipped: NotRequired[list[str]]
    variant_seeds: NotRequired[dict[str, list[int]]]
    """The seeds of each variant that is not planned with all `seeds`."""
    differences: NotRequired[dict[str, Settings]]
    release: NotRequired[str]
    """The release that began the study, whose rules all its runs follow."""
    extensions: NotRequired[list[Count]]
    """The number of steps that each extension has added to all runs."""
    stop_after: NotRequired[Count]
    """The step after which the latest command has paused the runs. They are compared there."""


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


def planned_runs(study: Mapping[str, Any]) -> list[tuple[str, int]]:
    """Return the variant and the seed of each run that a study.json plans."""
    return [
        (name, seed)
        for name in selected_variants(study)
        for seed in study["seeds"]
        if seed in study.get("variant_seeds", {}).get(name, study["seeds"])
    ]


def has_optional_reference(study: Mapping[str, Any], variant: str) -> bool:
    """Return whether the base replaces a variant's reference for as long as that is skipped."""
    return bool(study.get("optional_references")) and variant not in study.get("required_references", ())


def references_of(study: Mapping[str, Any]) -> dict[str, str]:
    """Return the reference of each variant of a study.json that is not compared with the base."""
    selected = selected_variants(study)
    return {
        name: reference
        for name, reference in study["against"].items()
        if reference in selected or study["base"] not in selected or not has_optional_reference(study, name)
    }


def start_of(config: Mapping[str, Any]) -> tuple[Any, ...]:
    """Return the settings that determine the flow of a run's initial weights, from its dotted fields."""
    weights = Path(config.get("model.weights") or "").parts
    if weights[-WITHIN_STUDY:][:1] == (START,):
        weights = weights[-WITHIN_STUDY:]
    return weights, config.get("model.conditioning"), config.get("validation_updates")
