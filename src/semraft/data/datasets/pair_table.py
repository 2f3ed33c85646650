"""The table of pairs, `pairs.csv` or `pairs.jsonl`, which names the files of a custom dataset."""

import os
from collections import Counter
from pathlib import Path
from typing import Literal, NamedTuple

from semraft.config.per_dataset import PAIR_TABLES
from semraft.data.files.channels import Channels, parse_channels
from semraft.data.files.flow_units import FLOW_ENCODINGS, FlowUnits
from semraft.data.files.locate import FileLocator, fold_name, unprotect_path
from semraft.storage.table_rows import Row, keyword, read_rows

TABLES = PAIR_TABLES
FILES = {
    **{name: name for name in ("image1", "image2", "flow", "valid")},
    **{name: name for name in ("labels1", "labels2", "instances1", "instances2")},
    "occlusion": "occluded1",
    "invalid": "invalid",
}
"""The role of the file in each column that holds a path."""
OF_PAIRS = ("image2", "flow", "valid", "invalid", "labels2", "instances2", "occlusion")
"""The columns that the row of a still image leaves empty."""
_OF_FLOW = ("encoding", "scale_u", "scale_v", "sparse", "zeros")
COLUMNS = (*FILES, *_OF_FLOW, "instance_channels", "bits", "scene", "split")
SPLITS = {"train": "train", "training": "train", "val": "val", "validation": "val", "valid": "val"}
SPLITS |= {"test": "test", "testing": "test"}
"""Maps the spellings of a split, in a cell or as a folder name, to the split."""
_ENCODINGS = {keyword(name): name for name in FLOW_ENCODINGS}
type Zeros = Literal["unknown", "valid"]
"""The meaning of a flow of exactly zero."""
_ZEROS: dict[str, Zeros] = {"unknown": "unknown", "invalid": "unknown", "valid": "valid"}


class Storage(NamedTuple):
    """The encodings of the files of a pair."""

    units: FlowUnits
    sparse: bool | None
    instance_channels: Channels
    bits: int | None
    """Number of bits that 16-bit frames use."""
    zeros: Zeros | None = None

    def stated(self) -> list[str]:
        """Return the settings that the table specifies. They are part of the dataset's fingerprint."""
        settings = (
            self.units.encoding,
            {True: "yes", False: "no", None: None}[self.sparse],
            self.units.scale != (1, 1) and f"scale {self.units.scale}",
            " ".join(self.instance_channels),
            self.bits and f"{self.bits} bits",
            self.zeros == "unknown" and "unknown zeros",  # Valid zeros are read as they are by default.
        )
        return [text for text in settings if text]


class PairRow(NamedTuple):
    """A validated row of the table."""

    paths: dict[str, str]
    """The path of the file of each role, relative to the table."""
    storage: Storage
    scene: str
    split: str


def read_pair_table(path: Path) -> dict[str, PairRow]:
    """Read a table of pairs, and return its rows by pair id.

    The id is the path of the first frame without its suffix. Pairs that share a first frame have the paths of
    both frames as their id. The scene defaults to the folder of the first frame, and the split to `train`.
    A row with labels and without a second frame is a still image, which is by default a scene by itself.

    Raises:
        ValueError: If a row is invalid or repeats a pair. The message names the line.
    """
    locator, root = FileLocator(path.parent), str(path.parent)
    rows, seen, spellings = [], dict[tuple[str, ...], str](), dict[str, str]()
    table = read_rows(path, COLUMNS, ("image1",))
    _require_known_scales(table)
    for row in table:
        paths = {role: locator.locate(text) for column, role in FILES.items() if (text := row.get(column))}
        if "image1" not in paths:
            raise row.fault("has no image1, which every row needs")
        if "image2" not in paths:
            _require_still(row)
        pair = _frames(paths)
        files = tuple(os.path.normpath(os.path.join(root, name)) for name in pair)
        if files in seen:
            raise row.fault(f"the pair {' '.join(pair)} already appears in {seen[files]}")
        if len(set(files)) < len(files):
            raise row.fault(f"image1 and image2 are the same file, {pair[0]}: a still image has no image2")
        seen[files] = row.place
        storage = _read_storage(row)
        if "flow" in paths and (mismatch := storage.units.mismatch(paths["flow"])):
            raise row.fault(mismatch)
        scene = unprotect_path(row.values.get("scene", ""))
        if scene and "/" not in scene:  # `North` and `north` are one scene, but paths are case-sensitive.
            scene = spellings.setdefault(fold_name(scene), scene)
        split = row.choice("split", SPLITS) or "train"
        default_scene = Path(pair[0]).parent if "image2" in paths else Path(pair[0]).with_suffix("")
        rows.append(PairRow(paths, storage, scene or default_scene.as_posix(), split))
    stems = [Path(row.paths["image1"]).with_suffix("").as_posix() for row in rows]
    uses = Counter(stems)
    both = ("+".join(map(unprotect_path, _frames(row.paths))) for row in rows)
    return {stem if uses[stem] == 1 else long: row for stem, long, row in zip(stems, both, rows, strict=True)}


def _frames(paths: dict[str, str]) -> list[str]:
    return [paths[role] for role in ("image1", "image2") if role in paths]


def _require_still(row: Row) -> None:
    """Raise a ValueError unless a row without a second frame describes a labeled still image."""
    if column := next(filter(row.get, OF_PAIRS), None):
        raise row.fault(f"has no image2, which a row with {column} needs")
    if not row.get("labels1"):
        raise row.fault("has no image2: a pair needs image2, and a still image needs labels1")


def _require_known_scales(rows: list[Row]) -> None:
    """Raise a ValueError for a placeholder such as NaN among stated scales, where it need not mean 1."""
    cells = [(row, column) for row in rows if row.get("flow") for column in ("scale_u", "scale_v")]
    if any(row.get(column) for row, column in cells):
        for row, column in cells:
            if column in row.values and not row.get(column):
                raise row.fault(f"{column} is {row.values[column]!r}: expected a number, or 1 for pixels")


def _read_storage(row: Row) -> Storage:
    scale_u, scale_v = (row.number(column) for column in ("scale_u", "scale_v"))
    if 0 in (scale_u, scale_v):
        raise row.fault("scale_u or scale_v is 0: expected the number of pixels per stored unit")
    bits = row.number("bits")
    if bits is not None and bits not in range(8, 17):
        raise row.fault(f"bits is {row.values['bits']!r}: expected a number from 8 to 16")
    try:
        channels = parse_channels(text) if (text := row.get("instance_channels")) else ()
    except ValueError as error:
        raise row.fault(f"instance_channels is {text!r}: {error}") from error
    units = FlowUnits(row.choice("encoding", _ENCODINGS), (scale_u or 1.0, scale_v or 1.0))
    zeros, sparse = row.choice("zeros", _ZEROS), row.flag("sparse")
    if zeros == "unknown" and sparse is None:
        sparse = True
    return Storage(units, sparse, channels, None if bits is None else int(bits), zeros)
