"""Turn copied frames into a `files` dataset whose flow is semraft's refined flow, where that is confident."""

import warnings
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.config.formats import FORMATS
from semraft.data.datasets.own_files import CLASSES_FILE
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import read_ids, write_mask
from semraft.data.labels.class_table import write_classes
from semraft.models.network import FlowNetwork
from semraft.notices import inform
from semraft.ops.classes import BACKGROUND, CLASSES, THINGS
from semraft.sample import IGNORE_LABEL, SourceClass, spread
from semraft.sequence.predict_files import predict_files
from semraft.storage.atomic import write_text
from semraft.storage.spreadsheet import format_csv

TABLE = "pairs.csv"
_FORMATS = ("kitti", "confidence")
MIN_PAIRS = 20
MIN_CONFIDENCE = 0.6
MIN_CONFIDENT_FRAC = 0.3
"""A pair with fewer confident pixels shows a cut, or too little to be trusted anywhere."""
MIN_MOTION_PX = 1.0
"""The camera stands if three quarters of the confident pixels move less than this."""


class _Target(NamedTuple):
    cells: list[str]
    scene: str
    is_moving: bool


def write_targets(network: FlowNetwork, root: Path, fast: bool) -> None:
    """Predict the flow of every folder that `copy_frames` wrote below `root`, and write the dataset's tables.

    Raises:
        ValueError: Too few pairs show motion that the refinement is confident about.
    """
    targets, pairs = list[_Target](), 0
    for frames in sorted(root.glob("*/*/frames")):
        folder = frames.parent
        objects = folder / "labels" if (folder / "labels").is_dir() else ""
        with warnings.catch_warnings():  # The gaps are intended, and huge flow is not trained on.
            warnings.filterwarnings("ignore", "frames are missing|.* pixels beyond")
            pairs += predict_files(
                network, frames, folder / "flow", formats=_FORMATS, finish="rigid", fast=fast, objects=objects
            ).written
        targets += filter(None, (_read_target(root, frame) for frame in sorted(frames.glob("*.png"))))
    moving = sum(target.is_moving for target in targets)
    counts = (
        f"{pairs - len(targets)} have no reliable flow and {len(targets) - moving} show a standing camera"
    )
    if moving < MIN_PAIRS:
        raise ValueError(
            f"only {moving} of {pairs} pairs are usable, because {counts}: add drives in which the camera "
            f"moves through a visible scene, for at least {MIN_PAIRS} pairs"
        )
    # A network that sees mostly still images learns to predict no motion.
    standing = spread([target for target in targets if not target.is_moving], moving // 4)
    targets = [target for target in targets if target.is_moving or target in standing]
    rows = [["image1", "image2", "flow", "valid", "labels1", "labels2", "encoding", "scene", "split"]]
    # The end of each part is held out. Scattered pairs would have near copies among the training pairs.
    for part in np.array_split(np.arange(len(targets)), -(-len(targets) // 100)):
        for at in part:
            cells, scene, _ = targets[at]
            split = "val" if at > part[-1] - max(3, len(part) // 10) else "train"
            rows.append([*cells, "kitti", f"{scene}/{split}", split])
    # The label losses skip ignored pixels, so the background needs a class.
    things = (SourceClass(*CLASSES[at], at) for at in THINGS)
    background = SourceClass(IGNORE_LABEL, "background", (0, 0, 0), BACKGROUND)
    write_classes(root / CLASSES_FILE, [*things, background], by_color=False)
    write_text(root / TABLE, format_csv(rows))
    held_out = sum(row[-1] == "val" for row in rows)
    inform(
        f"targets: {len(targets) - held_out} pairs to train on and {held_out} held out; of {pairs}, {counts}"
    )


def _read_target(root: Path, frame: Path) -> _Target | None:
    """Write the mask of the confident pixels of a frame's pair, and return its row if the pair is usable."""
    folder, names = frame.parents[1], (frame.name, f"{int(frame.stem) + 1:06d}.png")
    endings = *(FORMATS[name].ending for name in _FORMATS), "_valid.png"
    flow_file, confidence, valid_file = (folder / "flow" / f"{frame.stem}{ending}" for ending in endings)
    if not confidence.exists():
        return None
    flow, valid = read_flow(flow_file, "kitti")
    valid &= read_ids(confidence) > 255 * MIN_CONFIDENCE
    if valid.mean() < MIN_CONFIDENT_FRAC:
        return None
    write_mask(valid_file, valid)
    labels = (folder / "labels" / "classes" / name for name in names)
    files = (*map(frame.with_name, names), flow_file, valid_file, *labels)
    cells = [file.relative_to(root).as_posix() if file.exists() else "" for file in files]
    motion_px = np.quantile(np.linalg.norm(flow[valid][::16], axis=1), 0.75)
    return _Target(cells, folder.relative_to(root).as_posix(), bool(motion_px >= MIN_MOTION_PX))
