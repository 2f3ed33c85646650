"""Splitting of a dataset into training pairs and held-out validation pairs."""

import dataclasses
import difflib
import hashlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Literal

from semraft.data.files.locate import fold_name
from semraft.data.frames import IMAGES
from semraft.data.identity import Identities
from semraft.sample import FlowDataset
from semraft.sample.datasets import frame_files
from semraft.storage.pack_layout import unpacked_name
from semraft.storage.paths import absolute_path, user_path
from semraft.storage.spreadsheet import unescape_formula
from semraft.storage.table_rows import (
    DELIMITERS,
    find_header,
    notify_once,
    read_lines,
    read_records,
    rows_below,
)
from semraft.system.notices import option

LIST_COLUMNS = ("id", "pair", "pairs", "image1", "scene", "scenes", "sequence", "drive", "name", "held_out")
"""Titles of the column that holds the names in a held-out list with a header, in the order of preference."""
type _Entry = tuple[str, str]
"""The location of an entry in a held-out list, for error messages, and the name in that entry."""


class UnknownName(ValueError):
    """An entry of a held-out list that selects no pair."""


def part_of_split(
    dataset: FlowDataset,
    rule: str,
    draw_seed: int,
    part: Literal["train", "val"],
    shares_frames: bool = False,
) -> FlowDataset:
    """Return the pairs that a rule holds out (`val`), or all other pairs (`train`).

    The rule is a fraction of the pairs, such as `0.2`, or the path of a file that lists pair ids and scenes.
    A fraction is drawn in whole scenes, because the pairs of a scene are not independent. The scenes with the
    smallest SHA-256 hash of seed and name are held out, so the split is the same on every machine. A pair
    that has a frame of a held-out pair is in neither part, unless `shares_frames` keeps it for training.

    Raises:
        ValueError: If the rule is neither a fraction nor a file, the file lists an unknown name, or the
            requested part is empty.
    """
    held_out = _held_out(dataset, rule, draw_seed)
    kept = tuple(pair for pair in dataset.pairs if (pair.id in held_out) == (part == "val"))
    if part == "train" and not shares_frames:
        identify = Identities().of_frame
        hidden = {
            identify(frame) for pair in dataset.pairs if pair.id in held_out for frame in frame_files(pair)
        }
        kept = tuple(pair for pair in kept if hidden.isdisjoint(map(identify, frame_files(pair))))
        if not kept and any(pair.id not in held_out for pair in dataset.pairs):
            raise ValueError(
                f"{dataset.name}: {option('data.split', rule)}: no pair is left to train on, because all "
                "others share a frame with a held-out pair: hold out fewer pairs"
            )
    if not kept:
        left = "held out" if part == "val" else "left to train on"
        scenes = {pair.scene for pair in dataset.pairs}
        why = f": all {len(dataset)} pairs belong to one scene, {scenes.pop()}" if len(scenes) == 1 else ""
        raise ValueError(f"{dataset.name}: {option('data.split', rule)}: no pair is {left}{why}")
    return dataclasses.replace(dataset, pairs=kept, split=part)


def _held_out(dataset: FlowDataset, rule: str, draw_seed: int) -> set[str]:
    try:
        fraction = float(rule.replace(",", "."))
    except ValueError:
        return _read_list(dataset, user_path(rule))
    if not 0 < fraction < 1:
        raise ValueError(
            f"{dataset.name}: {option('data.split', rule)}: expected a fraction between 0 and 1, or a file"
        )
    scenes: dict[str, list[str]] = defaultdict(list)
    for pair in dataset.pairs:
        scenes[pair.scene].append(pair.id)
    held_out: set[str] = set()
    for scene in sorted(scenes, key=lambda name: hashlib.sha256(f"{draw_seed} {name}".encode()).digest()):
        is_last = bool(held_out) and len(held_out) + len(scenes[scene]) == len(dataset)
        if is_last or len(held_out) >= max(1, round(fraction * len(dataset))):
            break
        held_out.update(scenes[scene])
    return held_out


class _Names:
    """Resolves the names in a held-out list to pairs."""

    def __init__(self, dataset: FlowDataset, with_frames: bool = False) -> None:
        self.exact: dict[str, set[str]] = defaultdict(set)
        self.ids: dict[str, set[str]] = defaultdict(set)
        self.scenes: dict[str, set[str]] = defaultdict(set)
        for name in (*(pair.id for pair in dataset.pairs), *(bad.pair_id for bad in dataset.problems)):
            self.exact[name].add(name)
            self.ids[fold_name(name)].add(name)
        for pair in dataset.pairs:
            self.exact[pair.scene].add(pair.id)
            self.scenes[fold_name(pair.scene)].add(pair.id)
            self.scenes[fold_name(pair.scene.partition("/")[2])].add(pair.id)  # Without the dataset's name.
        self.frames: dict[str, dict[Path, set[str]]] = defaultdict(lambda: defaultdict(set))
        """For each ending of a path, the first frames that have it, with their pairs."""
        for pair in dataset.pairs if with_frames else ():
            for frame in frame_files(pair)[:1]:
                for ending in _endings(frame):
                    self.frames[ending][frame].add(pair.id)

    def find(self, name: str, is_scene: bool = False) -> set[str]:
        """Return the ids of the pairs with this id, first frame or scene. An exact match comes first."""
        folded = fold_name(unescape_formula(name)).removeprefix("./")
        scene = self.scenes.get(folded)
        stem = folded.removesuffix(PurePosixPath(folded).suffix)
        is_image = folded.endswith(IMAGES)
        pair_ids = (scene if is_scene else None) or self.exact.get(name) or self.ids.get(folded) or scene
        pair_ids = pair_ids or (self.ids.get(stem) if is_image else None)
        frames = self.first_frames(name)
        return pair_ids or (next(iter(frames.values())) if len(frames) == 1 else set())

    def first_frames(self, name: str) -> dict[Path, set[str]]:
        """Return the first frames whose path ends with a name, and the ids of their pairs."""
        return self.frames.get(fold_name(unescape_formula(name)).removeprefix("./"), {})

    def with_zeros(self, name: str) -> str:
        """Return the one id or scene from which a spreadsheet makes this number, or an empty string."""
        known = (text for text in (*self.ids, *self.scenes) if name.isdecimal() and text.isdecimal())
        same = {text for text in known if int(text) == int(name)}
        return same.pop() if len(same) == 1 else ""

    def closest(self, name: str) -> str:
        """Return the known name that is most similar to `name`, or an empty string if none is close."""
        return "".join(difflib.get_close_matches(fold_name(name), [*self.scenes, *self.ids], n=1, cutoff=0.8))


def _endings(frame: Path) -> Iterator[str]:
    """Yield a frame's name with none, some or all of its folders, each with and without its suffix."""
    path = absolute_path(unpacked_name(frame))
    for whole in (path, path.with_suffix("")):
        parts = fold_name(whole.as_posix()).split("/")
        yield from ("/".join(parts[start:]) for start in range(len(parts)))


def _read_list(dataset: FlowDataset, path: Path) -> set[str]:
    if not path.is_file():
        raise ValueError(
            f"{dataset.name}: {option('data.split', path)}: expected a fraction such as 0.2, or a file"
        )
    # Ids and scenes come first, so that a column of frames beside the scenes does not narrow the selection.
    with suppress(UnknownName):
        return _select_listed(dataset, path, _Names(dataset))
    return _select_listed(dataset, path, _Names(dataset, with_frames=True))


def _select_listed(dataset: FlowDataset, path: Path, names: _Names) -> set[str]:
    held_out: set[str] = set()
    padded = []
    column, entries = _list_entries(path, read_lines(path), names)
    for place, name in entries:
        pair_ids = names.find(name, is_scene=column.startswith("scene"))
        # Row numbers must not be taken for ids before the columns of frames have been tried.
        if not pair_ids and names.frames and (number := names.with_zeros(name)):
            pair_ids = names.find(number, is_scene=column.startswith("scene"))
            padded.append(f"{name!r} is read as {number}")
        if not pair_ids and (frames := names.first_frames(name)):
            raise ValueError(
                f"{place}: {name!r} fits {len(frames)} frames, such as {min(frames)}: add its folders"
            )
        if not pair_ids:
            raise UnknownName(f"{place}: {name!r} {_describe_unknown(dataset, name, names)}")
        held_out |= pair_ids
    if padded:
        notify_once(f"{path}: {len(padded)} numbers lack their leading zeros, so {padded[0]}")
    return held_out


def _describe_unknown(dataset: FlowDataset, name: str, names: _Names) -> str:
    example = dataset.pairs[0]
    expected = f"expected a name such as {example.id} or {example.scene}"
    hint = f"did you mean {similar!r}?" if (similar := names.closest(name)) else expected
    return f"is neither a pair nor a scene of the split {dataset.split} of {dataset.name}; {hint}"


def _list_entries(path: Path, lines: Sequence[str], names: _Names) -> tuple[str, list[_Entry]]:
    """Return the title and the entries of the column of names. The title is empty if there is no header."""
    plain = [(f"{path} line {number}", line.strip()) for number, line in enumerate(lines, 1) if line.strip()]
    if all(names.find(name) for _, name in plain):  # A name may contain a delimiter, or equal a column title.
        return "", plain
    headers = [header for title in LIST_COLUMNS if (header := find_header(lines, [title]))]
    if not headers:
        return "", _entries_without_header(path, lines, names)
    header = min(headers)
    for place, text in plain[: sum(bool(line.strip()) for line in lines[: header.start])]:
        if names.find(text):
            raise ValueError(f"{place}: {text!r} is above the header of the list: move it below the header")
    rows = list(rows_below(path, lines, header, LIST_COLUMNS))
    filled = [title for title in LIST_COLUMNS if any(title in row.values for row in rows)]
    known = [title for title in filled if any(names.find(row.values.get(title, "")) for row in rows)]
    column = next(iter(known or filled), "")
    if known and "held_out" in filled and "held_out" not in known:
        notify_once(
            f"{path}: the column 'held_out' holds no names and is not used, so every row is held out: "
            "list only the rows to hold out"
        )
    entries = []
    for row in rows:  # A row whose preferred column is empty may name a whole scene in another column.
        cells = [row.values[title] for title in known or filled if title in row.values]
        entries.append((row.place, cells[0] if cells else ""))
    return column, entries


def _entries_without_header(path: Path, lines: Sequence[str], names: _Names) -> list[_Entry]:
    """Return the entries of the column that has the most known names, without the title rows above them."""
    delimiter = max(DELIMITERS, key="".join(lines).count)
    records = [
        record for record in read_records(path, lines, delimiter) if not record[1][0].startswith("sep=")
    ]
    width = max((len(cells) for _, cells in records), default=0)
    rows = [cells + [""] * (width - len(cells)) for _, cells in records]
    counts = [sum(bool(cell and names.find(cell)) for cell in column) for column in zip(*rows, strict=True)]
    if not any(counts) and names.frames and width > 1:
        counts = [sum(bool(names.with_zeros(cell)) for cell in column) for column in zip(*rows, strict=True)]
    if sum(map(bool, counts)) > 1:
        raise ValueError(
            f"{path}: several columns hold names: write one per line, or add the header `scene` or `id`"
        )
    best = counts.index(max(counts)) if counts else 0
    entries = [(f"{path} line {number}", row[best]) for (number, _), row in zip(records, rows, strict=True)]
    # A single unknown word is more likely a mistyped name than a title, and must not be skipped.
    while any(counts) and not names.find(text := entries[0][1]):
        is_pandas_header = text in ("", "0")
        is_title = is_pandas_header or " " in text or text.startswith("#") or text.endswith(":")
        if not is_title or names.closest(text):
            break
        place, _ = entries.pop(0)
        if text:
            notify_once(f"{place}: {text!r} is read as a title")
    other_cells = (cell for row in rows[len(rows) - len(entries) :] for cell in row[:best] + row[best + 1 :])
    if any(cell and not cell.isdigit() for cell in other_cells):  # Row numbers are not worth a notice.
        notify_once(f"{path}: only column {best + 1} is used")
    return entries
