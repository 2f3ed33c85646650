"""The split of each row of a table. No image is in two splits."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from semraft.data.checks.leaks import find_leaks
from semraft.data.describe.pairing import Candidate

HELD_OUT_FRAC = 0.2
"""Fraction of the pairs that are used for validation if no folder is named after a split."""
LEFT_OUT = ""
"""The split of a pair that is not listed, because one of its images belongs to another split."""


def assign_splits(
    folder: Path, pairs: Sequence[Candidate], scene_of: dict[str, str], stated: Mapping[Path, str]
) -> list[str]:
    """Return the split of each pair, which may be `LEFT_OUT`.

    The frames' `stated` splits decide. Otherwise whole scenes with about a fifth of the pairs are held out.
    If there is only one scene, the end of each of its sequences is held out.
    """
    splits = _follow_stated(pairs, stated) or _hold_out(pairs, scene_of)
    uses = (
        (folder / image, split)
        for pair, split in zip(pairs, splits, strict=True)
        for image in (pair.image1, pair.image2)
        if split != LEFT_OUT
    )
    leaks = find_leaks(uses)
    # A shared image stays held out, unless nothing would be left to train on.
    for ranking in (["val", "test", "train"], ["train", "val", "test"]):
        owners = {
            file: min((split for _, split in leak), key=ranking.index) for leak in leaks for file, _ in leak
        }
        kept = [
            split if all(owners.get(folder / image, split) == split for image in pair[:2]) else LEFT_OUT
            for pair, split in zip(pairs, splits, strict=True)
        ]
        if "train" in kept:
            break
    return kept


def joins_splits(pair: Candidate, stated: Mapping[Path, str]) -> bool:
    """Return whether the frames of a pair have different stated splits. The default is `train`."""
    return (stated[pair.image1] or "train") != (stated[pair.image2] or "train")


def _follow_stated(pairs: Sequence[Candidate], stated: Mapping[Path, str]) -> list[str]:
    """Return the stated split of each pair's first frame, or nothing if these give no validation split."""
    named = [stated[pair.image1] for pair in pairs]
    if "val" not in named and not ("test" in named and "train" in named):
        return []
    has_val = "val" in named
    splits = []
    for pair, name in zip(pairs, named, strict=True):
        if name in ("", "train"):
            splits.append(LEFT_OUT if joins_splits(pair, stated) else "train")
        else:
            splits.append(name if has_val else "val")
    return splits


def _hold_out(pairs: Sequence[Candidate], scene_of: dict[str, str]) -> list[str]:
    sizes = Counter(scene_of[pair.scene] for pair in pairs)
    if len(sizes) == 1:
        sequences = defaultdict(list)
        for pair in pairs:
            sequences["" if pair.is_still else pair.scene].append(pair)
        split_of = {pair: split for some in sequences.values() for pair, split in _split_by_time(some)}
        return [split_of[pair] for pair in pairs]
    wanted = max(1, round(HELD_OUT_FRAC * len(pairs)))
    are_photographs = 2 * sum(pair.is_still for pair in pairs) > len(pairs)
    held_out = _spread_scenes(sizes, wanted) if are_photographs else _last_scenes(sizes, wanted)
    held_out = held_out or {min(reversed(sizes), key=sizes.__getitem__)}
    return ["val" if scene_of[pair.scene] in held_out else "train" for pair in pairs]


def _last_scenes(sizes: Counter[str], wanted: int) -> set[str]:
    """Choose scenes with about `wanted` pairs, starting from the last."""
    chosen = set()
    missing = wanted
    for scene, size in reversed(sizes.items()):
        if size < 2 * missing:  # A larger scene would lead further away from the wanted fraction.
            chosen.add(scene)
            missing -= size
    return chosen


def _spread_scenes(sizes: Counter[str], wanted: int) -> set[str]:
    """Choose scenes with about `wanted` images evenly, because photographs are often sorted by class."""
    chosen = set()
    total = sizes.total()
    seen = held_out = 0
    for scene, size in sizes.items():
        seen += size
        if held_out + size / 2 <= wanted * seen / total:
            chosen.add(scene)
            held_out += size
    return chosen


def _split_by_time(pairs: Sequence[Candidate]) -> Iterator[tuple[Candidate, str]]:
    """Hold out the end of a sequence, and leave out the pair that shares a frame with both parts."""
    first = max(1, len(pairs) - max(1, round(HELD_OUT_FRAC * len(pairs))))
    shares_frame = first < len(pairs) and pairs[first - 1].image2 == pairs[first].image1
    if shares_frame and first == 1:  # Three frames cannot be divided into two pairs.
        first = len(pairs)
        shares_frame = False
    for number, pair in enumerate(pairs):
        yield pair, "train" if number < first - shares_frame else LEFT_OUT if number < first else "val"
