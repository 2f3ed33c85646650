"""HD1K: about 1050 real pairs from 36 drives at 2560x1080, with sparse flow of the static scene.

The folders and the encoding follow the Robust Vision Challenge devkit (github.com/ozendelait/rvc_devkit,
flow/benchmark_hd1k.py). Apart from their names, the files have the same format as KITTI's.
"""

import re
from collections import defaultdict
from functools import partial
from itertools import pairwise
from pathlib import Path

from semraft.data.datasets.pairs import find_folder, make_dataset, new_listing, read_frames
from semraft.sample import FlowDataset, Pair


def index(root: Path, split: str) -> FlowDataset:
    """HD1K: real drives at 2560x1080, with sparse flow of the static scene.

    `root` holds hd1k_input/ and hd1k_flow_gt/. Both `train` and `val` are all pairs with ground truth, so
    `hd1k_challenge` is not read. Pair ids have the form `000000_0010`, and each drive is a scene. The last
    frame of a drive has a flow file but no second frame, and is skipped.
    """
    flows = find_folder("hd1k", root / "hd1k_flow_gt" / "flow_occ")
    images = find_folder("hd1k", root / "hd1k_input" / "image_2")
    listing, pairs, drives = new_listing(), [], defaultdict[str, list[int]](list)
    for name in sorted({*listing(images), *listing(flows)}):
        if match := re.fullmatch(r"(\d{6})_(\d{4})\.png", name):
            drives[match[1]].append(int(match[2]))
    for drive, frames in drives.items():
        # The smallest difference is the frame step, so that no pair spans a missing frame.
        step = min((after - before for before, after in pairwise(frames)), default=1)
        for frame in frames[:-1]:
            first = f"{drive}_{frame:04d}"
            files = {
                "image1": images / f"{first}.png",
                "image2": images / f"{drive}_{frame + step:04d}.png",
                "flow": flows / f"{first}.png",
            }
            pairs.append(Pair(id=first, scene=f"hd1k/{drive}", files=files))
    return make_dataset("hd1k", split, pairs, listing, partial(read_frames, encoding="kitti"), sparse=True)
