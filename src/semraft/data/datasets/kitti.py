"""KITTI 2015 and 2012: 200 and 194 real pairs with sparse lidar flow. The image size varies between pairs.

KITTI 2012 has no ground truth on moving objects. KITTI 2015 has dense ground truth on moving cars and an
object map. It also has labels and instances for frame 1, if the semantics archive is unpacked into the same
folder.
"""

import functools
from pathlib import Path

import numpy as np

from semraft.data.datasets import pairs
from semraft.data.files.formats import read_flow
from semraft.data.files.masks import read_mask
from semraft.data.files.pictures import holds_ids
from semraft.data.labels.taxonomy import kitti_instances
from semraft.sample import Choose, DamagedFile, FlowDataset, LabelTable, Pair
from semraft.system.notices import warn

IMAGES = {"kitti": "image_2", "kitti-2012": "colored_0"}
OPTIONAL_FOLDERS = {
    "valid_noc": "flow_noc",
    "moving1": "obj_map",
    "labels1": "semantic",
    "instances1": "instance",
}
"""The folder of each optional field. If the folder exists, every pair must have a file in it."""
MAX_NOC_DIFFERENCE_PX = 1.0
MAX_NOC_DIFFERING_FRAC = 0.1
"""The largest fraction of flow_noc that may differ from flow_occ by more than `MAX_NOC_DIFFERENCE_PX`.

Intact files of KITTI 2012 differ slightly near the pixels that leave the frame.
"""
PATTERN = r"(\d{6})_10\.png"
"""The names of the first frames. The multi-view extension adds frames 00 to 20 to the same folder."""


def index(root: Path, split: str, label_table: LabelTable = "label-ids", name: str = "kitti") -> FlowDataset:
    """KITTI 2015: 200 real pairs with sparse flow, including moving cars, and labels for frame 1.

    Both `train` and `val` are all training pairs, because published results use all of them. Pair ids have
    the form `000010`, and each pair is a scene. The flow is read from flow_occ, and `valid_noc` from
    flow_noc.

    Args:
        root: The folder that holds training/, or training/ itself.
        label_table: The table of the ids in the `semantic` folder.
        name: `kitti` or `kitti-2012`.
    """
    folder = pairs.find_folder(name, root / "training" / "flow_occ", root / "flow_occ").parent
    images = folder / IMAGES[name]
    if name == "kitti-2012" and not images.is_dir() and (folder / "image_0").is_dir():
        warn(f"{name}: {images} is missing, so the gray images of image_0 are used")
        images = folder / "image_0"
    optional = {role: folder / kind for role, kind in OPTIONAL_FOLDERS.items() if (folder / kind).is_dir()}
    if name == "kitti-2012" and _holds_colors(folder / "semantic"):
        warn(f"{name}: {optional.pop('labels1')} holds colors, not ids, and is ignored")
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
    """KITTI 2012: 194 real pairs with sparse flow of the static scene.

    The color images are used if they are present. See `index` for the arguments.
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
    """Read a window of a pair, and check that flow_noc is a subset of flow_occ."""
    readers: pairs.Readers = {"moving1": read_mask, "instances1": kitti_instances}
    arrays, part = pairs.read_frames(pair, choose, "kitti", readers, label_table=label_table)
    if path := pair.files.get("valid_noc"):
        flow, valid = read_flow(path, "kitti", part)
        if alone := int((valid & ~arrays["valid"]).sum()):
            reason = f"{alone} pixels are valid here and not in flow_occ, which must include them"
            raise DamagedFile(path, f"{reason}: the files are swapped, or come from different downloads")
        differences_px = np.abs(flow[valid] - arrays["flow"][valid]).max(axis=-1)
        if (differences_px > MAX_NOC_DIFFERENCE_PX).sum() > MAX_NOC_DIFFERING_FRAC * len(differences_px):
            reason = f"differs from flow_occ by up to {differences_px.max():.1f} px where both are valid"
            raise DamagedFile(path, f"{reason}: it belongs to another pair or another download")
        arrays["valid_noc"] = valid
    return arrays, part
