"""Score a sequence against its own last pair, on all pixels and on the objects, for drives.md.

    python -m benchmarks.results.history --data FOLDER [--modes default fast] [--store]

A `Stream` gets all frames of a clip, and only its last pair is scored. `semraft.predict` gets only that pair.
The objects of KITTI 2015 are the people and vehicles of its masks, including parked ones. The objects of a
synthetic drive are its moving pixels. The drives of the seeds 1 and 2 guided the settings. The mode
`forgetful` is a control, in which each pair must find its moving objects again.
"""

import argparse
import warnings
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from itertools import count, islice
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import cv2
import numpy as np
import torch
from benchmarks.results.tables import (
    Table,
    add_store_option,
    format_cell,
    print_header,
    print_row,
    report_table,
)
from benchmarks.tools.footage import draw_footage, drive

import semraft
from semraft.inference.estimator.scene.traffic.stage import add_traffic
from semraft.inference.objects.sources import open_objects
from semraft.sample import Flow, Image, Mask

FRAMES_PER_S = 10.0
FIRST_OBJECT_CLASS = 24
"""KITTI uses the ids of Cityscapes, in which people and vehicles come last."""
SIZE = 256, 768
FRAMES = 6
MIN_MOVING_FRAC = 0.005
MODES = ["default", "forgetful", "fast", "detect"]
SCORES = ["all pixels, pair", "all pixels, sequence", "objects, pair", "objects, sequence"]


class Clip(NamedTuple):
    """Consecutive frames, and the ground truth of their last pair."""

    name: str
    frames: list[Image]
    flow: Flow
    valid: Mask
    objects: Mask


def read_kitti_clips(data: Path, year: str) -> Iterator[Clip]:
    """Yield the pairs of one KITTI benchmark whose earlier frames are in `kitti_history`."""
    history = data / "kitti_history" / year
    pairs = data / {"2012": "kitti2012", "2015": "kitti2015_pairs"}[year] / "training"
    for name in sorted({file.stem.partition("_")[0] for file in history.iterdir()}):
        files = [*sorted(history.glob(f"{name}_*")), *sorted(pairs.glob(f"image_[02]/{name}_*"))]
        flow, valid = semraft.read_flow(pairs / "flow_occ" / f"{name}_10.png", encoding="kitti")
        objects = np.zeros_like(valid)
        if (labels := pairs / "instance" / f"{name}_10.png").exists():
            objects = cv2.imread(str(labels), cv2.IMREAD_UNCHANGED) >> 8 >= FIRST_OBJECT_CLASS
        yield Clip(name, [semraft.read_image(file) for file in files], flow, valid, valid & objects)


def render_clips(seed: int) -> Iterator[Clip]:
    """Yield synthetic drives of all kinds that end with traffic in view, at KITTI's frame rate."""
    for index in count():
        footage = replace(draw_footage(seed, index), frames_per_s=FRAMES_PER_S)
        if footage.motion.speed > 20:  # A freeway is filmed at a higher rate.
            continue
        samples = [pair.sample for pair in drive(seed, index, SIZE, "val", frames=FRAMES, footage=footage)]
        last = samples[-1]
        if (moving := last.valid & last.moving1).mean() > MIN_MOVING_FRAC:
            frames = [*(sample.image1 for sample in samples), last.image2]
            yield Clip(str(index), frames, last.flow, last.valid, moving)


def score_clip(model: torch.nn.Module, clip: Clip, mode: str) -> list[float | None]:
    """Return the Fl of each of `SCORES`, in percent."""
    stream = semraft.Stream(
        model, "detect" if mode == "detect" else None, fast=mode == "fast", frames_per_s=FRAMES_PER_S
    )
    forgetting = patch(
        "semraft.inference.estimator.step.add_traffic", lambda proposals, _: add_traffic(proposals, ())
    )
    with forgetting if mode == "forgetful" else nullcontext():
        *_, last = map(stream.push, clip.frames)
    image1, image2 = clip.frames[-2:]
    objects = open_objects("detect", None).instances(0, image1) if mode == "detect" else None
    pair_flow = semraft.predict(model, image1, image2, objects=objects, fast=mode == "fast")
    return [
        semraft.evaluate_flow(flow, clip.flow, scored)["fl"] if scored.any() else None
        for scored in (clip.valid, clip.objects)
        for flow in (pair_flow, last.flow)
    ]


def score_clips(model: torch.nn.Module, clips: list[Clip], mode: str) -> list[float | None]:
    """Print the scores of each clip, and return their means."""
    print_header(mode, *SCORES)
    rows = []
    for clip in clips:
        rows.append(score_clip(model, clip, mode))
        print_row(clip.name, *(format_cell(score, ".1f") for score in rows[-1]))
    return [None if None in column else np.mean(column) for column in zip(*rows, strict=True)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--modes", nargs="+", choices=MODES, default=MODES)
    parser.add_argument("--drives", type=int, default=40, help="number of synthetic drives")
    parser.add_argument("--seed", type=int, default=3, help="seed of the synthetic drives")
    add_store_option(parser)
    options = parser.parse_args()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    groups = {f"KITTI {year}": list(read_kitti_clips(options.data, year)) for year in ("2012", "2015")}
    groups["synthetic"] = list(islice(render_clips(options.seed), options.drives))
    model = semraft.load()
    rows = [
        [f"{name}, {len(clips)} clips, {mode}", *score_clips(model, clips, mode)]
        for name, clips in groups.items()
        for mode in options.modes
        if clips and (mode != "detect" or name == "KITTI 2015")
    ]
    report_table("history", Table(dict.fromkeys(["Fl, %", *SCORES], ".1f"), rows), options.store)


if __name__ == "__main__":
    main()
