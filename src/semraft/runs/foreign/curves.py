"""Assemble the runs of other code. A curve is identified by its folder and its whole tag."""

import math
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import chain, islice
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.runs.course import SHARES
from semraft.runs.foreign.attempts import Attempt, find_attempts
from semraft.runs.foreign.clearml import read_clearml
from semraft.runs.foreign.events import read_events
from semraft.runs.foreign.files import find_foreign_files, is_event_file
from semraft.runs.foreign.logged import Logged
from semraft.runs.foreign.names import GENERIC_FOLDER, SEED, NamedRun, Part, name_runs
from semraft.runs.foreign.tables import is_table, read_table
from semraft.runs.foreign.tags import DATASET, ROLE, parse_tag
from semraft.runs.scores import EPE, IMAGE_MEAN
from semraft.system.notices import inform, join_some, warn

MAX_NAMED = 6
_SPLIT_FOLDER = re.compile(rf"({ROLE})([-_/]({DATASET}))*", re.I)

type Rows = dict[int, dict[str, float]]
type Meaning = tuple[str, str] | None


class Curves(NamedTuple):
    """The values of a run by split, step and metric, those of its unknown tags, and notes on them."""

    run: NamedRun
    logged: dict[str, Rows]
    others: Rows
    notes: list[str]
    earlier: Sequence[Curves] = ()
    """The attempts that the last one has replaced."""


def find_curve_files(path: Path) -> list[Path]:
    """Return the event files and the exports in a folder, or a file if it may be one of these."""
    files = find_foreign_files(path) if path.is_dir() else filter(Path.is_file, [path])
    return [file for file in files if is_event_file(file) or _is_export(file, is_named=file == path)]


def _is_export(file: Path, is_named: bool) -> bool:
    if file.suffix.lower() == ".json":
        with file.open("rb") as opened:
            return bool(re.search(rb'"[xy]"\s*:\s*\[', opened.read(4096).replace(b"\0", b"")))
    return file.suffix.lower() in (".csv", ".tsv") and (is_named or is_table(file))


def read_curves(files: Sequence[Path], pattern: str = "", roots: Collection[Path] = ()) -> list[Curves]:
    """Read the runs in some of `find_curve_files`. The other arguments are those of `name_runs`.

    Raises:
        ValueError: The files have no scalars, an export cannot be read, or two curves have one name.
    """
    if not (by_place := _sort_into_places(list(_read_files(files)))):
        raise ValueError(f"{files[0]} has no scalars")
    parts = {}
    for place, curves in by_place.items():
        points = [point for curve in curves for point in curve.points]
        parts[place] = Part({point.step for point in points}, min(points).time_s, curves[0].host)
    runs = [(run, [by_place[place] for place in run.places]) for run in name_runs(parts, pattern, roots)]
    meanings = _translate([{curve.tag for curve in chain(*starts)} for _, starts in runs])
    found = []
    for run, starts in runs:
        *earlier, last = (_assemble(run, attempt, meanings) for attempt in find_attempts(starts))
        found.append(last._replace(earlier=earlier))
    return found


def _read_files(files: Sequence[Path]) -> Iterator[Logged]:
    """Read the event files by folder, and then the exports. Beside events, a table may be something else."""
    distinct = {file.resolve(): file for file in files}.values()
    events = defaultdict(list)
    for file in filter(is_event_file, distinct):
        events[file.parent].append(file)
    yield from chain(*map(read_events, events.values()))
    for file in (file for file in distinct if not is_event_file(file)):
        try:
            yield from list(read_clearml(file) if file.suffix.lower() == ".json" else read_table(file))
        except ValueError as error:
            if not events:
                raise
            warn(f"skipped: {error}")


def _sort_into_places(read: Sequence[Logged]) -> dict[Path, list[Logged]]:
    """Give each curve its whole tag and the folder of its run, and keep one of its copies."""
    folders: dict[Path, set[str]] = defaultdict(set)
    tasks: dict[Path, set[str]] = defaultdict(set)
    for place, task in {(curve.place, curve.task) for curve in read}:
        tasks[place] |= {task} - {""}
        for folder in (place, *place.parents):
            folders[folder.parent].add(folder.name)
        folders[place].add("")
    by_place: dict[Path, dict[str, Logged]] = defaultdict(dict)
    for curve in (curve for curve in read if curve.points):
        place, tag = _locate(curve.place, curve.tag, folders)
        curves = by_place[place / curve.task[:6] if len(tasks[curve.place]) > 1 else place]
        key = tag.replace("/", "_")  # As in the name of an export.
        curves[key] = _choose_copy(curves[key], curve) if key in curves else curve._replace(tag=tag)
    return {place: list(curves.values()) for place, curves in by_place.items()}


def _locate(place: Path, tag: str, folders: Mapping[Path, set[str]]) -> tuple[Path, str]:
    """Move the subfolders of a run into the tag. `folders` lists each one's subfolders, and "" for curves."""
    of_scalars = re.compile(f"{re.escape(tag).replace('/', '[/_]')}[/_](.+)")
    for parent in (parent for parent in place.parents if "" in folders[parent]):
        if match := of_scalars.fullmatch(below := place.relative_to(parent).as_posix()):  # `add_scalars`
            return _locate(parent, f"{tag}/{match[1]}", folders)
        if re.fullmatch(r"\d{10}\.\d+", below):  # `add_hparams`
            return _locate(parent, f"{below}/{tag}", folders)
    beside = folders[place.parent]
    if GENERIC_FOLDER.fullmatch(place.name) or beside == {place.name} == {"train"}:
        return _locate(place.parent, tag, folders)
    is_split = any(_SPLIT_FOLDER.fullmatch("/".join(place.parts[-count:])) for count in (1, 2))
    runs = (name for name in beside if not (_SPLIT_FOLDER.fullmatch(name) or GENERIC_FOLDER.fullmatch(name)))
    has_runs_beside = any(runs) and not _SPLIT_FOLDER.fullmatch(place.parent.name)
    if is_split and ("" in beside or SEED.match(place.parent.name) or not has_runs_beside):
        return _locate(place.parent, f"{place.name}/{tag}", folders)
    return place, tag


def _choose_copy(first: Logged, second: Logged) -> Logged:
    """Return the longer of two copies of a curve, and refuse two different curves of one name."""
    one, other = ({point.step: point for point in curve.points} for curve in (first, second))
    shared = sorted(one.keys() & other.keys())
    different = [step for step in shared if one[step].differs_from(other[step])]
    if different or not shared:
        raise ValueError(
            f"{first.source} and {second.source} both have {first.tag} of one run, but differ at step "
            f"{min(different or other)}: give each run its own folder"
        )
    return first._replace(points=max(first.points, second.points, key=len))


def _translate(tags_by_run: Sequence[set[str]]) -> dict[str, Meaning]:
    """Return the split and the metric of each tag. Two tags of one run never get the same."""
    meanings = {tag: parse_tag(tag) for tag in chain(*tags_by_run)}
    for is_final in (False, True):
        counts = (Counter(filter(None, map(meanings.get, tags))) for tags in tags_by_run)
        shared = {meaning for count in counts for meaning in count if count[meaning] > 1}
        tags = [tag for tag in meanings if meanings[tag] in shared]
        meanings |= {tag: None if is_final else parse_tag(tag, keeps_val=True) for tag in tags}
    if unknown := sorted(tag for tag in meanings if not meanings[tag]):
        inform(f"these unknown or ambiguous tags are only drawn: {join_some(unknown, MAX_NAMED)}")
    return meanings


def _assemble(run: NamedRun, attempt: Attempt, meanings: Mapping[str, Meaning]) -> Curves:
    """Sort the values of an attempt by split, step and metric."""
    notes = [f"it has logged into {', '.join(place.name for place in run.places)}"] * (len(run.places) > 1)
    logged: dict[str, Rows] = {}
    for tag, points in attempt.items():
        values = {step: it.value if math.isfinite(it.value) else math.nan for step, it in points.items()}
        split, metric = meanings[tag] or ("", tag)
        if metric in SHARES and sum(value > 1 for value in values.values()) > len(values) / 2:
            notes.append(f"{tag} is only drawn, because it exceeds 1: log the fraction of the right pixels")
            split, metric = "", tag
        for step, value in values.items():
            if not (value < 0 and metric in (EPE, IMAGE_MEAN, "fl")):  # Such a value stands for no score.
                logged.setdefault(split, {}).setdefault(step, {})[metric] = value
    others = dict(sorted(logged.pop("", {}).items()))
    for row in chain(*(rows.values() for rows in logged.values())):
        if math.isnan(row.get(EPE, 0) + row.get(IMAGE_MEAN, 0)):  # Then no pixel passes a comparison.
            row |= {metric: math.nan for metric in ("fl", *SHARES) if row.get(metric) == 0}
    splits = sorted(logged, key=lambda split: (split.endswith(("test", "-train")), -len(logged[split])))
    logged = {split: dict(sorted(logged[split].items())) for split in splits}
    return Curves(run, logged, others, [*notes, *islice(_describe_jumps(logged), 1)])


def _describe_jumps(logged: Mapping[str, Rows]) -> Iterator[str]:
    """Yield a note for each gap that is much longer than those beside it, and than most."""
    for steps in (list(rows) for rows in logged.values() if len(rows) > 3):
        gaps = np.diff(steps, prepend=steps[0], append=steps[-1])
        usual = np.maximum(np.maximum(gaps[:-2], gaps[2:]), max(np.median(gaps), steps[-1] / 100))
        if jumps := [f"from {steps[at]} to {steps[at + 1]}" for at in np.flatnonzero(gaps[1:-1] > 3 * usual)]:
            yield f"its steps jump {join_some(jumps, MAX_NAMED)}, so the later ones may be too high"
