"""The checkpoints of other training code in some folders, as runs that `results` can compare."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from semraft.evaluation.checkpoint_series import CheckpointFile, group_series, read_step, without_step
from semraft.loading import load
from semraft.models.tensor_files import read_tensors
from semraft.results.analysis.foreign_runs import make_run
from semraft.results.analysis.other_data import NewScores, tabulate_scores
from semraft.results.analysis.runs import Run
from semraft.runs.foreign.curves import Curves
from semraft.runs.foreign.names import NamedRun, name_runs
from semraft.storage.records import DamagedFile
from semraft.system.notices import warn

_COPY = re.compile(r"(?<![a-z])(last|latest|best|final)(?![a-z])", re.I)


class Series(NamedTuple):
    """A run with its files by step. A step that is unknown is 0."""

    run: NamedRun
    files: dict[int, str]


def read_checkpoints(names: Sequence[str], arch: str) -> list[CheckpointFile]:
    """Read the step and the architecture of files, and skip those that hold no network with a warning.

    Raises:
        ValueError: No file holds a network.
    """
    checkpoints = []
    faults = []
    for name in names:
        try:
            network = load(name, arch or None)
        except DamagedFile as error:
            faults.append(error)
            continue
        step = read_step(read_tensors(Path(name)))
        checkpoints.append(CheckpointFile(name=name, file=Path(name), arch=network.arch, step=step))
    if not checkpoints:
        raise faults[0]
    for fault in faults:
        warn(f"skipped: {fault}")
    return checkpoints


def find_series(checkpoints: Sequence[CheckpointFile]) -> list[Series]:
    """Group checkpoints into runs. The result is empty if their names show neither steps nor seeds.

    A file beside a series, such as RAFT's final `raft-viper.pth`, belongs to no run if it states no step.
    """
    groups = group_series(checkpoints)
    with_series = {group[0].file.parent for group in groups if len(group) > 1}
    by_place: dict[Path, dict[int, str]] = {}
    for first, *later in groups:
        is_copy = first.step is None or _COPY.search(first.file.stem)
        if later or not (is_copy and first.file.parent in with_series):
            files = by_place.setdefault(without_step([first, *later]), {})
            files |= {each.step or 0: each.name for each in (first, *later)}
    if not with_series and len({step for files in by_place.values() for step in files}) > 1:
        # Each run has only its chosen checkpoint, and these are compared whatever their steps are.
        by_place = {place: {0: files[max(files)]} for place, files in by_place.items()}
    series = [
        Series(run, dict(sorted(item for place in run.places for item in by_place[place].items())))
        for run in name_runs(by_place)
    ]
    has_seeds = len({run.variant for run, _ in series}) < len(series)
    return series if with_series or has_seeds else []


def score_series(series: Series, split: str, scores: Mapping[str, NewScores]) -> Run:
    """Return a run whose validations are the scores of its files. Its path is the last of them."""
    tables = {step: tabulate_scores(split, scores[file]) for step, file in series.files.items()}
    logged = {split: {step: metrics for step, (metrics, _) in tables.items()}}
    last_step, last_file = max(series.files.items())
    per_sample, scenes = tables[last_step][1]
    return replace(
        make_run(Curves(series.run, logged, [])),
        path=Path(last_file),
        environment={"data": {"validation": {split: scores[last_file].validation}}},
        per_sample=per_sample,
        scenes=scenes,
        _step_scores={step: pairs for step, (_, pairs) in tables.items()},
    )
