"""Packs: copies of a dataset that give bit-identical samples and are faster to read.

A pack stores the decoded pairs of one dataset in bands of rows, so a crop reads only the rows that it needs.
A frame that two pairs share is stored once. `pack` writes a pack. `semraft.data.open_dataset` recognizes a
pack by its manifest and opens it with `index`.

    PACK/manifest.json    the pairs, the problems of unusable pairs, and the source; written last
    PACK/packing.json     the source and the options; exists only while the pack is incomplete
    PACK/frames/..., PACK/pairs/...    the arrays (see `packed_arrays`), named after the source files
    PACK/samples/...      the arrays of pairs that list no file for each frame, named by number
"""

import hashlib
import json
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Literal, NotRequired, TypedDict

import numpy as np

from semraft.data.datasets.pairs import SamplePart, new_listing, placeholders, read_whole
from semraft.data.files.locate import fold_name
from semraft.data.files.packed_arrays import PackedFile
from semraft.data.files.packed_pairs import ROLES, Images, PackedPair, pack_pair, stored_files
from semraft.sample import (
    OPTIONAL_FIELDS,
    Choose,
    FlowDataset,
    FlowSample,
    NamedClass,
    Origin,
    Pair,
    Problem,
    Window,
)
from semraft.sample.classes import StoredClasses
from semraft.storage.atomic import write_text
from semraft.storage.identity import Identity
from semraft.storage.output_file import OutputFile
from semraft.storage.output_folder import is_blank
from semraft.storage.output_places import require_empty_folder
from semraft.storage.output_tree import OutputExists
from semraft.storage.pack_layout import JOURNAL, MANIFEST, UNFINISHED, array_files, is_pack
from semraft.storage.paths import user_path
from semraft.storage.records import DamagedFile, read_json, validate_schema
from semraft.storage.versions import FORMAT_VERSIONS, check_format_version
from semraft.system.notices import option


class PackedSplit(TypedDict):
    """The entry of a split in the manifest."""

    dataset: str
    sparse: bool
    reading: NotRequired[str]
    unstated_zeros: NotRequired[list[str]]
    """Releases up to 0.23.0 did not store it, and their tables never stated what zeros mean."""
    classes: NotRequired[StoredClasses]
    provides: list[str]
    problems: list[tuple[str, str, Literal["missing", "empty", "damaged", "size", "misfit"], str]]
    pairs: list[PackedPair]


class Manifest(TypedDict):
    """The content of manifest.json."""

    format: int
    splits: dict[str, PackedSplit]


def pack(
    source: Callable[[str], FlowDataset],
    root: Path,
    out: Path,
    splits: Iterable[str],
    *,
    images: Images = "pixels",
    workers: int = 2,
    damaged: Literal["refuse", "skip"] = "refuse",
    progress: Callable[..., Iterable[Any]] = lambda results, total: results,
) -> dict[str, int]:
    """Copy splits of a dataset into the pack `out`, and return the number of packed pairs per split.

    Every file is written atomically, and the manifest is written last. An interrupted pack cannot be opened,
    and the same call completes it. It reads every pair again, but writes only the files that the pack lacks.

    Args:
        source: A function that opens a split of the dataset in the folder `root`.
        images: Whether to store images as pixels or as the bytes of their files. Files need a fifth of the
            space, but each crop then decodes the whole frame.
        damaged: Whether a corrupt pair raises an error, or is skipped and listed in the manifest. Missing
            files are always listed there, as they are in the source's `problems`.
        progress: A wrapper such as tqdm, as in `check_dataset`.

    Raises:
        ValueError: If `out` holds anything but this pack, or the dataset has no files.
    """
    if workers < 1:
        raise ValueError(f"{option('workers', workers)}: expected at least 1")
    root = user_path(root)
    out = user_path(out)
    datasets = {split: source(split) for split in splits}
    bad = [bad for dataset in datasets.values() for bad in dataset.problems if bad.kind != "missing"]
    if bad and damaged == "refuse":
        raise DamagedFile(bad[0].path, f"{bad[0].kind} {bad[0].detail} ({len(bad)} such files)")
    if not any(pair.files for dataset in datasets.values() for pair in dataset.pairs):
        raise ValueError(
            f"{root} has no files to pack: the dataset is synthetic, or none of its pairs is complete"
        )
    readings = {
        split: f"{dataset.name}{dataset.reading or dataset.label_table}"
        for split, dataset in datasets.items()
    }
    sources = {split: _digest(reading) for split, reading in readings.items()}
    header = {"format": FORMAT_VERSIONS["pack"], "images": images, "sources": sources}
    if any(dataset.classes for dataset in datasets.values()):
        header["class_ids"] = True
    digests = _digest(str(root.resolve()))[:16], _digest(repr(header))[:16]
    manifest = OutputFile(out / MANIFEST, "data", identity=Identity(data={text: [text] for text in digests}))
    _begin(manifest, header)
    packed: dict[str, Any] = {}
    for split, dataset in datasets.items():
        write = partial(_entry, dataset, root=root, out=out, images=images, damaged=damaged)
        pool = ThreadPoolExecutor(workers)  # Decoding and compressing release the GIL.
        try:
            entries = list(progress(pool.map(write, range(len(dataset))), total=len(dataset)))
        finally:
            pool.shutdown(cancel_futures=True)
        problems = [*dataset.problems, *(entry for entry in entries if isinstance(entry, Problem))]
        packed[split] = {
            "dataset": dataset.name,
            "sparse": dataset.sparse,
            "reading": dataset.reading,
            "unstated_zeros": sorted(dataset._unstated_zeros),
            "classes": dataset.classes,
            "provides": sorted(dataset.provides),
            "problems": [[bad.pair_id, str(bad.path), bad.kind, bad.detail] for bad in problems],
            "pairs": [entry for entry in entries if not isinstance(entry, Problem)],
        }
    _remove_outdated(out, (pair for entry in packed.values() for pair in entry["pairs"]))
    with manifest.writing() as path:
        write_text(path, json.dumps(header | {"splits": packed}))
    (out / UNFINISHED).unlink(missing_ok=True)
    (out / JOURNAL).unlink(missing_ok=True)  # An unfinished pack of release 0.20.0 has one.
    return {split: len(entry["pairs"]) for split, entry in packed.items()}


def index(name: str, root: Path, split: str) -> FlowDataset:
    """Open a split of the dataset `name` from a pack. A missing or resized file is reported as a `Problem`.

    Raises:
        ValueError: If the pack is incomplete, holds another dataset, or lacks the split.
    """
    if not (root / MANIFEST).exists():
        raise ValueError(
            f"{root} is an interrupted pack: repeat the `semraft data pack` command to finish it"
        )
    content = read_json(root / MANIFEST, dict)
    check_format_version(root / MANIFEST, "pack", content.get("format"))
    manifest = validate_schema(root / MANIFEST, content, Manifest)
    if split not in manifest["splits"]:
        raise ValueError(
            f"{root} holds only {', '.join(manifest['splits'])}: create a new pack that includes {split}"
        )
    entry = manifest["splits"][split]
    # Names such as `files-night` only tell the folders of a mixture apart.
    if entry["dataset"] != name and not (name == "files" and entry["dataset"].startswith("files-")):
        raise ValueError(f"{root} is a pack of {entry['dataset']}, not of {name}")
    if unknown := set(entry["provides"]) - set(OPTIONAL_FIELDS):
        raise DamagedFile(root / MANIFEST, f"{unknown} are not fields of a sample")
    listing, pairs, origins = new_listing(), [], {}
    problems = [Problem(pair, Path(path), kind, detail) for pair, path, kind, detail in entry["problems"]]
    for row in entry["pairs"]:
        problem_count, files = len(problems), dict[str, Path]()
        if len(row["files"].keys() & ROLES) == 2:
            raise DamagedFile(root / MANIFEST, f"lacks a file of the pair {row['id']}")
        for role, (place, size) in stored_files(row).items():
            path = files[role] = root / place
            actual_size = listing(path.parent).get(path.name)
            if actual_size != size:
                wrong_size = f"has {actual_size} bytes, but {size} were packed"
                reason = "is missing from the pack" if actual_size is None else wrong_size
                problems.append(Problem(row["id"], path, "damaged", reason))
        if len(problems) == problem_count:
            pairs.append(Pair(id=row["id"], scene=row["scene"], files=files))
            origins[row["id"]] = Origin(row["sizes"], row["image1_sha256"], row.get("checksums"))
    sparse = frozenset(row["id"] for row in entry["pairs"] if row.get("sparse", entry["sparse"]))
    reads = partial(read_packed_part, name, sparse, frozenset(entry["provides"]))
    unstated_zeros = entry.get("unstated_zeros", origins if name == "files" else ())
    return FlowDataset(
        name=name,
        split=split,
        pairs=tuple(pairs),
        read=partial(read_whole, reads),
        provides=frozenset(entry["provides"]),
        sparse=entry["sparse"],
        reading=entry.get("reading", ""),
        problems=tuple(problems),
        read_window=reads,
        origin=partial(_origin, origins),
        _unstated_zeros=frozenset(unstated_zeros),
        stills=bool(pairs) and all(pair.is_still for pair in pairs),
        classes=tuple(
            NamedClass(name, (red, green, blue), common)
            for name, (red, green, blue), common in entry.get("classes", ())
        ),
    )


def _origin(origins: dict[str, Origin], pair: Pair) -> Origin:
    return origins[pair.id]


def _read_frame(file: PackedFile, number: str, pair: Pair, window: Window) -> dict[str, Any]:
    """Read the needed fields of frame "1" or "2" of a pair."""
    unread = [field.removesuffix(number) for field in pair._unread]
    return {kind + number: array for kind, array in file.read(window, unread).items()}


def _read_still(name: str, provides: frozenset[str], pair: Pair, choose: Choose) -> SamplePart:
    frame = PackedFile(pair.files["image1"])
    arrays = _read_frame(frame, "1", pair, choose(frame.frame))
    size = arrays["image1"].shape[:2]
    arrays |= {
        "image2": arrays["image1"],
        "flow": np.zeros((*size, 2), np.float32),
        "valid": np.zeros(size, bool),
    }
    arrays |= placeholders(provides - arrays.keys(), size)
    return FlowSample(id=pair.id, scene=pair.scene, dataset=name, **arrays), frame.frame


def read_packed_part(
    name: str, sparse: frozenset[str], provides: frozenset[str], pair: Pair, choose: Choose
) -> SamplePart:
    """Read a window of a packed pair. A pickled dataset stores the first three arguments."""
    if pair.is_still:
        return _read_still(name, provides, pair, choose)
    flow_file = PackedFile(pair.files["flow"])
    window = choose(flow_file.frame)
    arrays: dict[str, Any] = flow_file.read(window, pair._unread)
    for number in ("1", "2"):
        frame = PackedFile(pair.files[f"image{number}"])
        if frame.frame != flow_file.frame:
            raise DamagedFile(
                frame.path,
                f"has size {frame.frame}, but its pair has size {flow_file.frame}: pack the data again",
            )
        arrays |= _read_frame(frame, number, pair, window)
    is_sparse = pair.id in sparse
    return FlowSample(id=pair.id, scene=pair.scene, dataset=name, sparse=is_sparse, **arrays), flow_file.frame


def _begin(manifest: OutputFile, header: dict[str, Any]) -> None:
    """Mark a folder as an incomplete pack. It must be empty, or hold a pack of the same request."""
    out = manifest.path.parent
    if is_pack(out) and not is_blank(manifest.path):
        if obstacle := manifest.describe_obstacle():
            raise OutputExists(
                f"{out} is a finished pack, and its {MANIFEST} {obstacle}: choose a new folder"
            )
    elif not (out / UNFINISHED).exists():
        require_empty_folder(out)
    elif read_json(out / UNFINISHED, dict) != header:
        raise OutputExists(f"{out} is an unfinished pack with different data or options: use a new folder")
    out.mkdir(parents=True, exist_ok=True)
    write_text(out / UNFINISHED, json.dumps(header))
    manifest.path.unlink(missing_ok=True)


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _entry(
    dataset: FlowDataset, number: int, root: Path, out: Path, images: Images, damaged: str
) -> PackedPair | Problem:
    """Pack a pair and return its manifest entry, or a `Problem` if it is corrupt and may be skipped."""
    try:
        return pack_pair(dataset, number, root, out, images)
    except DamagedFile as error:
        if damaged == "refuse":
            raise
        return Problem(dataset.pairs[number].id, error.path, "damaged", error.reason)


def _remove_outdated(out: Path, entries: Iterable[PackedPair]) -> None:
    """Delete the arrays that an interrupted call has written and that no pair refers to."""
    # A file system may list a name in another letter case or Unicode form than it was given.
    used = {fold_name(place) for entry in entries for place, _ in stored_files(entry).values()}
    for path in list(array_files(out)):
        if fold_name(path.relative_to(out).as_posix()) not in used:
            path.unlink()
