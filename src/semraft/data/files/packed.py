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
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Literal, NotRequired, TypedDict

import numpy as np

from semraft.data.datasets.pairs import SamplePart, new_listing, placeholders, read_whole
from semraft.data.files.orientation import UPRIGHT
from semraft.data.files.packed_arrays import OF_A_FRAME, PackedFile, Stored, to_bytes
from semraft.data.files.pictures import grid_of, has_16_bits
from semraft.data.stills import has_one_frame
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
from semraft.sample.samples import CLASS_FIELDS
from semraft.storage.atomic import write_bytes, write_text
from semraft.storage.checksums import FRAME_ROLES, file_checksum
from semraft.storage.paths import portable_name, relative_path
from semraft.storage.records import Count, DamagedFile, read_json, validate_schema
from semraft.storage.versions import FORMAT_VERSIONS, check_format_version

MANIFEST = "manifest.json"
UNFINISHED = "packing.json"

ROLES: tuple[Literal["flow", "image1", "image2"], ...] = ("flow", "image1", "image2")
"""The files that each pair has in a pack. A still image has only `image1`."""
Images = Literal["pixels", "files"]


class PackedFiles(TypedDict):
    """The path and the size in bytes of each file of a packed pair."""

    flow: NotRequired[tuple[str, Count]]
    image1: tuple[str, Count]
    image2: NotRequired[tuple[str, Count]]


class PackedPair(TypedDict):
    """The entry of a pair in the manifest."""

    id: str
    scene: str
    files: PackedFiles
    sizes: dict[str, Count]
    image1_sha256: str
    sparse: NotRequired[bool]
    """Whether the ground truth is sparse. Default: the value of the split."""
    checksums: NotRequired[dict[str, str]]


class PackedSplit(TypedDict):
    """The entry of a split in the manifest."""

    dataset: str
    sparse: bool
    reading: NotRequired[str]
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
    and the same call completes it.

    Args:
        source: A function that opens a split of the dataset, whose files lie under `root`.
        images: Whether to store images as pixels or as the bytes of their files. Files need a fifth of the
            space, but each crop then decodes the whole frame.
        damaged: Whether a corrupt pair raises an error, or is skipped and listed in the manifest. Missing
            files are always listed there, as they are in the source's `problems`.
        progress: A wrapper such as tqdm, as in `check_dataset`.

    Raises:
        ValueError: If `out` holds anything but this incomplete pack, or the dataset has no files.
    """
    datasets = {split: source(split) for split in splits}
    bad = [bad for dataset in datasets.values() for bad in dataset.problems if bad.kind != "missing"]
    if bad and damaged == "refuse":
        raise DamagedFile(bad[0].path, f"{bad[0].kind} {bad[0].detail} ({len(bad)} such files)")
    sources = {}
    for split, dataset in datasets.items():
        # Only the names and sizes of the files are hashed, because this must be fast.
        files = "".join(repr((pair.id, pair.sizes())) for pair in dataset.pairs)
        identity = f"{dataset.name}{files}{dataset.reading or dataset.label_table}"
        sources[split] = hashlib.sha256(identity.encode()).hexdigest()[:16]
    begun = {"format": FORMAT_VERSIONS["pack"], "images": images, "sources": sources}
    if (out / UNFINISHED).exists() and (out / UNFINISHED).read_text(encoding="utf-8") == json.dumps(begun):
        # The frames that are already in this pack have no class ids.
        datasets = {split: replace(dataset, classes=()) for split, dataset in datasets.items()}
    elif any(dataset.classes for dataset in datasets.values()):
        begun["class_ids"] = True
    _begin(out, begun)
    packed: dict[str, Any] = {}
    for split, dataset in datasets.items():
        pool = ThreadPoolExecutor(workers)  # Decoding and compressing release the GIL.
        try:
            results = pool.map(partial(_pack_pair, dataset, root, out, images, damaged), range(len(dataset)))
            entries = list(progress(results, total=len(dataset)))
        finally:
            pool.shutdown(cancel_futures=True)
        problems = [*dataset.problems, *(entry for entry in entries if isinstance(entry, Problem))]
        packed[split] = {
            "dataset": dataset.name,
            "sparse": dataset.sparse,
            "reading": dataset.reading,
            "classes": dataset.classes,
            "provides": sorted(dataset.provides),
            "problems": [[bad.pair_id, str(bad.path), bad.kind, bad.detail] for bad in problems],
            "pairs": [entry for entry in entries if not isinstance(entry, Problem)],
        }
    write_text(out / MANIFEST, json.dumps(begun | {"splits": packed}))
    (out / UNFINISHED).unlink(missing_ok=True)
    return {split: len(entry["pairs"]) for split, entry in packed.items()}


def is_pack(root: Path) -> bool:
    """Return whether a folder is a pack, complete or not."""
    return (root / MANIFEST).exists() or (root / UNFINISHED).exists()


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
    if entry["dataset"] != name:
        raise ValueError(f"{root} is a pack of {entry['dataset']}, not of {name}")
    if unknown := set(entry["provides"]) - set(OPTIONAL_FIELDS):
        raise DamagedFile(root / MANIFEST, f"{unknown} are not fields of a sample")
    listing, pairs, origins = new_listing(), [], {}
    problems = [Problem(pair, Path(path), kind, detail) for pair, path, kind, detail in entry["problems"]]
    for row in entry["pairs"]:
        known, files = len(problems), dict[str, Path]()
        if len(row["files"].keys() & ROLES) == 2:
            raise DamagedFile(root / MANIFEST, f"lacks a file of the pair {row['id']}")
        for role in (role for role in ROLES if role in row["files"]):
            place, size = row["files"][role]
            path = files[role] = root / place
            found = listing(path.parent).get(path.name)
            if found != size:
                wrong_size = f"has {found} bytes, but {size} were packed"
                what = "is missing from the pack" if found is None else wrong_size
                problems.append(Problem(row["id"], path, "damaged", what))
        if len(problems) == known:
            pairs.append(Pair(id=row["id"], scene=row["scene"], files=files))
            origins[row["id"]] = Origin(row["sizes"], row["image1_sha256"], row.get("checksums"))
    sparse = frozenset(row["id"] for row in entry["pairs"] if row.get("sparse", entry["sparse"]))
    reads = partial(read_packed_part, name, sparse, frozenset(entry["provides"]))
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
        stills=bool(pairs) and all(pair.is_still for pair in pairs),
        classes=tuple(
            NamedClass(name, (red, green, blue), common)
            for name, (red, green, blue), common in entry.get("classes", ())
        ),
    )


def _origin(origins: dict[str, Origin], pair: Pair) -> Origin:
    return origins[pair.id]


def _read_still(name: str, provides: frozenset[str], pair: Pair, choose: Choose) -> SamplePart:
    frame = PackedFile(pair.files["image1"])
    arrays: dict[str, Any] = {f"{kind}1": array for kind, array in frame.read(choose(frame.frame)).items()}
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
    own = PackedFile(pair.files["flow"])
    window = choose(own.frame)
    arrays = own.read(window)
    for number in ("1", "2"):
        frame = PackedFile(pair.files[f"image{number}"])
        if frame.frame != own.frame:
            raise DamagedFile(
                frame.path, f"has size {frame.frame}, but its pair has size {own.frame}: pack the data again"
            )
        arrays |= {kind + number: array for kind, array in frame.read(window).items()}
    is_sparse = pair.id in sparse
    return FlowSample(id=pair.id, scene=pair.scene, dataset=name, sparse=is_sparse, **arrays), own.frame


def _begin(out: Path, begun: dict[str, Any]) -> None:
    """Create the folder of a new pack, or check that it holds an incomplete pack of the same data."""
    text = json.dumps(begun)
    if (out / MANIFEST).exists():
        raise ValueError(f"{out} is a finished pack and is not overwritten: choose a new folder")
    if (out / UNFINISHED).exists():
        if (out / UNFINISHED).read_text(encoding="utf-8") != text:
            raise ValueError(
                f"{out} is an unfinished pack with different data or options: delete it or use a new folder"
            )
    elif out.exists() and (not out.is_dir() or any(out.iterdir())):
        raise ValueError(f"{out} is not empty and is not overwritten: choose a new folder")
    else:
        out.mkdir(parents=True, exist_ok=True)
        write_text(out / UNFINISHED, text)


def _pack_pair(
    dataset: FlowDataset, root: Path, out: Path, images: Images, damaged: str, number: int
) -> dict[str, Any] | Problem:
    """Write the missing files of a pair. Return its manifest entry, or a `Problem` if it is corrupt."""
    pair = dataset.pairs[number]
    if not pair.files:
        raise ValueError(f"{dataset.name} has no files to pack: its scenes are synthetic")
    roles = ("image1",) if pair.is_still else ROLES
    has_frame_files = _has_frame_files(pair)
    if has_frame_files:
        paths = {role: _place(pair, role, root, dataset.provides) for role in roles}
    else:
        paths = {role: Path("samples", dataset.split, f"{number:07}.{role}.pack") for role in roles}
    copies_files = images == "files" and has_frame_files
    is_packed, is_sparse = all((out / path).exists() for path in paths.values()), dataset.sparse
    try:
        if not is_packed:
            sample = dataset[number]
            is_sparse = sample.sparse
        elif dataset.sparse:  # A sparse dataset may have dense pairs too.
            is_sparse = dataset.read_part(pair, lambda frame: Window(0, 0, 1, 1))[0].sparse
    except DamagedFile as error:
        if damaged == "refuse":
            raise
        return Problem(pair.id, error.path, "damaged", error.reason)
    if not is_packed:
        if pair.is_still and not has_one_frame(sample):
            raise ValueError(
                f"{dataset.name}: {pair.id} is listed as a still image, but it has a second frame or valid "
                "flow: create its Pair with still=False"
            )
        contents: dict[str, dict[str, Stored]] = {role: {} for role in paths}
        class_fields = CLASS_FIELDS.values() if dataset.classes else ()
        for field in ("image1", "image2", "flow", "valid", *OPTIONAL_FIELDS, *class_fields):
            if (array := getattr(sample, field)) is None:
                continue
            is_of_frame = field[:-1] in OF_A_FRAME
            name, role = (field[:-1], f"image{field[-1]}") if is_of_frame else (field, "flow")
            if role not in paths:
                continue
            file = pair.files[field].read_bytes() if name == "image" and copies_files else b""
            # A pack records neither the bits of a 16-bit frame nor whether a photograph was turned.
            is_plain = (
                file and not has_16_bits(file) and grid_of(pair.files[field], file).orientation == UPRIGHT
            )
            contents[role][name] = file if is_plain else array
        height, width = sample.valid.shape
        for role, path in paths.items():
            if not (out / path).exists():
                (out / path).parent.mkdir(parents=True, exist_ok=True)
                write_bytes(out / path, to_bytes((height, width), contents[role]))
    # As in the fingerprint of the original dataset, pixels stand in for a missing file.
    image1 = pair.files["image1"].read_bytes() if "image1" in pair.files else dataset[number].image1.tobytes()
    return {
        "id": pair.id,
        "scene": pair.scene,
        "files": {role: (path.as_posix(), (out / path).stat().st_size) for role, path in paths.items()},
        "sizes": pair.sizes(),
        "image1_sha256": hashlib.sha256(image1).hexdigest(),
        "sparse": is_sparse,
        "checksums": {
            role: file_checksum(path) for role, path in pair.files.items() if role not in FRAME_ROLES
        },
    }


def _has_frame_files(pair: Pair) -> bool:
    """Return whether each frame has a file of its own, by which pairs can share it."""
    frames = {"image1"} if pair.is_still else {"image1", "image2"}
    return len({pair.files[role] for role in frames & pair.files.keys()}) == len(frames)


def _place(pair: Pair, role: str, root: Path, provides: frozenset[str]) -> Path:
    """Return the path of a frame, or of a pair's flow and masks, in the pack, based on its source path."""
    source = pair.files.get(role, pair.files["image1"])  # A pair without flow has this file too.
    relative = Path(relative_path(source, root))
    if ".." in relative.parts or relative.is_absolute():
        raise ValueError(f"{source} lies outside {root}: only files in the dataset's folder can be packed")
    path = Path(*map(portable_name, relative.parts))
    if role == "flow":
        partner = "" if "flow" in pair.files else f"+{portable_name(pair.files['image2'].name)}"
        return Path("pairs", path.with_name(f"{path.name}{partner}.pack"))
    # A frame with labels in one pair and none in another needs two files. "u" marks a placeholder field.
    fields = {f"{kind}{role[-1]}": kind[0] for kind in OF_A_FRAME}
    known = "".join(
        letter if field in pair.files else f"u{letter}"
        for field, letter in fields.items()
        if field in pair.files or field in provides
    )
    return Path("frames", path.with_name(f"{path.name}.{known}.pack"))
