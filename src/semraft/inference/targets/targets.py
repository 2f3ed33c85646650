"""Turn copied frames into a `files` dataset whose flow is semraft's refined flow, where that is confident."""

import warnings
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import compress, groupby
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.config.formats import FORMATS
from semraft.config.label_models import ObjectOptions
from semraft.data.datasets.own_files import CLASSES_FILE
from semraft.data.files.formats import read_flow
from semraft.data.files.masks import write_mask
from semraft.data.files.pictures import read_ids
from semraft.data.frames import WHOLE
from semraft.data.labels.class_table import write_classes
from semraft.inference.estimator.confidence import MIN_CONFIDENCE
from semraft.inference.job_options import JobOptions
from semraft.inference.lens.calibration.automatic import find_camera
from semraft.inference.predict_files import run_jobs
from semraft.inference.targets.frames import Drive, first_original, read_moments
from semraft.inference.targets.held_out import Moment, choose_held_out
from semraft.models.network import FlowNetwork
from semraft.ops.classes import BACKGROUND, CLASSES, THINGS
from semraft.sample import IGNORE_LABEL, SourceClass, spread
from semraft.storage.atomic import write_text
from semraft.storage.spreadsheet import format_csv
from semraft.storage.table_rows import read_table
from semraft.system.notices import inform

TABLE = "pairs.csv"
_FORMATS = ("kitti", "confidence", "pairs")
MIN_PAIRS = 20
MIN_CONFIDENT_FRAC = 0.3
"""A pair with fewer confident pixels shows too little to be trusted anywhere."""
MIN_MOTION_PX = 1.0
"""A pair hardly moves if three quarters of its confident pixels move less than this."""
_COLUMNS = ("image1", "image2", "flow", "valid", "labels1", "labels2", "encoding", "zeros", "scene", "split")
_OUTCOMES = {
    "unreliable": "have no reliable flow",
    "standing": "show a stationary camera",
    "slow": "hardly move",
    "repeated": "repeat a frame",
}
"""What is reported about the pairs that are not "moving"."""


class _Target(NamedTuple):
    files: list[str]
    """The cells of the first six columns."""
    scene: str
    moment: Moment
    is_moving: bool


def refine_frames(network: FlowNetwork, drive: Drive, folder: Path, options: JobOptions) -> None:
    """Predict the flow of a folder that `copy_frames` wrote, as a job with these options sees the drive."""
    first = first_original(drive, folder)
    labels = folder / "labels"
    options = replace(
        options,
        out=folder / "flow",
        formats=_FORMATS,
        finish="rigid",
        # DIS refines to as good a flow as a small network does. Larger networks must teach themselves.
        fast=network.architecture.is_light,
        is_for_training=True,
        objects=str(labels) if labels.is_dir() else "",
        mask=options.mask_for(first.image1.shape),
        # Only the input has its calibration files, its pixels' aspect and all of its turns.
        camera=find_camera(drive.clip, first, options, is_drive=True),
        intrinsics=None,
        field_of_view=None,
        fisheye=False,
        # The copies are the selected frames, and have their times and their labels beside them.
        object_options=ObjectOptions(),
        cut=WHOLE,
        track=None,
        frames_per_s=None,
    )
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".* pixels beyond")  # Huge flow is not trained on.
        for _ in run_jobs(network, [folder / "frames"], options):
            pass


def write_tables(root: Path, folders: Sequence[Path]) -> None:
    """Write the tables of the dataset `root`, whose `folders` have been refined.

    Raises:
        ValueError: Too few pairs show motion that the refinement is confident about.
    """
    outcomes: Counter[str] = Counter()
    targets = []
    for folder in folders:
        for outcome, target in _read_targets(root, folder):
            outcomes[outcome] += 1
            if target is not None:
                targets.append(target)
    counts = ", ".join(f"{outcomes[name]} {fact}" for name, fact in _OUTCOMES.items() if outcomes[name])
    others = f"; of {outcomes.total()} pairs, {counts}" if counts else ""
    if outcomes["moving"] < MIN_PAIRS:
        raise ValueError(
            f"only {outcomes['moving']} pairs are usable{others}: add drives in which the camera moves "
            f"through a visible scene, for at least {MIN_PAIRS} pairs"
        )
    targets = _limit_still_pairs(targets)
    scenes = groupby(targets, key=lambda target: target.scene)
    held_out = choose_held_out([[target.moment for target in of_scene] for _, of_scene in scenes])
    held_frames = {frame for target in compress(targets, held_out) for frame in target.files[:2]}
    rows = []
    for target, is_held_out in zip(targets, held_out, strict=True):
        # A neighbor of the held-out pairs is left out, because it shares a frame with them.
        if is_held_out or held_frames.isdisjoint(target.files[:2]):
            split = "val" if is_held_out else "train"
            rows.append([*target.files, "kitti", "valid", f"{target.scene}/{split}", split])
    # The label losses skip ignored pixels, so the background needs a class.
    things = (SourceClass(*CLASSES[at], at) for at in THINGS)
    background = SourceClass(IGNORE_LABEL, "background", (0, 0, 0), BACKGROUND)
    write_classes(root / CLASSES_FILE, [*things, background], by_color=False)
    write_text(root / TABLE, format_csv([_COLUMNS, *rows]))
    inform(f"targets: {len(rows) - sum(held_out)} pairs to train on and {sum(held_out)} held out{others}")


def _limit_still_pairs(targets: Sequence[_Target]) -> list[_Target]:
    """Keep one still pair for four that move. A network that sees mostly still images predicts no motion."""
    still = [at for at, target in enumerate(targets) if not target.is_moving]
    kept = set(spread(still, (len(targets) - len(still)) // 4))
    return [target for at, target in enumerate(targets) if target.is_moving or at in kept]


def _read_targets(root: Path, folder: Path) -> Iterator[tuple[str, _Target | None]]:
    """Yield for each pair of a folder "moving" or a key of `_OUTCOMES`, and its target if it is usable."""
    moments = read_moments(folder)
    table = folder / "flow" / f"frames{FORMATS['pairs'].ending}"
    for row in read_table(table):
        name = row["name"]
        status = row["status"]
        if status not in ("driving", "standing", "unknown"):
            yield "repeated" if status == "repeated" else "unreliable", None
            continue
        motion_px = _write_valid_mask(folder, name)
        if status == "standing":
            outcome = "standing"
        elif motion_px is None:
            outcome = "unreliable"
        else:
            outcome = "moving" if motion_px >= MIN_MOTION_PX else "slow"
        if motion_px is None:
            yield outcome, None
            continue
        files = [file.relative_to(root).as_posix() if file.exists() else "" for file in _files(folder, name)]
        yield outcome, _Target(files, folder.relative_to(root).as_posix(), moments[name], outcome == "moving")


class _PairFiles(NamedTuple):
    image1: Path
    image2: Path
    flow: Path
    valid: Path
    labels1: Path
    labels2: Path


def _files(folder: Path, name: str) -> _PairFiles:
    next_name = f"{int(name) + 1:06d}"
    return _PairFiles(
        folder / f"frames/{name}.png",
        folder / f"frames/{next_name}.png",
        folder / f"flow/{name}{FORMATS['kitti'].ending}",
        folder / f"flow/{name}_valid.png",
        folder / f"labels/classes/{name}.png",
        folder / f"labels/classes/{next_name}.png",
    )


def _write_valid_mask(folder: Path, name: str) -> float | None:
    """Write the mask of a pair's confident pixels, and return their motion, or None if they are too few."""
    files = _files(folder, name)
    flow, valid = read_flow(files.flow, "kitti")
    valid &= read_ids(folder / f"flow/{name}{FORMATS['confidence'].ending}") > 255 * MIN_CONFIDENCE
    if valid.mean() < MIN_CONFIDENT_FRAC:
        return None
    write_mask(files.valid, valid)
    return float(np.quantile(np.linalg.norm(flow[valid][::16], axis=1), 0.75))
