"""VIPER: rendered driving, riding and walking at 1920x1080, with labels and instances for both frames.

The flow files define the pairs. The usual download has flow for every tenth frame, and the full download for
every frame. The second frame of a pair is always the next frame. VIPER has no backward flow and no occlusion
masks.
"""

import re
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path

from semraft.data.datasets import pairs
from semraft.data.labels.taxonomy import viper_instances
from semraft.sample import FlowDataset, LabelTable, Pair, Problem
from semraft.storage.paths import absolute_path
from semraft.system.notices import join_some, warn

WITHOUT_SECOND_FRAME = {
    *("train/006_00950", "train/008_01320", "train/014_02520", "train/026_00850"),
    *("train/029_01620", "train/043_00370", "train/058_01970", "train/062_02080"),
}
"""Flow files whose second frame is absent from the official archives, apart from the ends of sequences."""
ARCHIVE_SEQUENCES = {"train": "00-77", "val": "00-47"}
"""The range of sequences in the archive names of each split."""
SUFFIXES = {"flow": ("npz",), "img": ("png", "jpg"), "cls": ("png",), "inst": ("png",)}
"""The extensions of each kind of file, in order of preference."""


class _SplitFiles:
    """The files of a split, which may be spread over the folders of several archives."""

    def __init__(self, root: Path, split: str) -> None:
        archives = pairs.subfolders(root, rf"{split}_(img|flow|cls|inst)_.*")
        split_folders = [parent / split for parent in (root, *archives)]
        self.folder = root if archives else root / split
        """The folder that messages name."""
        if pairs.find_folder("viper", *(folder / "flow" for folder in (*split_folders, root))).parent == root:
            _check_split_folder(root, split)
            split_folders = [root]
            self.folder = root
        self.listing = pairs.new_listing()
        self.folders_by_kind = {
            kind: [folder / kind for folder in split_folders if (folder / kind).is_dir()] for kind in SUFFIXES
        }
        """The existing folders of each kind of file."""

    def list_frames(self, kind: str) -> list[tuple[str, int]]:
        """Return the sequence and the number of each frame that has a file of a kind, in order."""
        frames = set[tuple[str, int]]()
        for kind_folder in self.folders_by_kind[kind]:
            for folder in pairs.subfolders(kind_folder, r"\d{3}"):
                pattern = rf"{folder.name}_(\d{{5}})\.(?:{'|'.join(SUFFIXES[kind])})"
                frames.update(
                    (folder.name, frame) for frame in pairs.frame_numbers(self.listing, folder, pattern)
                )
        return sorted(frames)

    def find(self, kind: str, sequence: str, frame: int) -> Path:
        """Return the file of a frame, or a place for it if it is missing."""
        for suffix, parent in product(SUFFIXES[kind], self.folders_by_kind[kind] or [self.folder / kind]):
            folder = parent / sequence
            name = f"{sequence}_{frame:05d}.{suffix}"
            if name in self.listing(folder):
                break
        return folder / name


def index(root: Path, split: str, label_table: LabelTable = "viper-ids") -> FlowDataset:
    """VIPER: driving rendered by a video game, with labels and instances for both frames.

    Pair ids have the form `train/001_00010`, because sequence numbers repeat between the splits. Images may
    be JPEG or PNG. Labels and instance maps are required for both frames as soon as one pair has both. If
    only the labels of the first frames are unpacked, samples have no `labels2`, and a warning names the other
    archive. Sequences that have images and no flow get such a warning too, and their pairs are `problems`.

    Args:
        root: The folder that holds train/ and val/, or one folder per archive
            (train_img_00-77_0_jpg/train), or a mixture of both layouts. It may also be the split's folder.
        label_table: The table of the ids in the `cls` folder.

    Raises:
        ValueError: If there is no flow folder, or `root` is the folder of another split.
    """
    split_files = _SplitFiles(root, split)
    flow_frames = split_files.list_frames("flow")
    frames_by_kind = {kind: set(split_files.list_frames(kind)) for kind in ("img", "cls", "inst")}

    def has_both_frames(kind: str) -> bool:
        return any(
            {(sequence, frame), (sequence, frame + 1)} <= frames_by_kind[kind]
            for sequence, frame in flow_frames
        )

    # The folder of each field, and the offset of its frame.
    roles = {"flow": ("flow", 0), "image1": ("img", 0), "image2": ("img", 1)}
    for role, kind in (("labels", "cls"), ("instances", "inst")):
        if has_both_frames(kind):
            roles |= {f"{role}1": (kind, 0), f"{role}2": (kind, 1)}
    for kind in ("img", "cls"):
        if flow_frames and split_files.folders_by_kind[kind] and not has_both_frames(kind):
            has_first_frames = 2 * len(frames_by_kind[kind].intersection(flow_frames)) > len(flow_frames)
            if kind == "cls" and has_first_frames:
                roles["labels1"] = (kind, 0)
            warn(_describe_missing_archive(split_files.folders_by_kind[kind][0], split, has_first_frames))
    roles = dict(sorted(roles.items(), key=lambda role: role[1][1]))  # A pair lists its files frame by frame.
    last_frames = dict(flow_frames)
    candidates = []
    for sequence, frame in flow_frames:
        pair_id = f"{split}/{sequence}_{frame:05d}"
        may_lack_frame2 = frame == last_frames[sequence] or pair_id in WITHOUT_SECOND_FRAME
        if may_lack_frame2 and not any((sequence, frame + 1) in frames for frames in frames_by_kind.values()):
            continue  # An intact download has these flow files without a second frame.
        files = {
            role: split_files.find(kind, sequence, frame + offset) for role, (kind, offset) in roles.items()
        }
        candidates.append(Pair(id=pair_id, scene=f"viper/{split}/{sequence}", files=files))
    readers: pairs.Readers = dict.fromkeys(("instances1", "instances2"), viper_instances)
    read_pair = partial(pairs.read_frames, fields=readers, label_table=label_table)
    dataset = pairs.make_dataset(
        "viper", split, candidates, split_files.listing, read_pair, label_table=label_table
    )
    missing = []
    for sequence, frame in sorted(frames_by_kind["img"]):
        if sequence not in last_frames and frame % 10 == 0:  # The usual download has these pairs.
            path = split_files.find("flow", sequence, frame)
            missing.append(Problem(f"{split}/{path.stem}", path, "missing", "no such file (flow)"))
    if missing:
        sequences = sorted({problem.path.parent.name for problem in missing})
        warn(
            f"viper: {len(sequences)} of {len(sequences) + len(last_frames)} sequences in "
            f"{split_files.folder} have images and no flow, and are left out ({join_some(sequences, 10)}): "
            f"unpack all archives {split}_flow_*.zip"
        )
    return replace(dataset, problems=(*dataset.problems, *missing))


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


def _describe_missing_archive(folder: Path, split: str, has_first_frames: bool) -> str:
    """Return the warning for a folder of images or labels that lacks the first or the second frames."""
    is_images, digit = folder.name == "img", int(has_first_frames)
    archive = f"{split}_{folder.name}_{ARCHIVE_SEQUENCES[split]}_{digit}{'_jpg' if is_images else ''}.zip"
    missing_files = (
        f"{'images' if is_images else 'labels'} of the {'second' if has_first_frames else 'first'} frames"
    )
    effect = "" if is_images else " Until then, losses that need these labels are not available."
    remedy = f"Frames whose number ends in {digit} are in {archive}: unpack it too."
    return f"viper: {folder} has no {missing_files}. {remedy}{effect}"
