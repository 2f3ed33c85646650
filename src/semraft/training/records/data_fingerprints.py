"""The record of the files that a run reads of a dataset."""

import ast
import hashlib
import os
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Literal, NamedTuple

from semraft.config import RunConfig
from semraft.data import MADE, is_built_in, kind_of
from semraft.data.files.channels import CHANNELS
from semraft.runs.data_records import FLOW_ROLES, SHA256
from semraft.runs.schema import ReadFiles, TruthChecksums
from semraft.sample import OPTIONAL_FIELDS, DamagedFile, FlowDataset, FlowSample, Pair, spread
from semraft.storage.checksums import FRAME_ROLES, file_checksum
from semraft.system.notices import warn
from semraft.training.read_fields import LABELS, deciding_fields, scored_fields, source_roles, trained_fields
from semraft.training.records.refused_files import RefusedFile

MAX_SAMPLED_PAIRS = 256
MAX_SAMPLED_BYTES = 500_000_000
"""The limits of the training ground truth that is read per dataset."""
MAX_SAMPLED_FRAMES = 64
"""The number of pairs per dataset whose frames get checksums."""
MAX_DECODED_PAIRS = 32
"""The number of pairs that are decoded if a plugin's dataset does not list the files of its ground truth."""
READING_THREADS = 4
"""Several threads hide the latency of a network file system."""


class Use(NamedTuple):
    """How a run uses the optional roles of a dataset. By default, it depends on all of them."""

    needed: frozenset[str] = frozenset(OPTIONAL_FIELDS)
    """The roles whose files may neither change, appear nor disappear."""
    unread: frozenset[str] = frozenset()
    """The roles that do not count. The files of all remaining roles are compared where they exist."""


def use_of(config: RunConfig | None, dataset: FlowDataset, part: Literal["train", "validation"]) -> Use:
    """Return how a run uses one of its training or validation sets."""
    if config is None:
        return Use()
    if part == "validation":
        needed, read = deciding_fields(config), scored_fields(config)
    else:
        needed = read = frozenset() if dataset.name in config.data.pictures_only else trained_fields(config)
    present = set().union(*map(dataset.roles_of, dataset.pairs))
    read |= source_roles(read & present, dataset.name)
    # A plugin's reader may compute any field from any of its files.
    optional = frozenset(OPTIONAL_FIELDS if is_built_in(dataset.name) else ())
    return Use(source_roles(needed, dataset.name), optional - read)


def read_files(
    dataset: FlowDataset, indices: Sequence[int], use: Use, refused: Mapping[str, RefusedFile]
) -> ReadFiles | None:
    """Describe the files of some pairs, with the `refused` files as they were. A pack has its source's."""
    pairs = [dataset.pairs[index] for index in indices]
    sizes = [_sizes(dataset, pair, refused) for pair in pairs]
    present = {role for of_pair in sizes for role in of_pair}
    if not present:
        return None
    needed = {*FRAME_ROLES, *FLOW_ROLES, *use.needed, *present.difference(OPTIONAL_FIELDS)}
    sampled = [] if dataset.origin else spread(pairs, MAX_SAMPLED_FRAMES)
    frames = _checksums(sampled, present.difference(FRAME_ROLES), refused)
    with suppress(OSError, DamagedFile):  # The loader reports or skips it.
        frames.setdefault(pairs[0].id, {})[f"image1{SHA256}"] = _frame_sha256(dataset, indices[0], refused)
    files = ReadFiles(
        ids=_digest([pair.id for pair in pairs]),
        sizes={role: _digest([of_pair.get(role) for of_pair in sizes]) for role in sorted(needed)},
        frames=frames,
        encodings=_digest(_encodings(dataset, pairs, of_instances=False)),
        roles={role: all(role in of_pair for of_pair in sizes) for role in sorted(present)},
    )
    for role in needed & {"instances1", "instances2"}:
        files["sizes"][role] = _digest((files["sizes"][role], _encodings(dataset, pairs, of_instances=True)))
    if present & LABELS - use.unread:
        files["classes"] = classes_digest(dataset.reading)
    return files


def split_reading(reading: str) -> tuple[str, str]:
    """Split the `reading` of a user's tables into the classes and the encodings."""
    classes, _, encodings = reading.partition(", {")
    return classes.removeprefix("("), "{" + encodings.removesuffix(")")


def classes_digest(reading: str) -> str:
    """Compute the digest of the classes in a dataset's `reading`."""
    return _digest(split_reading(reading)[0])


def _encodings(dataset: FlowDataset, pairs: Sequence[Pair], of_instances: bool) -> object:
    """Return what a user's table states about the instance maps of some pairs, or about their other files."""
    with suppress(SyntaxError, ValueError, AttributeError):  # A plugin's dataset may have any text.
        stated = ast.literal_eval(split_reading(dataset.reading)[1])
        settings = [stated.get(pair.id, []) for pair in pairs]
        return [
            [text for text in pair_settings if (text.split()[0] in CHANNELS) == of_instances]
            for pair_settings in settings
        ]
    return dataset.reading


def _digest(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:16]


def fingerprint(dataset: FlowDataset) -> str:
    """Compute a digest of a dataset from the ids and file sizes of all pairs, and the first frame's file.

    A packed dataset has the digest of its original files. A dataset without files contributes the pixels of
    its first frame. No file is decoded, so a corrupt file cannot raise an error here.
    """
    return next(fingerprints_with(dataset, [dataset.reading], {}))


def fingerprints_with(
    dataset: FlowDataset,
    readings: Iterable[str],
    refused: Mapping[str, RefusedFile],
    added: Collection[str] = (),
) -> Iterator[str]:
    """Yield the fingerprint for each reading, with the earlier `refused` files and no `added` role."""
    digest = hashlib.sha256()
    for pair in dataset.pairs:
        sizes = [(role, size) for role, size in _sizes(dataset, pair, refused).items() if role not in added]
        digest.update(repr((pair.id, sorted(sizes))).encode())
    image1_sha256 = _frame_sha256(dataset, 0, refused)
    for reading in readings:
        whole = digest.copy()
        whole.update(f"{reading}{image1_sha256}".encode())
        yield whole.hexdigest()[:16]


def _sizes(dataset: FlowDataset, pair: Pair, refused: Mapping[str, RefusedFile]) -> dict[str, int]:
    if dataset.origin:
        return dataset.origin(pair).sizes
    paths = {role: os.path.abspath(path) for role, path in pair.files.items()} if refused else {}
    return pair.sizes() | {role: refused[path]["size"] for role, path in paths.items() if path in refused}


def _frame_sha256(dataset: FlowDataset, index: int, refused: Mapping[str, RefusedFile]) -> str:
    pair = dataset.pairs[index]
    if dataset.origin:
        return dataset.origin(pair).image1_sha256
    if "image1" not in pair.files:
        return hashlib.sha256(dataset[index].image1.tobytes()).hexdigest()
    before = refused.get(os.path.abspath(pair.files["image1"]))
    return before["sha256"] if before else hashlib.sha256(pair.files["image1"].read_bytes()).hexdigest()


def sampled_pairs(dataset: FlowDataset) -> list[int]:
    """Select the evenly spaced training pairs whose ground truth gets checksums."""
    indices = spread(range(len(dataset)), MAX_SAMPLED_PAIRS)
    total_bytes = 0
    for index in indices:
        sizes = _sizes(dataset, dataset.pairs[index], {})
        total_bytes += sum(size for role, size in sizes.items() if role not in FRAME_ROLES)
    return spread(indices, max(1, len(indices) * MAX_SAMPLED_BYTES // max(1, total_bytes)))


def truth_checksums(
    dataset: FlowDataset, indices: Sequence[int], unread: Collection[str] = (), refused: Collection[str] = ()
) -> TruthChecksums:
    """Compute the checksums of the flow, labels and masks of some pairs. Unreadable files have none.

    A pack has the checksums of its original files. Synthetic scenes follow from the configuration.
    """
    pairs = [dataset.pairs[index] for index in indices]
    if dataset.name in MADE:
        return {}
    if dataset.origin:
        stored = {pair.id: dataset.origin(pair).checksums or {} for pair in pairs}
        return {
            name: {role: by_role[role] for role in by_role if role not in unread}
            for name, by_role in stored.items()
        }
    checksums = _checksums(pairs, {*FRAME_ROLES, *unread}, refused)
    if kind_of(dataset.name) != "files" and all(set(pair.files) <= set(FRAME_ROLES) for pair in pairs):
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


def _checksums(pairs: Sequence[Pair], skipped: Collection[str], refused: Collection[str]) -> TruthChecksums:
    """Compute the checksums of all files except those of the `skipped` roles and the `refused` paths."""
    files = {pair.id: [item for item in pair.files.items() if item[0] not in skipped] for pair in pairs}
    paths = list(
        {path for roles in files.values() for _, path in roles if os.path.abspath(path) not in refused}
    )
    with ThreadPoolExecutor(READING_THREADS) as threads:
        by_path = dict(zip(paths, threads.map(_checksum_if_readable, paths), strict=True))
    return {
        name: {role: by_path[path] for role, path in roles if by_path.get(path)}
        for name, roles in files.items()
    }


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
