"""CamVid (Brostow, Fauqueur and Cipolla, 2009): real driving frames with labels, and without flow.

This reads the version with eleven classes that SegNet introduced, and groups the 32 colors of the original
into the same classes. The frames of `train` and `test` are a second apart, so they are still images. The
frames of `val` are consecutive, at 15 per second.
"""

import re
from functools import partial
from itertools import zip_longest
from pathlib import Path

from semraft.data.datasets import pairs
from semraft.data.labels.public_classes import CAMVID_CLASSES, CAMVID_GROUPS
from semraft.sample import AnyTable, FlowDataset, LabelTable, OwnTable, Pair
from semraft.system.quoting import shell_command

SUFFIXES = (".png", ".jpg", ".jpeg")
"""The formats of frames. If a frame exists in several formats, the first one is read."""
MAX_FRAME_GAP = 2
"""The largest difference between the frame numbers of a pair. The videos have 30 frames per second."""
_NAME = re.compile(r"(?P<video>.+)_f?(?P<number>\d+)")


def index(root: Path, split: str, label_table: LabelTable = "camvid") -> FlowDataset:
    """CamVid: real driving frames with labels and without flow, for the segmentation decoder.

    Every frame is frame 1 of exactly one sample, and only frame 1 has labels, so each frame is scored once.
    Outside `train`, a frame is paired with the frame that directly follows it. All others are still images.
    Ids have the form `val/0016E5_07959`.

    Args:
        root: The folder that holds train/, trainannot/, val/ and valannot/, or the parent of CamVid/.
            The original's color labels lie in train_labels/ and val_labels/.
        split: `train`, `val` or `test`.
        label_table: The table of the ids in the label files.
    """
    if (root / "LabeledApproved_full").is_dir() and not (root / split).is_dir():
        command = shell_command("semraft", "data", "describe", root)
        raise ValueError(f"camvid: {root} is not divided into splits: `{command}` makes it a `files` dataset")
    images = pairs.find_folder("camvid", root / split, root / "CamVid" / split)
    labels = pairs.find_folder(
        "camvid", images.with_name(f"{split}annot"), images.with_name(f"{split}_labels")
    )
    listing = pairs.new_listing()
    frames = _files_by_stem(listing, images)
    labeled = _files_by_stem(listing, labels)
    ending = "_L" if any(stem.endswith("_L") for stem in labeled) else ""
    table: AnyTable = _color_table() if ending else label_table
    stems = sorted(frames.keys() | {stem.removesuffix(ending) for stem in labeled})
    usable = {stem for stem, path in frames.items() if listing(images).get(path.name)}
    candidates = []
    for stem, following in zip_longest(stems, stems[1:], fillvalue=""):
        files = {
            "image1": frames.get(stem, images / f"{stem}.png"),
            "labels1": labels / f"{stem}{ending}.png",
        }
        if split != "train" and following in usable and _are_consecutive(stem, following):
            files["image2"] = frames[following]
        scene = f"camvid/{split}/{stem.partition('_')[0]}"
        candidates.append(Pair(id=f"{split}/{stem}", scene=scene, files=files))
    read = partial(pairs.read_frames, label_table=table)
    return pairs.make_dataset("camvid", split, candidates, listing, read, label_table=table)


def _color_table() -> OwnTable:
    """Return the table that reads the original's colors as the eleven classes."""
    rows = (
        group._replace(color=color)
        for group in CAMVID_CLASSES
        for color in CAMVID_GROUPS[group.name].values()
    )
    return OwnTable(
        "CamVid", tuple(row._replace(id=number) for number, row in enumerate(rows)), by_color=True
    )


def _files_by_stem(listing: pairs.Listing, folder: Path) -> dict[str, Path]:
    """Return the images of a folder by their names without the suffix. Hidden files are ignored."""
    paths = [folder / name for name in listing(folder) if not name.startswith(".")]
    return {path.stem: path for suffix in SUFFIXES[::-1] for path in paths if path.suffix.lower() == suffix}


def _are_consecutive(stem1: str, stem2: str) -> bool:
    first, second = _NAME.fullmatch(stem1), _NAME.fullmatch(stem2)
    if first is None or second is None or first["video"] != second["video"]:
        return False
    return 0 < int(second["number"]) - int(first["number"]) <= MAX_FRAME_GAP
