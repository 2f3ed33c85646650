"""Spring: 4963 frame pairs from 37 scenes of an animated film at 1920x1080, in stereo and both directions.

The flow is stored at twice the resolution of the frames, but in pixels of the frames. The folders, directions
and match maps follow the benchmark's code: dataloader.py in github.com/cv-stuttgart/spring_utils, and
subsampling/create_evalfiles.py in github.com/cv-stuttgart/springwebsite.
"""

from dataclasses import replace
from itertools import product
from pathlib import Path

import numpy as np
from jaxtyping import Bool, Float32

from semraft.data.datasets import pairs
from semraft.data.files.formats import hdf5, read_flo5
from semraft.data.files.pictures import read_colors
from semraft.sample import Choose, FlowDataset, FramePart, Pair, Window, WrongSize

STEPS = {"FW": 1, "BW": -1}
"""The offset from the first to the second frame, for each direction in time."""


def index(root: Path, split: str) -> FlowDataset:
    """Spring: an animated film at 1920x1080, with forward and backward flow and occlusion masks.

    `root` is the folder that holds train/ or spring/train/. Both `train` and `val` are all pairs in train/,
    because only those have ground truth. Pair ids have the form `0001/FW_left_0001`. A camera or direction
    without a flow folder is skipped. Match maps (`maps/matchmap_flow_FW_left`) are required if their folder
    exists.

    Raises:
        ValueError: If there is no train folder, or h5py is not installed.
    """
    hdf5()  # Report a missing h5py here, rather than later in a loader worker.
    scenes = pairs.find_folder("spring", root / "train", root / "spring" / "train")
    listing, candidates = pairs.new_listing(), []
    for scene, camera, direction in product(pairs.subfolders(scenes, r"\d{4}"), ("left", "right"), STEPS):
        images, kind, step = scene / f"frame_{camera}", f"{direction}_{camera}", STEPS[direction]
        flows, maps = scene / f"flow_{kind}", scene / "maps" / f"matchmap_flow_{kind}"
        if not flows.is_dir():
            continue
        has_maps = maps.is_dir()
        shown = pairs.frame_numbers(listing, images, rf"frame_{camera}_(\d{{4}})\.png")
        last = max(shown, default=0) if step > 0 else min(shown, default=0)
        flowing = pairs.frame_numbers(listing, flows, rf"flow_{kind}_(\d{{4}})\.flo5")
        for frame in sorted(flowing | shown - {last}):
            files = {
                "image1": images / f"frame_{camera}_{frame:04d}.png",
                "image2": images / f"frame_{camera}_{frame + step:04d}.png",
                "flow": flows / f"flow_{kind}_{frame:04d}.flo5",
            }
            if has_maps:
                files["occluded1"] = maps / f"matchmap_flow_{kind}_{frame:04d}.png"
            name = f"{scene.name}/{kind}_{frame:04d}"
            candidates.append(Pair(id=name, scene=f"spring/{scene.name}", files=files))
    return pairs.make_dataset("spring", split, candidates, listing, _read)


def _read(pair: Pair, choose: Choose) -> pairs.Fields:
    frames = {role: path for role, path in pair.files.items() if role != "flow"}
    arrays, part = pairs.read_frames(replace(pair, files=frames), choose)
    arrays["flow"], arrays["valid"] = _one_of_four(pair.files["flow"], part)
    if "occluded1" in pair.files:  # Red marks covered pixels, and green marks those that leave the frame.
        arrays["occluded1"] = read_colors(pair.files["occluded1"], part)[..., :2].any(axis=-1)
    return arrays, part


def _one_of_four(path: Path, part: FramePart) -> tuple[Float32[np.ndarray, "h w 2"], Bool[np.ndarray, "h w"]]:
    """Read the flow and validity for a part of a frame from a file with twice the frame's resolution.

    The file has four values per pixel. Like the benchmark's reader, this function uses the upper left value.
    In the rare case that it is NaN, the first finite one of the other values is used. The values are never
    averaged, because their mean at a motion boundary belongs to neither object. The benchmark's server
    instead scores against the value that is closest to the prediction.
    """

    def doubled(size: tuple[int, int]) -> Window:
        height, width = part.frame
        if size != (2 * height, 2 * width):
            expected = f"expected {2 * width}x{2 * height}, twice {part.measured}"
            raise WrongSize(path, f"is {size[1]}x{size[0]} (width x height), {expected}")
        return Window(*(2 * side for side in part.window))

    stored = read_flo5(path, doubled)
    flow = np.ascontiguousarray(stored[::2, ::2])
    valid = np.isfinite(flow).all(axis=-1)
    for other in (stored[::2, 1::2], stored[1::2, ::2], stored[1::2, 1::2]):
        if valid.all():
            break
        flow[~valid] = other[~valid]
        valid = np.isfinite(flow).all(axis=-1)
    flow[~valid] = 0
    return flow, valid
