"""Choose the pairs of some drives, and copy their frames and objects at a size that suits training."""

import math
from collections.abc import Iterator, Sequence
from itertools import accumulate, pairwise
from pathlib import Path

import cv2
import numpy as np
import torch
from tqdm import tqdm

from semraft.data.files.pictures import write_ids, write_image, write_palette
from semraft.data.frames import FramePair, FramePairs
from semraft.data.frames.reading import pairs_at
from semraft.data.labels.class_table import COMMON
from semraft.data.labels.taxonomy import PALETTE
from semraft.notices import warn
from semraft.objects import Instances, ObjectOptions, ObjectSource, Tracker, open_objects
from semraft.objects.labeling.class_names import common_class
from semraft.ops.classes import THINGS
from semraft.sample import IGNORE_LABEL, spread
from semraft.sequence.clips import Clip

MAX_SIDE_PX = 1280
"""Larger frames are reduced, so that a training crop shows enough of the scene."""
STRETCH_PAIRS = 25
"""Long drives are sampled in stretches, because the refinement learns from consecutive pairs."""


def choose_stretches(inputs: Sequence[FramePairs], most_pairs: int) -> list[list[tuple[int, range]]]:
    """Spread about `most_pairs` pairs over the inputs, as each one's sequence numbers and pair ranges."""
    stretches = [
        (number, sequence, range(start, min(start + STRETCH_PAIRS, stop)))
        for number, found in enumerate(inputs)
        for sequence, (first, stop) in enumerate(
            pairwise(accumulate(found.lengths or [found.count], initial=0))
        )
        for start in range(first, stop, STRETCH_PAIRS)
    ]
    fraction = most_pairs / sum(found.count for found in inputs)
    chosen = spread(stretches, math.ceil(fraction * len(stretches)))
    return [[(sequence, pairs) for of, sequence, pairs in chosen if of == at] for at in range(len(inputs))]


def copy_frames(
    clip: Clip,
    stretches: Sequence[tuple[int, range]],
    out: Path,
    objects: str,
    options: ObjectOptions,
    device: torch.device,
) -> None:
    """Write the folders `frames`, and with objects `labels`, below one folder for each camera and size."""
    source: ObjectSource | None = None
    tracker, last, number = Tracker(), ("", out), 0
    for sequence, pair in _read_stretches(clip, stretches):
        height, width = pair.image1.shape[:2]
        scale = min(1.0, MAX_SIDE_PX / max(height, width))
        size, folder = (round(width * scale), round(height * scale)), out / f"{sequence}-{width}x{height}"
        new = [pair.image2]
        if (pair.name, folder) != last:  # A skipped number keeps the frames around a gap from forming a pair.
            new, number = [pair.image1, pair.image2], number + 1
            tracker.reset()
        (folder / "frames").mkdir(parents=True, exist_ok=True)
        for image in new:
            number += 1
            write_image(
                folder / f"frames/{number:06d}.png", cv2.resize(image, size, interpolation=cv2.INTER_AREA)
            )
        last = pair.name2, folder
        if objects:
            source = source or open_objects(objects, clip.frames((height, width)), options, device)
            _write_labels(
                folder / "labels", number - 1, tracker.follow(source, pair.source, pair.image1), size
            )
    if source is not None:
        source.finish()


def _read_stretches(clip: Clip, stretches: Sequence[tuple[int, range]]) -> Iterator[tuple[int, FramePair]]:
    with tqdm(total=sum(len(pairs) for _, pairs in stretches), desc=clip.name, unit="pair") as progress:
        lost = progress.total
        for sequence, pairs in stretches:
            for pair in pairs_at(clip.found, clip.cut, pairs.start, len(pairs)):
                lost -= 1
                progress.update()
                yield sequence, pair
    if lost:
        warn(f"{clip.inputs[0]}: {lost} pairs are left out, because a frame is corrupt or has another size")


def _write_labels(folder: Path, number: int, found: Instances, size: tuple[int, int]) -> None:
    """Write objects as `semraft label` does. Those of an unknown class count as cars."""
    known = map(common_class, found.classes or [""] * found.count)
    classes = np.array([IGNORE_LABEL, *(one if one in THINGS else COMMON["car"] for one in known)], np.uint8)
    ids = cv2.resize(found.ids, size, interpolation=cv2.INTER_NEAREST_EXACT)
    for kind in ("classes", "instances"):
        (folder / kind).mkdir(parents=True, exist_ok=True)
    write_palette(folder / f"classes/{number:06d}.png", classes[ids], PALETTE)
    write_ids(folder / f"instances/{number:06d}.png", ids)
