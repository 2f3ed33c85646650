"""Export of the procedural world in the folder layout, file names and encodings of a public dataset.

The loader of that dataset reads the files. Every pair is an independent two-frame scene, so there are no
longer sequences and no two pairs share a street. Training pairs come from the training world. Validation
pairs come from the held-out world, which has different textures.
"""

import functools
import json
import os
import re
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Literal, NamedTuple

import numpy as np
from jaxtyping import Int32

from semraft.data.files.formats import write_flow
from semraft.data.files.pictures import write_ids, write_image, write_palette
from semraft.data.labels.taxonomy import VIPER_PALETTE, VIRTUAL_KITTI_CLASSES
from semraft.data.synthetic.world.bodies import CAR, LARGE_VEHICLE
from semraft.data.synthetic.world.driving_scene import scene, stage
from semraft.data.synthetic.world.textures import Split
from semraft.sample import FlowSample, Image, Labels, Mask, required
from semraft.storage.atomic import atomic_write, trial_folder, write_text
from semraft.storage.identity import Identity, identify_inputs
from semraft.storage.output_folder import OutputFolder
from semraft.storage.output_places import require_empty_folder
from semraft.storage.output_tree import writing_tree
from semraft.system.files import replace_file
from semraft.system.progress_bar import ProgressBar

Layout = Literal["viper", "virtual-kitti", "kitti"]

ANSWERS = "known_answers.json"
"""Name of the file next to the data that states their layout, their seed and the number of pairs."""


_VIPER_IDS = (3, 4, 6, 9, 11, 10, 8, 2, 20, 23, 24, 27)
_VIRTUAL_KITTI_IDS = (5, 0, 0, 4, 6, 9, 2, 1, 14, 14, 12, 11)
_CITYSCAPES_IDS = (7, 8, 22, 11, 14, 17, 21, 23, 24, 32, 26, 27)
"""Maps each common class id to the dataset's class id. Virtual KITTI has no sidewalk or person class, so
sidewalks become Terrain and people become Undefined."""
_VARIED_VIPER_IDS = {CAR: (24, 24, 25), LARGE_VEHICLE: (27, 26, 29)}
_VARIED_VIRTUAL_KITTI_IDS = {CAR: (12, 12, 13)}
"""Ids that alternate by instance: some cars become vans, and some trucks become buses or VIPER's trains."""

_VIRTUAL_KITTI_SCENES: dict[Split, tuple[int, ...]] = {"train": (1, 6, 18, 20), "val": (2,)}
_ENTRIES = rf"train|val|training|Scene\d+|{re.escape(ANSWERS)}"
"""The names that the layouts use in their root."""
_KITTI_SIZES = ((0, 0), (1, 4), (0, 2), (5, 16), (6, 17))
"""Offsets added to the height and width, which imitate the five image sizes of KITTI."""


def synthesize(
    root: Path,
    layout: Layout,
    *,
    train: int,
    val: int,
    size: tuple[int, int],
    seed: int,
    progress: bool = True,
    overwrite: bool = False,
) -> None:
    """Write a dataset of the procedural world.

    Pair k of a split is `world.scene(seed, k, size, split)`. If `root` does not exist, the data is written
    next to it and renamed when complete. An existing empty folder may be a mount point, which cannot be
    replaced, so in that case the data is written to a subfolder and moved up.

    KITTI's layout has no splits. There, the first `train` pairs come from the training world and the rest
    from the held-out world.

    Raises:
        ValueError: `root` holds other data, no pairs are requested, or the frames are smaller than 64 px.
    """
    if train < 0 or val < 0 or train + val == 0:
        raise ValueError(f"train and val must be non-negative and not both 0, got {train} and {val}")
    is_there = root.exists()
    output = OutputFolder(root, overwrite, argument="")
    if not (root / ANSWERS).is_file():
        require_empty_folder(root)
    identity = Identity(data=identify_inputs([repr((layout, train, val, size, seed))], root))
    name = f"{root.name}.partial-{os.getpid()}"
    partial = root / name if is_there else root.with_name(name)
    with writing_tree(output, _ENTRIES, "dataset", identity), trial_folder(partial.parent):
        partial.mkdir()
        try:
            _write_all(partial, layout, train, val, size, seed, progress)
            if is_there:
                for path in partial.iterdir():
                    replace_file(path, root / path.name)
            else:
                replace_file(partial, root)
        finally:
            shutil.rmtree(partial, ignore_errors=True)


def _write_all(
    folder: Path, layout: Layout, train: int, val: int, size: tuple[int, int], seed: int, progress: bool
) -> None:
    numbers: list[tuple[Split, int]] = [("train", number) for number in range(train)]
    numbers += [("val", number) for number in range(val)]
    bar = ProgressBar(numbers, desc=layout, unit="pair", disable=not progress)
    for count, (split, number) in enumerate(bar):
        place = count if layout == "kitti" else number
        taller, wider = _KITTI_SIZES[place % len(_KITTI_SIZES)] if layout == "kitti" else (0, 0)
        sample = scene(seed, number, (size[0] + taller, size[1] + wider), split)
        patches = stage(seed, number, split).patches
        moving = set(patches["instance"][patches["moving"] & (patches["instance"] > 0)].tolist())
        _WRITERS[layout](folder, split, place, sample, moving)
    counts = {"all": train + val} if layout == "kitti" else {"train": train, "val": val}
    splits = {split: {"pairs": pairs} for split, pairs in counts.items() if pairs}
    answers = {"layout": layout, "seed": seed, "splits": splits}
    write_text(folder / ANSWERS, json.dumps(answers, indent=2) + "\n")


class _Frame(NamedTuple):
    image: Image
    labels: Labels
    instances: Int32[np.ndarray, "H W"]


def _frames(sample: FlowSample) -> tuple[_Frame, _Frame]:
    first = _Frame(sample.image1, required(sample.labels1), required(sample.instances1))
    return first, _Frame(sample.image2, required(sample.labels2), required(sample.instances2))


def _source_ids(frame: _Frame, ids: tuple[int, ...], varied: Mapping[int, tuple[int, ...]]) -> Labels:
    """Convert labels to the dataset's class ids. Instances of a `varied` class alternate between its ids."""
    source: Labels = np.array(ids, np.uint8)[frame.labels]
    for label, choices in varied.items():
        which = frame.labels == label
        source[which] = np.array(choices, np.uint8)[frame.instances[which] % len(choices)]
    return source


def _folder(*parts: str | Path) -> Path:
    path = Path(*parts)
    path.mkdir(parents=True, exist_ok=True)
    return path


def _write_viper(root: Path, split: Split, place: int, sample: FlowSample, moving: set[int]) -> None:
    """Write a pair as a two-frame VIPER sequence. After 999 sequences, later frame numbers are used."""
    sequence, number = f"{place % 999 + 1:03d}", 10 * (place // 999 + 1)
    for step, frame in enumerate(_frames(sample)):
        stem = f"{sequence}_{number + step:05d}"
        ids = _source_ids(frame, _VIPER_IDS, _VARIED_VIPER_IDS)
        write_image(_folder(root, split, "img", sequence) / f"{stem}.jpg", frame.image)
        write_palette(_folder(root, split, "cls", sequence) / f"{stem}.png", ids, VIPER_PALETTE)
        colors = np.dstack([ids, frame.instances >> 8, frame.instances & 255]).astype(np.uint8)
        write_image(_folder(root, split, "inst", sequence) / f"{stem}.png", colors)
    valid = sample.valid & (np.abs(sample.flow) < 511).all(axis=2)
    half = np.where(valid[..., None], sample.flow, np.nan).astype(np.float16)
    # Real files have some Inf among the NaN.
    half.reshape(-1, 2)[np.flatnonzero(~valid)[:3]] = (np.inf, -np.inf)
    path = _folder(root, split, "flow", sequence) / f"{sequence}_{number:05d}.npz"
    with atomic_write(path) as file:
        np.savez_compressed(file, u=half[..., 0], v=half[..., 1])


def _write_virtual_kitti(root: Path, split: Split, place: int, sample: FlowSample, moving: set[int]) -> None:
    """Write a pair as a two-frame Virtual KITTI drive, named `clone`, `clone-0001` and so on per scene."""
    scenes = _VIRTUAL_KITTI_SCENES[split]
    variant = f"clone-{place // len(scenes):04d}" if place >= len(scenes) else "clone"
    drive = _folder(root, f"Scene{scenes[place % len(scenes)]:02d}", variant)

    def modality(name: str) -> Path:
        return _folder(drive, "frames", name, "Camera_0")

    boxes = [_BOX_COLUMNS]
    for number, frame in enumerate(_frames(sample)):
        ids = _source_ids(frame, _VIRTUAL_KITTI_IDS, _VARIED_VIRTUAL_KITTI_IDS)
        write_image(modality("rgb") / f"rgb_{number:05d}.jpg", frame.image)
        palette = np.array([entry.color for entry in VIRTUAL_KITTI_CLASSES], np.uint8)
        write_image(modality("classSegmentation") / f"classgt_{number:05d}.png", palette[ids])
        path = modality("instanceSegmentation") / f"instancegt_{number:05d}.png"
        write_ids(path, frame.instances.astype(np.uint8))
        present = filter(None, np.unique(frame.instances).tolist())
        boxes += [_box_row(number, frame.instances == k, k, k in moving) for k in present]
    height, width = sample.valid.shape
    valid = sample.valid & (np.abs(sample.flow) <= (width - 1, height - 1)).all(axis=2)
    write_flow(modality("forwardFlow") / "flow_00000.png", sample.flow, valid, "virtual-kitti")
    backward = modality("backwardFlow") / "backwardFlow_00001.png"
    write_flow(backward, required(sample.backward_flow), sample.backward_valid, "virtual-kitti")
    write_text(drive / "bbox.txt", "\n".join(boxes) + "\n")
    colors = [" ".join([entry.name, *map(str, entry.color)]) for entry in VIRTUAL_KITTI_CLASSES]
    write_text(drive / "colors.txt", "\n".join(["Category r g b", *colors]) + "\n")


_BOX_COLUMNS = (
    "frame cameraID trackID left right top bottom number_pixels truncation_ratio occupancy_ratio isMoving"
)


def _box_row(frame: int, mask: Mask, instance: int, moves: bool) -> str:
    """Format a row of bbox.txt. The instance map stores trackID + 1. The unknown truncation is written as
    0."""
    rows, columns = np.flatnonzero(mask.any(axis=1)), np.flatnonzero(mask.any(axis=0))
    left, right, top, bottom = columns[0], columns[-1], rows[0], rows[-1]
    occupied = mask.sum() / ((right - left + 1) * (bottom - top + 1))
    return f"{frame} 0 {instance - 1} {left} {right} {top} {bottom} {mask.sum()} 0.0 {occupied:.6f} {moves}"


def _write_kitti(root: Path, split: Split, place: int, sample: FlowSample, moving: set[int]) -> None:
    """Write a pair with KITTI-like ground truth: sparse, and missing in the top third and on moving
    people."""
    first, second = _frames(sample)
    name, folder = f"{place:06d}_10.png", functools.partial(_folder, root, "training")
    write_image(folder("image_2") / name, first.image)
    write_image(folder("image_2") / f"{place:06d}_11.png", second.image)
    vehicles = required(sample.moving1) & np.isin(first.labels, (CAR, LARGE_VEHICLE))
    rng = np.random.default_rng((place, split == "val"))
    measured = rng.random(vehicles.shape) < np.where(vehicles, 0.85, 0.45)
    lines = np.arange(len(vehicles)) % 3 > 0  # The lidar's rings leave gaps between the rows.
    measured &= lines[:, None] | vehicles
    measured[: len(vehicles) // 3] = False
    valid = sample.valid & measured & (vehicles | ~required(sample.moving1))
    valid &= ((sample.flow >= -512) & (sample.flow <= 511.98)).all(axis=2)
    write_flow(folder("flow_occ") / name, sample.flow, valid, "kitti")
    write_flow(folder("flow_noc") / name, sample.flow, valid & required(sample.valid_noc), "kitti")
    write_ids(folder("obj_map") / name, np.where(vehicles, first.instances, 0).astype(np.uint8))
    ids = _source_ids(first, _CITYSCAPES_IDS, {})
    write_ids(folder("semantic") / name, ids)
    write_ids(folder("instance") / name, ids.astype(np.int32) * 256 + first.instances)


_WRITERS: dict[str, Callable[[Path, Split, int, FlowSample, set[int]], None]] = {
    "viper": _write_viper,
    "virtual-kitti": _write_virtual_kitti,
    "kitti": _write_kitti,
}
