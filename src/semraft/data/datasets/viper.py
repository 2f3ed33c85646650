"""VIPER: rendered driving, riding and walking at 1920x1080, with labels and instances for both frames.

The flow files define the pairs. The usual download has flow for every tenth frame, and the full download for
every frame. The second frame of a pair is always the next frame. VIPER has no backward flow and no occlusion
masks.
"""

import re
from dataclasses import replace
from functools import partial
from pathlib import Path

from semraft.data.datasets import pairs
from semraft.data.labels.taxonomy import viper_instances
from semraft.notices import join_some, warn
from semraft.sample import FlowDataset, LabelTable, Pair, Problem
from semraft.storage.paths import absolute_path

WITHOUT_SECOND_FRAME = {
    *("train/006_00950", "train/008_01320", "train/014_02520", "train/026_00850"),
    *("train/029_01620", "train/043_00370", "train/058_01970", "train/062_02080"),
}
"""Flow files whose second frame is absent from the official archives, apart from the ends of sequences."""
ARCHIVE_SEQUENCES = {"train": "00-77", "val": "00-47"}
"""The range of sequences in the archive names of each split."""


def index(root: Path, split: str, label_table: LabelTable = "viper-ids") -> FlowDataset:
    """VIPER: driving rendered by a video game, with labels and instances for both frames.

    Pair ids have the form `train/001_00010`, because sequence numbers repeat between the splits. Images may
    be JPEG or PNG. Labels and instance maps are required for both frames as soon as one pair has both. If
    only the labels of the first frames are unpacked, samples have no `labels2`, and a warning names the other
    archive. Sequences that have images and no flow get such a warning too, and their pairs are `problems`.

    Args:
        root: The folder that holds train/ and val/, or the folder of the split.
        label_table: The table of the ids in the `cls` folder.

    Raises:
        ValueError: If there is no flow folder, or `root` is the folder of another split.
    """
    folder = pairs.find_folder("viper", root / split / "flow", root / "flow").parent
    if folder == root:
        _check_split_folder(root, split)
    listing, candidates = pairs.new_listing(), []
    frames = [
        (flows, frame)
        for flows in pairs.subfolders(folder / "flow", r"\d{3}")
        for frame in sorted(pairs.frame_numbers(listing, flows, rf"{flows.name}_(\d{{5}})\.npz"))
    ]

    def exists(kind: str, flows: Path, frame: int) -> bool:
        names = listing(folder / kind / flows.name)
        return any(f"{flows.name}_{frame:05d}.{suffix}" in names for suffix in ("png", "jpg"))

    def has_both_frames(kind: str) -> bool:
        return any(exists(kind, flows, frame) and exists(kind, flows, frame + 1) for flows, frame in frames)

    optional: dict[str, tuple[str, int]] = {}  # The folder of each field, and the offset of its frame.
    for role, kind in (("labels", "cls"), ("instances", "inst")):
        if has_both_frames(kind):
            optional |= {f"{role}1": (kind, 0), f"{role}2": (kind, 1)}
    for kind in ("img", "cls"):
        if frames and (folder / kind).is_dir() and not has_both_frames(kind):
            has_first = 2 * sum(exists(kind, flows, frame) for flows, frame in frames) > len(frames)
            if kind == "cls" and has_first:
                optional["labels1"] = (kind, 0)
            warn(_describe_missing_archive(folder / kind, split, has_first))
    last_frames = dict(frames)
    for flows, frame in frames:
        sequence, images = flows.name, folder / "img" / flows.name
        stems = [f"{sequence}_{frame + offset:05d}" for offset in (0, 1)]
        name = f"{split}/{stems[0]}"
        may_lack_partner = frame == last_frames[flows] or name in WITHOUT_SECOND_FRAME
        if may_lack_partner and not any(exists(kind, flows, frame + 1) for kind in ("img", "cls", "inst")):
            continue  # An intact download has these flow files without a second frame.
        files = {"flow": flows / f"{stems[0]}.npz"}
        for offset, stem in enumerate(stems):
            suffix = "png" if f"{stem}.png" in listing(images) else "jpg"
            files[f"image{offset + 1}"] = images / f"{stem}.{suffix}"
            for role, (kind, its_offset) in optional.items():
                if its_offset == offset:
                    files[role] = folder / kind / sequence / f"{stem}.png"
        candidates.append(Pair(id=name, scene=f"viper/{split}/{sequence}", files=files))
    fields: pairs.Readers = dict.fromkeys(("instances1", "instances2"), viper_instances)
    reads = partial(pairs.read_frames, fields=fields, label_table=label_table)
    dataset = pairs.make_dataset("viper", split, candidates, listing, reads, label_table=label_table)
    missing = _find_missing_flow(folder, split, listing, {flows.name for flows in last_frames})
    if missing:
        warn(_describe_missing_flow(folder, split, missing, len(last_frames)))
    return replace(dataset, problems=(*dataset.problems, *missing))


def _find_missing_flow(
    folder: Path, split: str, listing: pairs.Listing, with_flow: set[str]
) -> list[Problem]:
    """List the pairs of the usual download in the sequences that have images and no flow at all."""
    problems = []
    for images in pairs.subfolders(folder / "img", r"\d{3}"):
        sequence = images.name
        if sequence not in with_flow:
            for frame in sorted(pairs.frame_numbers(listing, images, rf"{sequence}_(\d{{4}}0)\.(?:png|jpg)")):
                path = folder / "flow" / sequence / f"{sequence}_{frame:05d}.npz"
                problems.append(Problem(f"{split}/{path.stem}", path, "missing", "no such file (flow)"))
    return problems


def _describe_missing_flow(folder: Path, split: str, missing: list[Problem], others: int) -> str:
    """Return the warning for the sequences without flow. An archive holds the flow of ten sequences."""
    sequences = sorted({problem.path.parent.name for problem in missing})
    last = int(ARCHIVE_SEQUENCES[split][-2:])
    firsts = sorted({number // 10 * 10 for number in map(int, sequences) if number <= last})
    archives = [f"{split}_flow_{first:02d}-{min(first + 9, last):02d}_0_npz16.zip" for first in firsts]
    return (
        f"viper: {len(sequences)} of {len(sequences) + others} sequences in {folder} have images and no "
        f"flow, and are left out ({join_some(sequences, 10)}): unpack {', '.join(archives) or 'their flow'}"
    )


def _check_split_folder(root: Path, split: str) -> None:
    """Reject the folder of another split, and warn if a renamed folder may hold another split."""
    name = absolute_path(root).name
    if name in {"train", "val", "test"} - {split}:
        raise ValueError(f"viper: {split} was requested, but {root} holds {name}: pass its parent folder")
    if split != ("val" if re.search(r"(?<![a-z])val", name.lower()) else "train"):
        warn(
            f"viper: {root} holds only one split, so its {split} pairs are also the pairs of the other "
            "split: to keep training and validation apart, pass the folder that holds train/ and val/"
        )


def _describe_missing_archive(folder: Path, split: str, has_first: bool) -> str:
    """Return the warning for a folder of images or labels that lacks the first or the second frames."""
    is_images, digit = folder.name == "img", int(has_first)
    archive = f"{split}_{folder.name}_{ARCHIVE_SEQUENCES[split]}_{digit}{'_jpg' if is_images else ''}.zip"
    lacks = f"{'images' if is_images else 'labels'} of the {'second' if has_first else 'first'} frames"
    effect = "" if is_images else " Until then, losses that need these labels are not available."
    remedy = f"Frames whose number ends in {digit} are in {archive}: unpack it too."
    return f"viper: {folder} has no {lacks}. {remedy}{effect}"
