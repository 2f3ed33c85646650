"""Detection of validation pairs that overlap with the training data."""

import functools
import hashlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import cv2
import numpy as np
from jaxtyping import Bool, Float32

from semraft.data import kind_of
from semraft.data.files.locate import fold_name
from semraft.data.files.pictures import read_full_depth
from semraft.data.identity import Identities
from semraft.sample import DamagedFile, FlowDataset, Pair, spread
from semraft.storage.hashes import file_sha256
from semraft.system.notices import join_some

THUMBNAIL_SIZE = (64, 48)
"""Width and height at which frames are compared."""
MIN_CORRELATION = 0.7
"""Two frames show the same view if the details of their thumbnails correlate at least this much."""
MAX_COMPARED = 200
"""Maximum number of training frames that are compared with a validation frame."""
_BLOCK_BYTES = 4096


def split_overlaps(
    training: Sequence[FlowDataset], validation: FlowDataset, indices: Sequence[int]
) -> list[str]:
    """Return a warning for scenes, and one for ground truth, that occur in both training and validation.

    Pairs that are training pairs themselves are not counted. Ground truth is compared only for the `files`
    dataset, because the splits of public datasets are known to be disjoint.

    Args:
        indices: The validation pairs that are used.
    """
    training = [dataset for dataset in training if dataset.pairs and dataset.pairs[0].files]
    identities = Identities()
    trained = identities.of_datasets(training)
    pairs = validation.pairs
    indices = [k for k in indices if identities.of_pair(validation, pairs[k]) not in trained]
    warnings = []
    use = "test" if validation.split == "test" else "validation"
    if shared := list(_shared_scenes(training, validation, indices)):
        scenes = list(dict.fromkeys(shared))
        warnings.append(
            f"{len(shared)} of {len(indices)} {use} pairs belong to a scene that is in both splits "
            f"({join_some(scenes, 3)}), so the {use} error is optimistic: hold out whole scenes"
        )
    custom_pairs = [
        pair
        for dataset in training
        if kind_of(dataset.name) == "files" and not dataset.origin
        for pair in dataset.pairs
    ]
    if custom_pairs and not validation.origin and (twins := list(_twins(custom_pairs, validation, indices))):
        pair, twin = twins[0]
        warnings.append(
            f"{len(twins)} of {len(indices)} {use} pairs have ground truth identical to a training "
            f"pair's, such as {pair.id} and {twin.id}: give all variants of a drive one scene and one split"
        )
    return warnings


def _shared_scenes(
    training: Sequence[FlowDataset], validation: FlowDataset, indices: Sequence[int]
) -> Iterator[str]:
    """Yield the scene of each validation pair whose scene also has training pairs.

    A default scene is only a relative path, such as `frames`. Two datasets share it if it is one folder.
    """
    resolve = functools.cache(Path.resolve)

    def folder_of(pair: Pair) -> Path | None:
        return resolve(pair.files["image1"].parent) if _has_default_scene(pair) else None

    folders: dict[str, set[Path | None]] = defaultdict(set)  # With None, the scene's name suffices.
    for dataset in training:
        for pair in dataset.pairs:
            folders[fold_name(pair.scene)].add(None if dataset.name == validation.name else folder_of(pair))
    for index in indices:
        pair = validation.pairs[index]
        if trained := folders.get(fold_name(pair.scene)):
            folder = folder_of(pair)
            if folder is None or trained & {None, folder}:
                yield pair.scene


def _has_default_scene(pair: Pair) -> bool:
    """Return whether a pair of `files` has the scene that follows from the path in its id."""
    if not pair.scene.startswith("files/") or "image1" not in pair.files:
        return False
    scene = pair.scene.removeprefix("files/")
    first_frames = pair.id, pair.id.partition("+")[0]  # An id may join the paths of both frames.
    return scene == pair.id or any(Path(frame).parent.as_posix() == scene for frame in first_frames)


def appearance(path: Path) -> Float32[np.ndarray, " N"]:
    """Return a unit vector that describes a frame regardless of its brightness and contrast.

    The dot product of two vectors is the correlation of the frames' details. A frame that is blank or cannot
    be read gives the zero vector.
    """
    try:
        gray = cv2.cvtColor(read_full_depth(path), cv2.COLOR_RGB2GRAY).astype(np.float32)
    except DamagedFile, OSError:
        return np.zeros(np.prod(THUMBNAIL_SIZE), np.float32)
    thumbnail = cv2.resize(gray, THUMBNAIL_SIZE, interpolation=cv2.INTER_AREA)
    # All streets have a bright sky above a dark road, so only the details distinguish them.
    details = (thumbnail - cv2.blur(thumbnail, (5, 5))).ravel()
    unit: Float32[np.ndarray, " N"] = details / np.float32(max(1.0, float(np.linalg.norm(details))))
    return unit


def flow_varies(flow: Float32[np.ndarray, "H W 2"], valid: Bool[np.ndarray, "H W"]) -> bool:
    """Return whether the valid flow is not uniform. Unrelated pairs may share a uniform flow by chance."""
    return bool(valid.any() and np.ptp(flow[valid], axis=0).any())


def _twins(
    training: Sequence[Pair], validation: FlowDataset, indices: Sequence[int]
) -> Iterator[tuple[Pair, Pair]]:
    """Yield each validation pair whose ground truth equals that of a training pair, with that pair."""
    by_block: dict[tuple[int, bytes], list[tuple[Pair, Path]]] = defaultdict(list)
    for pair in training:
        with suppress(OSError):
            if path := _ground_truth(pair):
                by_block[middle_block(path)].append((pair, path))

    @functools.cache
    def by_digest(block: tuple[int, bytes]) -> dict[str, list[Pair]]:
        pairs_by_digest = defaultdict(list)
        for pair, path in by_block.get(block, ()):
            pairs_by_digest[file_sha256(path)].append(pair)
        return pairs_by_digest

    appearance_of = functools.lru_cache(2 * MAX_COMPARED)(appearance)
    for index in indices:
        pair = validation.pairs[index]
        with suppress(DamagedFile, OSError):
            path = _ground_truth(pair)
            if path is None or not (similar := by_digest(middle_block(path))):
                continue
            if not (twins := similar.get(file_sha256(path))):
                continue
            sample = validation[index]
            if not flow_varies(sample.flow, sample.valid):
                pair_appearance = appearance_of(pair.files["image1"])
                twins = [
                    twin
                    for twin in spread(twins, MAX_COMPARED)
                    if pair_appearance @ appearance_of(twin.files["image1"]) >= MIN_CORRELATION
                ]
            if twins:
                yield pair, twins[0]


def _ground_truth(pair: Pair) -> Path | None:
    return pair.files.get("flow") or pair.files.get("labels1")


def middle_block(path: Path) -> tuple[int, bytes]:
    """Return the size of a file and a hash of a block in its middle, which rule out most files cheaply."""
    with path.open("rb", buffering=0) as file:
        size = file.seek(0, 2)
        file.seek(size // 2)
        return size, hashlib.sha256(file.read(_BLOCK_BYTES)).digest()
