"""Functions shared by all datasets, which find the usable pairs and read their files.

Each dataset's module knows the names of its folders and files. Indexing opens no file, so that 13,000 pairs
take only seconds.
"""

import dataclasses
import functools
import os
import re
import stat
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any

import numpy as np

from semraft.data.files.formats import Encoding, read_flow
from semraft.data.files.pictures import decode_image, read_dataset_image, whole
from semraft.data.labels.native_classes import label_fields, native_classes
from semraft.data.labels.taxonomy import read_source_ids
from semraft.ops.bounds import in_frame
from semraft.ops.warp import match_positions
from semraft.sample import (
    IGNORE_LABEL,
    OPTIONAL_FIELDS,
    AnyTable,
    Choose,
    FlowDataset,
    FlowSample,
    FramePart,
    Pair,
    Problem,
    Window,
)
from semraft.sample.datasets import files_to_read
from semraft.sample.samples import CLASS_FIELDS
from semraft.storage.records import read_bytes

type Listing = Callable[[Path], Mapping[str, int]]
"""A function that maps a folder to the size in bytes of each of its files. A missing folder is empty."""
type Readers = Mapping[str, Callable[..., np.ndarray]]
"""The reader for each role of a file. A reader takes the path and the keyword `part`."""
type Fields = tuple[dict[str, Any], FramePart]
"""The fields of a `FlowSample` that is cropped to a window, and the position of that window in the frame."""
type SamplePart = tuple[FlowSample, tuple[int, int]]
"""A window of a pair, and the height and width of the whole frame."""
UNKNOWN = {"labels1": IGNORE_LABEL, "labels2": IGNORE_LABEL, "instances1": 0, "instances2": 0}
"""The fill value of each field, for a pair that lacks a file that other pairs have."""


def new_listing() -> Listing:
    """Return a `Listing` that reads each folder once, as an index looks up the same folders many times."""
    return functools.cache(_FileSizes)


class _FileSizes(Mapping[str, int]):
    """The sizes of a folder's files by name. A size costs one `stat` call, when it is first looked up.

    On a network file system each call takes about a millisecond, and no pair uses most of VIPER's files.
    """

    def __init__(self, folder: Path) -> None:
        self._entries: dict[str, os.DirEntry[str]] = {}
        if folder.is_dir():
            with os.scandir(folder) as entries:
                self._entries = {e.name: e for e in entries if not e.is_dir(follow_symlinks=False)}

    def __getitem__(self, name: str) -> int:
        entry = self._entries[name]
        try:
            status = entry.stat()
        except FileNotFoundError:  # A broken link.
            raise KeyError(name) from None
        if not stat.S_ISREG(status.st_mode):
            raise KeyError(name)
        return status.st_size

    def __contains__(self, name: object) -> bool:
        return name in self._entries

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)


def subfolders(folder: Path, pattern: str = ".*") -> list[Path]:
    """Return the direct subfolders whose whole name matches a pattern, sorted by name."""
    if not folder.is_dir():
        return []
    return sorted(path for path in folder.iterdir() if re.fullmatch(pattern, path.name) and path.is_dir())


def frame_numbers(listing: Listing, folder: Path, pattern: str) -> set[int]:
    """Return the number that the pattern's group captures, for each file whose whole name matches."""
    matches = (re.fullmatch(pattern, name) for name in listing(folder))
    return {int(match[1]) for match in matches if match}


def find_folder(dataset: str, *candidates: Path) -> Path:
    """Return the first of the candidate folders that exists.

    Raises:
        ValueError: If none of them exists. The message lists all candidates.
    """
    for folder in candidates:
        if folder.is_dir():
            return folder
    looked_for = " or ".join(map(str, candidates))
    raise ValueError(
        f"{dataset}: no folder {looked_for}. Pass the folder that the archives were unpacked into."
    )


def read_frames(
    pair: Pair,
    choose: Choose,
    encoding: Encoding | None = None,
    fields: Readers = MappingProxyType({}),
    bits: int | None = None,
    label_table: AnyTable | None = None,
    upright: bool = False,
) -> Fields:
    """Read a window of a pair: both images, the flow, its validity, and further fields.

    A pair without a flow file has no valid pixel. For a still image, both images are the same array.

    Args:
        choose: A function that selects the window, given the size of the frame.
        encoding: The encoding of the flow file, if its format does not determine it.
        fields: Readers for further fields. Each is used only if the pair has a file for it.
        bits: The number of bits that 16-bit frames use.
        label_table: The table with which the label files are read.
        upright: Whether to apply the EXIF orientation of the images.

    Raises:
        DamagedFile: If a file is corrupt or holds the wrong kind of data.
        WrongSize: If a file differs from image 1 in height or width.
    """
    first, parts = pair.files["image1"], list[FramePart]()

    def remember(size: tuple[int, int]) -> Window:
        parts.append(FramePart(choose(size), size, first.name))
        return parts[0].window

    image1 = decode_image(first, read_bytes(first), remember, bits, upright)
    (part,) = parts
    if "flow" in pair.files:
        flow, valid = read_flow(pair.files["flow"], encoding, part)
    else:
        flow, valid = np.zeros((*image1.shape[:2], 2), np.float32), np.zeros(image1.shape[:2], bool)
    has_one_frame = pair.files.keys().isdisjoint(("image2", "flow"))
    image2 = image1 if has_one_frame else read_dataset_image(pair.files["image2"], part, bits, upright)
    files = files_to_read(pair)
    others = {role: fields[role](path, part=part) for role, path in files.items() if role in fields}
    for role in CLASS_FIELDS:
        if label_table and role in files:
            others |= label_fields(role, read_source_ids(files[role], label_table, part), label_table)
    return {"image1": image1, "image2": image2, "flow": flow, "valid": valid, **others}, part


def placeholders(fields: Iterable[str], size: tuple[int, ...]) -> dict[str, Any]:
    """Return a neutral array for each of these fields that is in UNKNOWN."""
    return {
        field: np.full(size, UNKNOWN[field], np.uint8 if field.startswith("labels") else np.int32)
        for field in UNKNOWN.keys() & fields
    }


def add_out_of_frame(arrays: dict[str, Any], part: FramePart) -> None:
    """Mark the pixels that leave the frame as occluded, if the sample has an occlusion mask."""
    if "occluded1" in arrays:
        positions = match_positions(arrays["flow"], part.window[:2])
        arrays["occluded1"] |= ~in_frame(*positions, part.frame)


def make_dataset(
    name: str,
    split: str,
    candidates: Iterable[Pair],
    listing: Listing,
    read: Callable[[Pair, Choose], Fields] = read_frames,
    *,
    sparse: bool = False,
    label_table: AnyTable | None = None,
) -> FlowDataset:
    """Build a dataset from the candidates whose files all exist and are not empty.

    Each missing or empty file is recorded as a `Problem`.

    Args:
        candidates: The pairs with the files that they require. The roles of the files are fields of
            `FlowSample`.
        listing: The listing that provides the file sizes.
        read: A function that reads a window of a pair, such as `read_frames`.
        sparse: Whether the ground-truth flow is sparse.
        label_table: The table of the ids or colors in the label files.
    """
    listed = []
    pairs = []
    problems = []
    for pair in candidates:
        sizes = {role: listing(path.parent).get(path.name) for role, path in pair.files.items()}
        for role, size in sizes.items():
            if size is None:
                problems.append(Problem(pair.id, pair.files[role], "missing", f"no such file ({role})"))
            elif size == 0:
                problems.append(Problem(pair.id, pair.files[role], "empty", f"0 bytes ({role})"))
        indexed = {pair.files[role]: size for role, size in sizes.items() if size}
        listed.append(dataclasses.replace(pair, indexed_sizes=indexed))
        if all(sizes.values()):
            pairs.append(listed[-1])
    provides = set(OPTIONAL_FIELDS if listed else ()).intersection(*(pair.files for pair in pairs or listed))
    if "backward_flow" in provides:
        provides.add("backward_valid")
    read_window = functools.partial(_read_window, name, sparse, read)
    return FlowDataset(
        name=name,
        split=split,
        pairs=tuple(pairs),
        read=functools.partial(read_whole, read_window),
        provides=frozenset(provides),
        sparse=sparse,
        problems=tuple(problems),
        read_window=read_window,
        label_table=label_table if "labels1" in provides else None,
        stills=bool(pairs) and all(pair.is_still for pair in pairs),
        classes=native_classes(label_table) if label_table and "labels1" in provides else (),
        _listed=tuple(listed) if problems else (),
    )


def _read_window(
    dataset: str, sparse: bool, read: Callable[[Pair, Choose], Fields], pair: Pair, choose: Choose
) -> SamplePart:
    fields, part = read(pair, choose)
    known: dict[str, Any] = {"id": pair.id, "scene": pair.scene, "dataset": dataset, "sparse": sparse}
    return FlowSample(**known | fields), part.frame


def read_whole(read_window: Callable[[Pair, Choose], SamplePart], pair: Pair) -> FlowSample:
    """Read an entire pair, given a function that reads a window of it."""
    return read_window(pair, whole)[0]
