"""The fingerprints of a run's datasets, and the check that the datasets still have them."""

import hashlib
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Literal

from semraft.data import MADE, kind_of
from semraft.evaluation.validate import Validation
from semraft.notices import warn
from semraft.runs.schema import RunData, TruthChecksums, changed_truth
from semraft.sample import DamagedFile, FlowDataset, FlowSample, OwnTable, Pair, spread
from semraft.storage.checksums import FRAME_ROLES, file_checksum
from semraft.training.refused_files import RefusedFile

MAX_SAMPLED_PAIRS = 256
MAX_SAMPLED_BYTES = 500_000_000
"""The limits of the training ground truth that is read per dataset."""
MAX_DECODED_PAIRS = 32
"""The number of pairs that are decoded if a plugin's dataset does not list the files of its ground truth."""
READING_THREADS = 4
"""Several threads hide the latency of a network file system."""


def fingerprint(dataset: FlowDataset) -> str:
    """Compute a digest of a dataset from the ids and file sizes of all pairs, and the first frame's file.

    A packed dataset has the digest of its original files. A dataset without files contributes the pixels of
    its first frame. No file is decoded, so a corrupt file cannot raise an error here.
    """
    return next(_fingerprints(dataset, [dataset.reading], {}))


def _fingerprints(
    dataset: FlowDataset, readings: Iterable[str], refused: Mapping[str, RefusedFile]
) -> Iterator[str]:
    """Yield the fingerprint for each of the `readings`, with the `refused` files as they were."""
    digest = hashlib.sha256()
    for pair in dataset.pairs:
        sizes = dataset.origin(pair).sizes if dataset.origin else pair.sizes()
        if refused and not dataset.origin:
            paths = {role: os.path.abspath(path) for role, path in pair.files.items()}
            sizes |= {role: refused[path]["size"] for role, path in paths.items() if path in refused}
        digest.update(repr((pair.id, sorted(sizes.items()))).encode())
    first = dataset.pairs[0]
    if dataset.origin:
        image1_sha256 = dataset.origin(first).image1_sha256
    elif "image1" in first.files and (before := refused.get(os.path.abspath(first.files["image1"]))):
        image1_sha256 = before["sha256"]
    else:
        image1 = (
            first.files["image1"].read_bytes() if "image1" in first.files else dataset[0].image1.tobytes()
        )
        image1_sha256 = hashlib.sha256(image1).hexdigest()
    for reading in readings:
        whole = digest.copy()
        whole.update(f"{reading}{image1_sha256}".encode())
        yield whole.hexdigest()[:16]


def sampled_pairs(dataset: FlowDataset) -> list[int]:
    """Select the evenly spaced training pairs whose ground truth gets checksums."""
    indices = spread(range(len(dataset)), MAX_SAMPLED_PAIRS)
    total_bytes = 0
    for index in indices:
        pair = dataset.pairs[index]
        sizes = dataset.origin(pair).sizes if dataset.origin else pair.sizes()
        total_bytes += sum(size for role, size in sizes.items() if role not in FRAME_ROLES)
    return spread(indices, max(1, len(indices) * MAX_SAMPLED_BYTES // max(1, total_bytes)))


def truth_checksums(dataset: FlowDataset, indices: Sequence[int]) -> TruthChecksums:
    """Compute the checksums of the flow, labels and masks of some pairs. Unreadable files have none.

    A pack has the checksums of its original files. Synthetic scenes follow from the configuration.
    """
    pairs = [dataset.pairs[index] for index in indices]
    if dataset.name in MADE:
        return {}
    if dataset.origin:
        return {pair.id: dataset.origin(pair).checksums or {} for pair in pairs}
    paths = list({path for pair in pairs for path in _truth_files(pair).values()})
    with ThreadPoolExecutor(READING_THREADS) as threads:
        by_path = dict(zip(paths, threads.map(_checksum_if_readable, paths), strict=True))
    checksums = {
        pair.id: {role: by_path[path] for role, path in _truth_files(pair).items() if by_path[path]}
        for pair in pairs
    }
    if not paths and kind_of(dataset.name) != "files":
        checksums |= _decoded_checksums(dataset, spread(indices, MAX_DECODED_PAIRS))
    return checksums


def _decoded_checksums(dataset: FlowDataset, indices: Sequence[int]) -> TruthChecksums:
    """Compute the checksums of decoded ground truth. A dataset that draws it at random has none."""
    checksums = {}
    for index in indices:
        with suppress(DamagedFile):  # The loader reports or skips it.
            digest = _digest_truth(dataset[index])
            if digest != _digest_truth(dataset[index]):
                warn(
                    f"the ground truth of {dataset.name} differs between two reads of one pair, so its "
                    "changes go unnoticed and a run is not repeatable: seed its random numbers by the pair"
                )
                return {}
            checksums[dataset.pairs[index].id] = {"decoded": digest}
    return checksums


def _truth_files(pair: Pair) -> dict[str, Path]:
    return {role: path for role, path in pair.files.items() if role not in FRAME_ROLES}


def _checksum_if_readable(path: Path) -> str:
    try:
        return file_checksum(path)
    except OSError:  # The loader reports or skips it.
        return ""


def _digest_truth(sample: FlowSample) -> str:
    digest = hashlib.sha256()
    for array in (sample.flow, sample.valid, sample.labels1, sample.labels2):
        if array is not None:
            digest.update(array.tobytes())
    return digest.hexdigest()[:8]


def find_changes(
    recorded: RunData,
    training: list[FlowDataset],
    validation: Validation,
    refused: Mapping[str, RefusedFile],
    allows_corrupt: bool = False,
) -> Iterator[str]:
    """Describe each dataset that differs from a run's record. Earlier releases recorded less.

    A class table may gain rows, and the `refused` files may change, because the run's own errors ask for
    that. Synthetic datasets have no files and are not checked. With `allows_corrupt`, only a change of ground
    truth that can still be read counts.
    """

    def describe(
        dataset: FlowDataset, digest: str | None, truth: TruthChecksums, pairs: int, were: int
    ) -> str:
        if not allows_corrupt and not _has_fingerprint(dataset, digest, refused):
            return _describe_files(dataset, pairs, were)
        for index, path in _find_edited_truth(dataset, truth):
            if os.path.abspath(path) not in refused and (not allows_corrupt or _is_readable(dataset, index)):
                return f"changed ground truth, such as {path}"
        return ""

    trained = {entry.get("name"): entry for entry in recorded.get("train", ())}
    for dataset in training:
        entry = trained.get(dataset.name, {})
        truth = recorded.get("training_truth", {}).get(dataset.name, {})
        if change := describe(dataset, entry.get("fingerprint"), truth, len(dataset), entry.get("pairs", 0)):
            yield f"training set {dataset.name} has {change}"
    for split, (dataset, indices) in validation.items():
        draw = recorded.get("validation", {}).get(split, {})
        truth = recorded.get("validation_truth", {}).get(split, {})
        if change := describe(
            dataset, draw.get("fingerprint"), truth, len(indices), len(draw.get("ids", ()))
        ):
            yield f"validation set {split} has {change}"


def _has_fingerprint(dataset: FlowDataset, digest: str | None, refused: Mapping[str, RefusedFile]) -> bool:
    if dataset.name in MADE or digest in (None, fingerprint(dataset)):
        return True
    return digest in _fingerprints(dataset, chain([dataset.reading], dataset.earlier_readings()), refused)


def _describe_files(dataset: FlowDataset, pairs: int, recorded_pairs: int) -> str:
    if pairs != recorded_pairs:
        return f"{pairs} pairs, but had {recorded_pairs} when the run began"
    if isinstance(dataset.label_table, OwnTable):
        return "changed files or classes (a class table may only gain rows at its end)"
    return "changed files"


def _find_edited_truth(dataset: FlowDataset, recorded: TruthChecksums) -> Iterator[tuple[int, Path | str]]:
    """Yield the index and the file of each pair whose checksum has changed, or its id if it has no file."""
    indices = {pair.id: index for index, pair in enumerate(dataset.pairs) if pair.id in recorded}
    for pair_id, role in changed_truth(recorded, truth_checksums(dataset, list(indices.values()))):
        yield indices[pair_id], dataset.pairs[indices[pair_id]].files.get(role, pair_id)


def _is_readable(dataset: FlowDataset, index: int) -> bool:
    try:
        dataset[index]
    except DamagedFile:
        return False
    return True


def require_same_data(
    recorded: RunData,
    training: list[FlowDataset],
    validation: Validation,
    damaged: Literal["refuse", "skip"],
    refused: Mapping[str, RefusedFile] | None = None,
) -> None:
    """Check that a resumed run has the same data as when it started.

    A single missing pair changes the sample order and the validation mean. If corrupt pairs may be skipped, a
    change only prints a warning.

    Raises:
        ValueError: A dataset has changed.
    """
    for change in find_changes(recorded, training, validation, refused or {}):
        if damaged == "refuse":
            raise ValueError(f"{change}: restore its files, or start a new run from the last weights")
        warn(change)
