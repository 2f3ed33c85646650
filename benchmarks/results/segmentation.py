"""Score a decoder's classes in a video, for benchmarks/results/heads.md.

    python -m benchmarks.results.segmentation --data FOLDER --weights FILE [--parts alone control none ...]

FOLDER holds `camvid`, whose consecutive validation frames are segmented. FILE is a network with a decoder.

Flicker is the fraction of pixels whose class differs from the class of their match in the preceding frame.
The matches come from the network's backward flow, which the average does not use.
"""

import argparse
import copy
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import numpy as np
import torch
from benchmarks.results.tables import print_header, print_row

import semraft
from semraft.metrics import label_overlap
from semraft.models.network import FlowNetwork
from semraft.ops.classes import CLASSES
from semraft.sample import Flow, Image, Labels

VIDEO_PARTS = {
    "alone": "each frame alone",
    "control": "averaged without flow",
    "none": "averaged along the flow",
    "rigid": "the same with `--finish rigid`",
    "fast": "the same with `--fast`",
}
CAMVID_RATE = 15.0
MATCH_UPDATES = 8
"""The number of iterations of the flow that flicker is measured with."""


def segment_video(model: FlowNetwork, frames: Sequence[Image], part: str) -> list[Labels]:
    """Return the classes of each frame."""
    if part == "alone":
        return [semraft.segment(model, frame) for frame in frames]
    if part == "control":
        model = copy.deepcopy(model)
        model.validation_updates = 1
        for parameter in model.update_block.parameters():  # The flow then stays zero.
            torch.nn.init.zeros_(parameter)
    finish = "rigid" if part in ("rigid", "fast") else "none"
    stream = semraft.Stream(model, finish=finish, fast=part == "fast", frames_per_s=CAMVID_RATE)
    stream.push(frames[0])
    first = stream.push(frames[1])
    return [first.labels1, first.labels2, *(stream.push(frame).labels2 for frame in frames[2:])]


def backward_flows(model: FlowNetwork, frames: Sequence[Image]) -> list[Flow]:
    """Return the flow from each frame to the frame before it."""
    return [
        semraft.predict(model, second, first, MATCH_UPDATES, finish="none")
        for first, second in pairwise(frames)
    ]


def flicker_pct(labels: Sequence[Labels], backward: Sequence[Flow]) -> float:
    """Return the mean flicker of all pairs."""
    fractions = []
    for (first, second), flow in zip(pairwise(labels), backward, strict=True):
        moved, inside = semraft.warp(first, flow, mode="nearest")
        fractions.append((moved != second)[inside].mean())
    return 100 * float(np.mean(fractions))


def miou_pct(labels: Sequence[Labels], ground_truth: Sequence[Labels]) -> float:
    """Return the mean IoU of the classes that occur in the ground truth."""
    true = np.concatenate(ground_truth)
    ratios = label_overlap(np.concatenate(labels), true, [entry.name for entry in CLASSES]).values()
    return float(np.mean([total / count for label, (count, total) in enumerate(ratios) if label in true]))


def score_video(model: FlowNetwork, data: Path, parts: Sequence[str]) -> None:
    """Print one row for each way to segment the video."""
    samples = list(semraft.open_dataset("camvid", data / "camvid", "val"))
    frames = [sample.image1 for sample in samples]
    ground_truth = [sample.labels1 for sample in samples]
    backward = backward_flows(model, frames)
    print_header("classes", "mIoU, %", "flicker, %")
    print_row("ground truth", 100, f"{flicker_pct(ground_truth, backward):.2f}")
    for part in parts:
        labels = segment_video(model, frames, part)
        scores = f"{miou_pct(labels, ground_truth):.1f}", f"{flicker_pct(labels, backward):.2f}"
        print_row(VIDEO_PARTS[part], *scores)


def main() -> None:
    """Run the parts that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--weights", required=True)
    parser.add_argument("--parts", nargs="+", choices=VIDEO_PARTS, default=list(VIDEO_PARTS))
    options = parser.parse_args()
    model = semraft.load(options.weights, device="auto")
    score_video(model, options.data, options.parts)


if __name__ == "__main__":
    main()
