"""The checkpoints of other training code in some folders, as runs that `results` can compare."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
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
from semraft.runs.foreign.names import NamedRun, Part, name_runs, rename_places
from semraft.storage.records import DamagedFile
from semraft.system.notices import warn

_COPY = re.compile(r"(?<![a-z])(last|latest|best|final)(?![a-z])", re.I)


class Series(NamedTuple):
    """A run with its files by step. A step that is unknown is 0."""

    run: NamedRun
    files: dict[int, str]
    beside: Sequence[str] = ()
    """Its final and other chosen checkpoints, which are not points of its curve."""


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


def find_series(
    checkpoints: Sequence[CheckpointFile], pattern: str = "", roots: Collection[Path] = ()
) -> list[Series]:
    """Group checkpoints into runs. The result is empty if their names show neither steps nor seeds."""
    paths = rename_places([checkpoint.file for checkpoint in checkpoints], pattern)
    groups = group_series([replace(checkpoint, file=paths[checkpoint.file]) for checkpoint in checkpoints])
    with_series = {group[0].file.parent for group in groups if len(group) > 1}
    by_place: dict[Path, dict[int, str]] = {}
    copies = []
    for first, *later in groups:
        if (
            not later
            and first.file.parent in with_series
            and (first.step is None or _COPY.search(first.file.stem))
        ):
            copies.append(first)
        else:
            files = by_place.setdefault(without_step([first, *later]), {})
            files |= {each.step or 0: each.name for each in (first, *later)}
    if not with_series and len({step for files in by_place.values() for step in files}) > 1:
        # Each run has only its chosen checkpoint, and these are compared whatever their steps are.
        by_place = {place: {0: files[max(files)]} for place, files in by_place.items()}
    series = []
    for run in name_runs({place: Part(files) for place, files in by_place.items()}, roots=roots):
        files = {step: name for place in run.places for step, name in by_place[place].items()}
        beside = [copy.name for copy in copies if _find_owner(copy, by_place) in run.places]
        series.append(Series(run, dict(sorted(files.items())), beside))
    has_seeds = len({each.run.variant for each in series}) < len(series)
    return series if with_series or has_seeds else []


def _find_owner(copy: CheckpointFile, places: Iterable[Path]) -> Path | None:
    """Return the series beside a file that has its name, or the only one if the name is just `best`."""
    name = _COPY.sub("", without_step([copy]).name).strip("-_. ")
    owners = [place for place in places if place.parent == copy.file.parent and name in ("", place.name)]
    return owners[0] if len(owners) == 1 else None


def score_series(series: Series, split: str, scores: Mapping[str, NewScores]) -> Run:
    """Return a run whose validations are the scores of its files. Its path is the last of them."""
    tables = {step: tabulate_scores(split, scores[file]) for step, file in series.files.items()}
    logged = {split: {step: metrics for step, (metrics, _) in tables.items()}}
    last_step, last_file = max(series.files.items())
    per_sample, scenes = tables[last_step][1]
    return replace(
        make_run(Curves(series.run, logged, {}, [])),
        path=Path(last_file),
        environment={"data": {"validation": {split: scores[last_file].validation}}},
        per_sample=per_sample,
        scenes=scenes,
        _step_scores={step: pairs for step, (_, pairs) in tables.items()},
    )
