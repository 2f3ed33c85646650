"""Detection of images that are in several splits, as the same file or as a copy."""

import os
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from semraft.data.checks.overlap import appearance, middle_block
from semraft.data.identity import Identities
from semraft.sample import Pair
from semraft.sample.datasets import frame_files
from semraft.storage.hashes import file_sha256

type Use = tuple[Path, str]
"""An image file, and a split that has it."""


def find_leaks(uses: Iterable[Use]) -> list[list[Use]]:
    """Return the uses of each image that is in more than one split. Files with equal bytes are one image."""
    groups = [list(dict.fromkeys(uses))]
    # Each key costs more than the one before it, and is computed only for the files that remain.
    keys: list[Callable[[Path], Hashable]] = [os.path.getsize, middle_block, file_sha256]
    for key in keys:
        groups = [part for group in groups for part in _divide(group, key)]
    identities = Identities()
    # Two cameras can record the same blank frame.
    return [
        part
        for group in groups
        for part in ([group] if appearance(group[0][0]).any() else _divide(group, identities.of_frame))
    ]


def describe_leaks(splits: Mapping[str, Sequence[Pair]], scores_test: bool = False) -> str:
    """Count the images that are in several of these splits and name one, or return an empty string."""
    frames = {split: [frame_files(pair) for pair in pairs] for split, pairs in splits.items()}
    if "test" in frames and not scores_test:
        frames["test"] = _without_separators(frames)
    leaks = find_leaks((file, split) for split, pairs in frames.items() for files in pairs for file in files)
    if not leaks:
        return ""
    (image, split), *others = leaks[0]
    copy, other_split = next(use for use in others if use[1] != split)
    second = "" if copy == image else f", as {copy},"
    count = f"{len(leaks)} images are" if len(leaks) > 1 else "1 image is"
    return (
        f"{count} in two splits, such as {image} in {split} and{second} in {other_split}: "
        "delete their rows from one split, or describe the folder again"
    )


def _without_separators(frames: Mapping[str, list[list[Path]]]) -> list[list[Path]]:
    """Return the test pairs, except those from a training frame to a validation frame.

    Such a row only keeps the two parts of a video apart, and does no harm unless the test split is scored.
    """
    last_trained = {files[-1] for files in frames.get("train", ()) if files}
    first_validated = {files[0] for files in frames.get("val", ()) if files}
    return [
        files for files in frames["test"] if files[0] not in last_trained or files[-1] not in first_validated
    ]


def _divide(uses: list[Use], key: Callable[[Path], Hashable]) -> list[list[Use]]:
    """Group uses by a key of their files, and return the groups that have several splits."""
    groups = defaultdict(list)
    for use in uses:
        with suppress(OSError):  # Reading the pair reports it.
            groups[key(use[0])].append(use)
    return [group for group in groups.values() if len({split for _, split in group}) > 1]
