"""Assemble the curves of other code's runs from event files and CSV exports."""

import math
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from semraft.runs.foreign.files import find_foreign_files, is_event_file
from semraft.runs.foreign.names import NamedRun, name_runs
from semraft.runs.foreign.scalars import Scalar, is_export, read_events, read_export
from semraft.runs.foreign.tags import parse_tag
from semraft.system.notices import join_some, warn

MAX_NAMED = 6
ROUNDING = 1e-2
"""The relative difference between two copies of a value, one of which a spreadsheet may have rounded."""


class Curves(NamedTuple):
    """The values of a run by split, step and metric, and what a reader must know about them."""

    run: NamedRun
    logged: dict[str, dict[int, dict[str, float]]]
    notes: list[str]


def find_curve_files(path: Path) -> list[Path]:
    """Return the event files and the exports in a folder, or a file if it may be one of these."""
    if path.is_dir():
        return [file for file in find_foreign_files(path) if is_event_file(file) or is_export(file)]
    return (
        [path] if path.is_file() and (is_event_file(path) or path.suffix.lower() in (".csv", ".tsv")) else []
    )


def read_curves(files: Sequence[Path]) -> list[Curves]:
    """Read the runs in some of `find_curve_files`.

    Raises:
        ValueError: No file has a known tag, or a table cannot be read.
    """
    by_place: dict[Path, list[Scalar]] = {}
    tags: dict[str, tuple[str, str] | None] = {}
    for scalar in _read_scalars(files):
        if scalar.tag not in tags:
            tags[scalar.tag] = parse_tag(scalar.tag)
        if tags[scalar.tag]:
            by_place.setdefault(scalar.place, []).append(scalar)
    unknown = join_some([tag for tag in tags if not tags[tag]], MAX_NAMED)
    if not by_place:
        has = f"only the tags {unknown}" if unknown else "no scalars"
        raise ValueError(f"{join_some(files, 1)}: found {has}, and none of RAFT's, such as epe or kitti-epe")
    if unknown:
        warn(f"these tags are not used: {unknown}")
    curves = []
    for run in name_runs({place: {scalar.step for scalar in by_place[place]} for place in by_place}):
        by_curve: dict[tuple[str, str], list[Scalar]] = {}
        for scalar in (scalar for place in run.places for scalar in by_place[place]):
            by_curve.setdefault(tags[scalar.tag] or ("", ""), []).append(scalar)
        curves.append(_assemble(run, by_curve))
    return curves


def _read_scalars(files: Sequence[Path]) -> Iterator[Scalar]:
    """Read the files, and refuse two exports of one name whose values differ, which are different runs."""
    exported: dict[tuple[Path, str, int], tuple[Path, float]] = {}
    for file in {file.resolve(): file for file in files}.values():
        if is_event_file(file):
            yield from read_events(file)
            continue
        try:
            scalars = list(read_export(file))
        except ValueError as error:
            if not any(map(is_event_file, files)):
                raise
            warn(f"skipped: {error}")
            continue
        for key, value in {(each.place, each.tag, each.step): each.value for each in scalars}.items():
            other, other_value = exported.setdefault(key, (file, value))
            if abs(value - other_value) > ROUNDING * abs(value):
                raise ValueError(
                    f"{other} and {file} name the same curve, but differ at step {key[2]}: rename them as in "
                    "run-base-seed0-tag-kitti-epe.csv"
                )
        yield from scalars


def _assemble(run: NamedRun, by_curve: dict[tuple[str, str], list[Scalar]]) -> Curves:
    """Order each curve by time. A restart replaces the values from its first step on."""
    logged: dict[str, dict[int, dict[str, float]]] = {}
    replaced = []
    for (split, metric), scalars in by_curve.items():
        kept: list[Scalar] = []
        is_timed = all(scalar.time_s for scalar in scalars)
        for scalar in sorted(scalars, key=lambda scalar: (scalar.time_s * is_timed, scalar.step)):
            while kept and kept[-1].step >= scalar.step:
                earlier = kept.pop()
                if earlier.step > scalar.step or abs(earlier.value - scalar.value) > ROUNDING * scalar.value:
                    replaced += [scalar.step, earlier.step]
            kept.append(scalar)
        for scalar in kept:
            value = scalar.value if math.isfinite(scalar.value) else math.nan
            logged.setdefault(split, {}).setdefault(scalar.step, {})[metric] = value
    notes = []
    if replaced:
        notes.append(
            f"steps {min(replaced)} to {max(replaced)} were logged again, and the last attempt counts"
        )
    if len(run.places) > 1:
        notes.append(f"it joins {' and '.join(place.name for place in run.places)}")
    return Curves(run, {split: dict(sorted(rows.items())) for split, rows in logged.items()}, notes)
