"""What some weights were trained on, from the records of their run or from their own file."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path

from semraft.config import DataConfig, load_config
from semraft.config.run import PLUGIN_WEIGHTS
from semraft.models.tensor_files import read_tensors
from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.runs.find import own_weights_file, run_of
from semraft.runs.schema import Environment, Stage
from semraft.storage.hashes import file_sha256
from semraft.storage.records import DamagedFile, parse_json, read_json, validate_schema
from semraft.storage.shipped import shipped_names
from semraft.storage.shipped.public import identify

HISTORY = "history"
"""The entry of a checkpoint with its stages as JSON text."""
MAX_STAGES = 20
"""Longest chain of fine-tuning runs that is followed. The limit ends a chain that refers to itself."""
UNREADABLE = (DamagedFile, OSError, ValueError)


def history_of(weights: str, most: int = MAX_STAGES) -> list[Stage]:
    """Return the known stages of a name, a file or a run, from the last to the first."""
    if not weights or not most or weights in shipped_names():
        return []
    if public := identify(weights):
        seen = list(public.may_have_seen)
        return [Stage(weights=weights, trained_on=list(public.trained_on), may_have_seen=seen)]
    stages: list[Stage] = []
    with suppress(*UNREADABLE):  # The file is not part of a readable run.
        if run := run_of(Path(weights)):
            stages = history_of_run(run, most)
    with suppress(*UNREADABLE):  # Loading the weights reports it.
        if not stages and (file := own_weights_file(weights)):
            stages = _read_history(file)
    if stages:
        stages[0]["weights"] = weights
    return stages


def history_of_run(run: Path, most: int = MAX_STAGES) -> list[Stage]:
    """Return the stage of a run, which has no name yet, and the stages of its initial weights."""
    config = load_config(run / CONFIG)
    environment = read_json(run / ENVIRONMENT, Environment) if (run / ENVIRONMENT).exists() else Environment()
    stage = Stage(weights="", data=asdict(replace(config.data, workers=0)))
    if config.altered:
        stage["altered"] = list(config.altered)
    recorded = environment.get("data", {})
    if "required" in recorded:
        stage["required"] = recorded["required"]
    if "trained_scenes" in recorded:
        stage["trained_scenes"] = recorded["trained_scenes"]
    if "history" in environment:
        return [stage, *environment["history"]]
    weights = _find_initial_weights(run, config.model.weights, environment.get("weights_sha256"))
    earlier = history_of(weights, most - 1)
    is_name = weights in ("", *shipped_names()) or weights.startswith(PLUGIN_WEIGHTS)
    if not (earlier or is_name or Path(weights).exists()):
        earlier = [Stage(weights=weights, is_missing=True)]
    return [stage, *earlier]


def _find_initial_weights(run: Path, weights: str, sha256: str | None) -> str:
    """Look for a file that a run has recorded only as it was typed, also in the folders around the run."""
    parts = Path(weights).parts
    ends = [Path(*parts[first:]) for first in range(len(parts))]
    for name in [weights, *(str(folder / end) for folder in run.parents for end in ends)] if sha256 else ():
        if (file := own_weights_file(name)) and file_sha256(file) == sha256:
            return name
    return weights


def _read_history(file: Path) -> list[Stage]:
    content = read_tensors(file)
    text = content.get(HISTORY) if isinstance(content, Mapping) and "semraft" in content else None
    if not isinstance(text, str):
        return []
    stages = validate_schema(file, parse_json(file, text.encode()), list)
    return [validate_schema(file, stage, Stage) for stage in stages]


def data_of(stage: Stage) -> DataConfig | None:
    """Return the data settings of a stage, if it is a run."""
    return validate_schema(Path(stage["weights"]), stage["data"], DataConfig) if "data" in stage else None
