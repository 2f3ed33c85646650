"""Writing the files of one pair into a pack.

A file is named after its source and after a checksum of its arrays. Pairs therefore share a file only if
they have the same content, even if they list one frame with different labels, or one flow with different
masks.
"""

import hashlib
from contextlib import suppress
from pathlib import Path
from typing import Any, Literal, NotRequired, TypedDict

import numpy as np
from isal import isal_zlib

from semraft.data.files.packed_arrays import OF_A_FRAME, Stored, to_bytes
from semraft.data.files.pictures import decode_image, whole
from semraft.data.identity import has_frame_files
from semraft.data.stills import has_one_frame
from semraft.sample import OPTIONAL_FIELDS, DamagedFile, FlowDataset, FlowSample, Pair
from semraft.sample.samples import CLASS_FIELDS
from semraft.storage.atomic import write_bytes
from semraft.storage.checksums import FRAME_ROLES, file_checksum
from semraft.storage.paths import portable_name, relative_path
from semraft.storage.records import Count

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


def pack_pair(dataset: FlowDataset, number: int, root: Path, out: Path, images: Images) -> PackedPair:
    """Write the files of a pair that the pack lacks, and return the pair's entry in the manifest."""
    pair = dataset.pairs[number]
    sample = dataset[number]
    if pair.is_still and not has_one_frame(sample):
        raise ValueError(
            f"{dataset.name}: {pair.id} is listed as a still image, but it has a second frame or valid "
            "flow: create its Pair with still=False"
        )
    sample = sample if dataset.classes else sample.without_class_ids()
    copies_files = images == "files" and has_frame_files(pair) and dataset.origin is None
    height, width = sample.valid.shape
    files: Any = {}
    for role, arrays in arrays_by_role(pair, sample, copies_files).items():
        if has_frame_files(pair):
            name = _source_name(pair, role, root)
        else:
            name = f"samples/{dataset.split}/{number:07}.{role}"
        place = f"{name}.{_checksum(arrays):08x}.pack"
        if not (out / place).exists():
            (out / place).parent.mkdir(parents=True, exist_ok=True)
            write_bytes(out / place, to_bytes((height, width), arrays))
        files[role] = [place, (out / place).stat().st_size]
    # As in the fingerprint of the original dataset, pixels stand in for a missing file.
    image1 = pair.files["image1"].read_bytes() if "image1" in pair.files else sample.image1.tobytes()
    return {
        "id": pair.id,
        "scene": pair.scene,
        "files": files,
        "sizes": pair.sizes(),
        "image1_sha256": hashlib.sha256(image1).hexdigest(),
        "sparse": sample.sparse,
        "checksums": {
            role: file_checksum(path) for role, path in pair.files.items() if role not in FRAME_ROLES
        },
    }


def stored_files(entry: PackedPair) -> dict[str, tuple[str, int]]:
    """Return the path and the size of each file of a packed pair by its role."""
    files = entry["files"]
    return {role: (files[role][0], files[role][1]) for role in ROLES if role in files}


def arrays_by_role(pair: Pair, sample: FlowSample, copies_files: bool) -> dict[str, dict[str, Stored]]:
    """Divide the fields of a sample among the files of its pair."""
    contents: dict[str, dict[str, Stored]] = {role: {} for role in (("image1",) if pair.is_still else ROLES)}
    for field in ("image1", "image2", "flow", "valid", *OPTIONAL_FIELDS, *CLASS_FIELDS.values()):
        is_of_frame = field[:-1] in OF_A_FRAME
        name, role = (field[:-1], f"image{field[-1]}") if is_of_frame else (field, "flow")
        if (array := getattr(sample, field)) is None or role not in contents:
            continue
        is_copied = name == "image" and copies_files
        contents[role][name] = _file_or_pixels(pair.files[field], array) if is_copied else array
    return contents


def _file_or_pixels(path: Path, image: np.ndarray) -> Stored:
    """Return the bytes of a frame's file, unless the reader has turned, scaled or converted its pixels."""
    content = path.read_bytes()
    with suppress(DamagedFile):
        if np.array_equal(decode_image(path, content, whole), image):
            return content
    return image


def _source_name(pair: Pair, role: str, root: Path) -> str:
    """Name a frame, or a pair's flow and masks, after its source. That file may lie outside `root`."""
    source = pair.files.get(role, pair.files["image1"])  # A pair without flow has this file too.
    parts = map(portable_name, Path(relative_path(source, root)).parts)
    return "/".join(["pairs" if role == "flow" else "frames", *parts])


def _checksum(arrays: dict[str, Stored]) -> int:
    checksum = 0
    for name, array in arrays.items():
        shape, content = ((), array) if isinstance(array, bytes) else (array.shape, array.tobytes())
        checksum = isal_zlib.crc32(content, isal_zlib.crc32(f"{name}{shape}".encode(), checksum))
    return checksum
