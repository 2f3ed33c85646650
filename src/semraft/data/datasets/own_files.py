"""Own files: pairs of frames that a table of the user's names, with whatever is known about each.

The table is `pairs.csv` or `pairs.jsonl` in the data set's folder; paths in it are relative to that folder.
Beside it `classes.csv` has the classes of label files. `semraft data describe` writes the first version of
both. What a row lacks is not known: without flow a pair has no truth, without labels all are ignored.
"""

import functools
import os
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import cast

import numpy as np
from jaxtyping import Int32

from semraft.data.class_table import read_classes, stuff_of
from semraft.data.datasets.pairs import Fields, Readers, make_dataset, new_listing, read_frames
from semraft.data.files.formats import ENCODINGS, Encoding
from semraft.data.files.pictures import holds_ids, read_ids, read_mask
from semraft.data.files.table_rows import Row, read_rows
from semraft.data.taxonomy import classes_of, common_ids, packed_colors, read_source_ids
from semraft.sample import IGNORE_LABEL, AnyTable, Choose, FlowDataset, FramePart, LabelTable, OwnTable, Pair

TABLES = ("pairs.csv", "pairs.jsonl")
CLASSES_FILE = "classes.csv"
UNKNOWN = {"labels1": IGNORE_LABEL, "labels2": IGNORE_LABEL, "instances1": 0, "instances2": 0}
"""Field -> its value all over a pair that has no file of it, where other pairs have."""
FILES = {name: name for name in ("image1", "image2", "flow", "valid", *UNKNOWN)} | {"occlusion": "occluded1"}
"""Column with a path -> the file's role."""
CHOICES = {"encoding": ENCODINGS, "sparse": ("yes", "no"), "split": ("train", "val", "test")}
"""Column -> what it may say, if it is not empty."""
COLUMNS = (*FILES, "encoding", "sparse", "scene", "split")


def index(root: Path, split: str, label_table: LabelTable | None = None) -> FlowDataset:
    """Files of your own, named by a table (`semraft data describe` begins one).

    Rows without a split are training pairs. Ids are the paths of first frames without their endings; the
    scene of a row that names none is the folder of its first frame. `label_table` takes the place of
    classes.csv.

    Raises:
        ValueError: No table; a line of it or of classes.csv that can't be right; no row of the split.
    """
    path = next((root / name for name in TABLES if (root / name).is_file()), None)
    if path is None:
        raise ValueError(
            f"files: no {' and no '.join(TABLES)} in {root}: `semraft data describe {root}` writes one"
        )
    rows = read_rows(path, COLUMNS, ("image1", "image2"))
    chosen = {
        name: row for name, row in _named(rows, root).items() if row.values.get("split", "train") == split
    }
    if not chosen:
        raise ValueError(
            f"files: no row of {path} has the split {split}; --data.split 0.2 in training and --held-out 0.2 "
            "in evaluate hold a part of the training pairs out"
        )
    # Labels and instances of any row, occlusion of all rows.
    counts = Counter(column for row in rows for column in row.values)
    fields = frozenset(UNKNOWN.keys() & counts.keys())
    if counts["occlusion"] == len(rows):
        fields |= {"occluded1"}
    table: AnyTable | None = None
    if fields & {"labels1", "labels2"}:
        if not label_table and not (root / CLASSES_FILE).is_file():
            raise ValueError(
                f"files: the table in {root} names labels, but there is no {CLASSES_FILE} with their "
                "classes: `semraft data describe` writes one, --label-table (--data.label-table) takes a "
                "public table"
            )
        table = label_table or read_classes(root / CLASSES_FILE)
    pairs = []
    for name, row in chosen.items():
        scene = row.values.get("scene") or Path(row.values["image1"]).parent.as_posix()
        files = {role: root / row.values[column] for column, role in FILES.items() if column in row.values}
        pairs.append(Pair(id=name, scene=f"files/{scene}", files=files))
    read = functools.partial(_read, table=table, fields=fields, rows=chosen)
    sparse = any(row.values.get("sparse") == "yes" for row in rows)
    made = make_dataset("files", split, pairs, new_listing(), read, sparse=sparse)
    said = {
        name: how
        for name, row in chosen.items()
        if (how := [row.values[column] for column in ("encoding", "sparse") if column in row.values])
    }
    classes = table[1:4] if isinstance(table, OwnTable) else table
    return replace(made, provides=fields, label_table=table, reading=repr((classes, said)))


def _named(rows: list[Row], root: Path) -> dict[str, Row]:
    """The rows, each by its id; refuses what can't be right in one."""
    seen: dict[tuple[str, ...], Row] = {}
    for row in rows:
        values = row.values
        pair = values["image1"], values["image2"]
        files = tuple(os.path.normpath(root / name) for name in pair)  # One file has several names.
        if files in seen:
            raise row.fault(f"the pair {' '.join(pair)} is there before, in {seen[files].place}")
        if files[0] == files[1]:
            raise row.fault(f"image1 and image2 are the same file, {pair[0]}")
        for column, allowed in CHOICES.items():
            if column in values and values[column] not in allowed:
                raise row.fault(f"{column} is {values[column]!r}: expected {', '.join(allowed)} or nothing")
        if values.get("flow", "").lower().endswith(".png") and "encoding" not in values:
            raise row.fault(
                f"the flow {values['flow']} is a png: its encoding must be {' or '.join(ENCODINGS)}"
            )
        seen[files] = row
    stems = [Path(row.values["image1"]).with_suffix("").as_posix() for row in seen.values()]
    uses = Counter(stems)
    return {
        stem if uses[stem] == 1 else f"{row.values['image1']}+{row.values['image2']}": row
        for stem, row in zip(stems, seen.values(), strict=True)
    }


def _read(
    pair: Pair, choose: Choose, *, table: AnyTable | None, fields: frozenset[str], rows: Mapping[str, Row]
) -> Fields:
    files, values = pair.files, rows[pair.id].values
    readers: Readers = {"occluded1": read_mask, "instances1": _read_instances, "instances2": _read_instances}
    arrays, part = read_frames(pair, choose, cast(Encoding | None, values.get("encoding")), readers)
    if "valid" in files:
        arrays["valid"] &= read_mask(files["valid"], part)
        arrays["flow"][~arrays["valid"]] = 0
    for labels, instances in (("labels1", "instances1"), ("labels2", "instances2")):
        if table is not None and labels in files:
            ids = read_source_ids(files[labels], table, part)
            arrays[labels] = common_ids(classes_of(table))[ids]
            if instances in files:
                arrays[instances][np.isin(ids, stuff_of(table))] = 0
    for field in fields & UNKNOWN.keys() - files.keys():
        kind = np.uint8 if field.startswith("labels") else np.int32
        arrays[field] = np.full(arrays["valid"].shape, UNKNOWN[field], kind)
    return arrays | {"sparse": values.get("sparse") == "yes"}, part


def _read_instances(path: Path, part: FramePart) -> Int32[np.ndarray, "H W"]:
    """Instances of a png: its numbers, or its colours as numbers; 0 and black are none."""
    return read_ids(path, part).astype(np.int32) if holds_ids(path) else packed_colors(path, part)
