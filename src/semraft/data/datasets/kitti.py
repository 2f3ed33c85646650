"""KITTI 2015 and 2012: 200 and 194 real pairs with sparse laser flow; sizes vary from pair to pair.

2012 has no truth on moving objects. 2015 has dense truth on moving cars, an object map, and for frame 1 only
labels and instances, where the semantics archive was unpacked into the same folder.
"""

import functools
import warnings
from pathlib import Path

import numpy as np

from semraft.data.datasets import pairs
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import holds_ids, read_mask
from semraft.data.taxonomy import LabelTable, kitti_instances, read_labels
from semraft.sample import Choose, DamagedFile, FlowDataset, Pair

IMAGES = {"kitti": "image_2", "kitti-2012": "colored_0"}
OPTIONAL_FOLDERS = {
    "valid_noc": "flow_noc",
    "moving1": "obj_map",
    "labels1": "semantic",
    "instances1": "instance",
}
"""Field of a sample -> its folder. Where the folder is there every pair must have its file."""
MAX_NOC_DIFFERENCE_PX = 1.0
MAX_NOC_DIFFERING_FRAC = 0.1
"""flow_noc belongs to another pair if more than this fraction of it differs from flow_occ by more than
`MAX_NOC_DIFFERENCE_PX`. In KITTI 2012, intact files differ near the pixels that leave the frame."""
PATTERN = r"(\d{6})_10\.png"
"""First frames. The multi-view extension puts frames 00 to 20 beside them."""


def index(root: Path, split: str, label_table: LabelTable = "label-ids", name: str = "kitti") -> FlowDataset:
    """KITTI 2015: 200 real pairs, sparse flow on moving cars too, labels of the first frame.

    `train` and `val` are both all training pairs: they are what KITTI results are given on. Root is the
    folder that holds training/, or training/ itself. Ids are `000010`; each pair is a scene. Flow is
    flow_occ, `valid_noc` where flow_noc is valid too. A pair must have a file in each folder that is there.
    `label_table` is the table of the ids in `semantic`.

    Raises:
        ValueError: No flow_occ there.
    """
    folder = pairs.find_folder(name, root / "training" / "flow_occ", root / "flow_occ").parent
    images = folder / IMAGES[name]
    optional = {role: folder / kind for role, kind in OPTIONAL_FOLDERS.items() if (folder / kind).is_dir()}
    if name == "kitti-2012" and _holds_colors(folder / "semantic"):
        warnings.warn(
            f"{name}: {optional.pop('labels1')} holds colors, not ids, and is ignored", stacklevel=2
        )
    listing, candidates = pairs.new_listing(), []
    numbers = (pairs.frame_numbers(listing, place, PATTERN) for place in (folder / "flow_occ", images))
    for number in sorted(set().union(*numbers)):
        first = f"{number:06d}_10.png"
        files = {
            "image1": images / first,
            "image2": images / f"{number:06d}_11.png",
            "flow": folder / "flow_occ" / first,
            **{role: place / first for role, place in optional.items()},
        }
        candidates.append(Pair(id=f"{number:06d}", scene=f"{name}/{number:06d}", files=files))
    read = functools.partial(_read, label_table=label_table)
    return pairs.make_dataset(name, split, candidates, listing, read, sparse=True, label_table=label_table)


def index_2012(root: Path, split: str, label_table: LabelTable = "label-ids") -> FlowDataset:
    """KITTI 2012: 194 real pairs, sparse flow of what stands still.

    The colour images; otherwise as `index`.

    Raises:
        ValueError: No flow_occ there.
    """
    return index(root, split, label_table, name="kitti-2012")


def _holds_colors(folder: Path) -> bool:
    """Return whether a folder has color labels, as third parties distribute them for KITTI 2012."""
    first = min(folder.glob("[0-9]*.png"), default=None)
    try:
        return first is not None and not holds_ids(first)
    except DamagedFile:  # The file is reported when its pair is read.
        return False


def _read(pair: Pair, choose: Choose, label_table: LabelTable) -> pairs.Fields:
    """The window of a pair; `valid_noc` is from flow_noc, which must hold a part of flow_occ."""
    labels = functools.partial(read_labels, table=label_table)
    readers: pairs.Readers = {"moving1": read_mask, "labels1": labels, "instances1": kitti_instances}
    arrays, part = pairs.read_frames(pair, choose, "kitti", readers)
    if path := pair.files.get("valid_noc"):
        flow, valid = read_flow(path, "kitti", part)
        if alone := int((valid & ~arrays["valid"]).sum()):
            reason = f"{alone} pixels are valid here and not in flow_occ, of which flow_noc is a part"
            raise DamagedFile(path, f"{reason}: files exchanged, or of another download")
        differences_px = np.abs(flow[valid] - arrays["flow"][valid]).max(axis=-1)
        if (differences_px > MAX_NOC_DIFFERENCE_PX).sum() > MAX_NOC_DIFFERING_FRAC * len(differences_px):
            reason = f"differs from flow_occ by up to {differences_px.max():.1f} px where both are valid"
            raise DamagedFile(path, f"{reason}: of another pair, or of another download")
        arrays["valid_noc"] = valid
    return arrays, part
