"""Choose the pairs of some drives, and copy their frames and objects at a size that suits training."""

import json
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import accumulate, pairwise
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
import torch

from semraft.config.label_models import ObjectOptions
from semraft.data.files.pictures import write_ids, write_image, write_palette
from semraft.data.frames import FramePair, FramePairs
from semraft.data.frames.reading import pairs_at
from semraft.data.frames.sequences import numbered_pairs
from semraft.data.labels.class_table import COMMON
from semraft.data.labels.synonyms import common_class
from semraft.data.labels.taxonomy import PALETTE
from semraft.inference.estimator.tracking.tracker import Tracker
from semraft.inference.jobs.clips import Clip
from semraft.inference.objects.sources import ObjectSource, open_objects
from semraft.inference.objects.traffic import follow_source
from semraft.inference.targets.held_out import Moment, Span
from semraft.ops.classes import THINGS
from semraft.sample import IGNORE_LABEL, Image, spread
from semraft.sample.instances import Instances
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json, validate_schema
from semraft.system.notices import warn
from semraft.system.progress_bar import ProgressBar

MAX_SIDE_PX = 1280
"""Larger frames are reduced, so that a training crop shows enough of the scene."""
STRETCH_PAIRS = 25
"""Long drives are sampled in stretches, because the refinement learns from consecutive pairs."""
TIMES = "times.txt"
"""The file beside the copied frames from which a job reads their times."""
MOMENTS = "moments.json"
"""The file beside the copied frames with the `Moment` of each pair, by the name of its first copy."""


class Stretch(NamedTuple):
    """Consecutive pairs of one sequence of an input, by their indices in the input."""

    sequence: int
    start: int
    stop: int


@dataclass(frozen=True)
class Drive:
    """An input, the pairs that are chosen from it, and its objects."""

    clip: Clip
    stretches: Sequence[Stretch]
    objects: str = ""
    object_options: ObjectOptions = ObjectOptions()
    device: torch.device | str = "cpu"

    @cached_property
    def source(self) -> ObjectSource | None:
        """The source of the objects, or None if there are none or no pair can be read."""
        if not self.objects or (first := next(self.clip.frame_pairs.pairs, None)) is None:
            return None
        frames = self.clip.frames(first.image1.shape[:2])
        return open_objects(self.objects, frames, self.object_options, self.device)


def choose_stretches(inputs: Sequence[FramePairs], most_pairs: int) -> list[list[Stretch]]:
    """Spread about `most_pairs` pairs over the inputs, and return the stretches of each."""
    stretches = []
    for number, frame_pairs in enumerate(inputs):
        ends = accumulate(frame_pairs.lengths or [frame_pairs.count], initial=0)
        for sequence, (first, stop) in enumerate(pairwise(ends)):
            for start in range(first, stop, STRETCH_PAIRS):
                stretches.append((number, Stretch(sequence, start, min(start + STRETCH_PAIRS, stop))))
    fraction = most_pairs / sum(frame_pairs.count for frame_pairs in inputs)
    chosen = spread(stretches, math.ceil(fraction * len(stretches)))
    return [[stretch for owner, stretch in chosen if owner == number] for number in range(len(inputs))]


def copy_frames(drive: Drive, out: Path) -> None:
    """Write the frames, their times and their labels below one folder for each camera and size."""
    numbers = _numbers_in_names(drive.clip.frame_pairs)
    tracker = Tracker()
    copies: dict[Path, _Copies] = {}
    for sequence, pair in _read_stretches(drive):
        folder = out / _folder_name(sequence, pair)
        if folder not in copies:
            copies[folder] = _Copies(folder, *pair.image1.shape[:2])
        copy = copies[folder]
        if not copy.continues_with(pair):
            tracker.reset()
        number = copy.add(pair, _find_moment(pair, numbers))
        if drive.source is not None:
            instances = follow_source(drive.source, tracker, pair.source, pair.image1)
            _write_labels(folder / "labels", number, instances, copy.size)
    for copy in copies.values():
        copy.write_times()
    if copies and drive.source is not None:
        drive.source.finish()


def list_copies(out: Path) -> list[Path]:
    """Return the folders that `copy_frames` has written."""
    return sorted(frames.parent for frames in out.glob("*/frames"))


def first_original(drive: Drive, folder: Path) -> FramePair:
    """Return the first pair of the input that has the camera and the size of a folder of `copy_frames`."""
    clip = drive.clip
    sequence = int(folder.name.partition("-")[0])
    starts = [
        clip.sequences[sequence].start,
        *(stretch.start for stretch in drive.stretches if stretch.sequence == sequence),
    ]
    for start in starts:
        for pair in pairs_at(clip.frame_pairs, clip.cut, start, STRETCH_PAIRS):
            if _folder_name(sequence, pair) == folder.name:
                return pair
    raise ValueError(f"{clip.inputs[0]} has changed since {folder} was copied from it: delete that run")


def _folder_name(sequence: int, pair: FramePair) -> str:
    height, width = pair.image1.shape[:2]
    return f"{sequence}-{width}x{height}"


class _Copies:
    """The reduced frames of one camera. A number is skipped at a gap, so that no pair spans it."""

    def __init__(self, folder: Path, height: int, width: int) -> None:
        scale = min(1.0, MAX_SIDE_PX / max(height, width))
        self.size = round(width * scale), round(height * scale)
        self._folder = folder
        self._times_s: list[float | None] = [None]
        """The time of each number so far."""
        self._moments: dict[str, Moment] = {}
        self._last_name: str | None = None
        (folder / "frames").mkdir(parents=True)

    def continues_with(self, pair: FramePair) -> bool:
        """Return whether a pair starts with the last copied frame."""
        return pair.name == self._last_name

    def add(self, pair: FramePair, moment: Moment) -> int:
        """Copy the new frames of a pair, and return the number of its first frame."""
        if not self.continues_with(pair):
            self._times_s.append(None)
            self._write(pair.image1, pair.time_s)
        number = len(self._times_s) - 1
        self._write(pair.image2, _end_s(pair))
        self._moments[f"{number:06d}"] = moment
        self._last_name = pair.name2
        return number

    def _write(self, image: Image, time_s: float | None) -> None:
        reduced = cv2.resize(image, self.size, interpolation=cv2.INTER_AREA)
        write_image(self._folder / f"frames/{len(self._times_s):06d}.png", reduced)
        self._times_s.append(time_s)

    def write_times(self) -> None:
        """Write `MOMENTS`, and `TIMES` if the input has times."""
        write_text(self._folder / MOMENTS, json.dumps(self._moments))
        if any(self._times_s):
            lines = ("\n" if time_s is None else f"{time_s:.9f}\n" for time_s in self._times_s)
            write_text(self._folder / TIMES, "".join(lines))


def read_moments(folder: Path) -> dict[str, Moment]:
    """Return the moment of each pair of a folder of `copy_frames`, by the name of its first copy."""
    if (folder / MOMENTS).exists():
        stored = read_json(folder / MOMENTS, dict)
        return {name: validate_schema(folder / MOMENTS, moment, Moment) for name, moment in stored.items()}
    # Release 0.4.0 kept only the order of the frames.
    names = sorted(frame.stem for frame in folder.glob("frames/*.png"))
    return {name: Moment(name, {"number": (at, at + 1)}) for at, name in enumerate(names)}


def _end_s(pair: FramePair) -> float | None:
    return None if pair.time_s is None or pair.duration_s is None else pair.time_s + pair.duration_s


def _numbers_in_names(frame_pairs: FramePairs) -> dict[Path, int]:
    sequences = numbered_pairs(list(frame_pairs.names))
    return {frame.path: frame.number for pairs in sequences for pair in pairs for frame in pair}


def _find_moment(pair: FramePair, numbers: dict[Path, int]) -> Moment:
    """Return when a pair was taken. The numbers in names stay the same if a camera lacks some frames."""
    spans: dict[str, Span] = {}
    if pair.time_s is not None and (end_s := _end_s(pair)) is not None:
        spans["seconds"] = pair.origin_s + pair.time_s, pair.origin_s + end_s
    if isinstance(pair.source, int):
        spans = spans or {"number": (pair.source, pair.source + 1)}
    elif pair.source in numbers and pair.file2 in numbers:
        spans["number"] = numbers[pair.source], numbers[pair.file2]
    return Moment(Path(pair.name).name, spans)


def _read_stretches(drive: Drive) -> Iterator[tuple[int, FramePair]]:
    clip = drive.clip
    lost = sum(stretch.stop - stretch.start for stretch in drive.stretches)
    with ProgressBar(total=lost, desc=clip.name, unit="pair") as progress:
        for sequence, start, stop in drive.stretches:
            for pair in pairs_at(clip.frame_pairs, clip.cut, start, stop - start):
                lost -= 1
                progress.update()
                yield sequence, pair
    if lost:
        warn(f"{clip.inputs[0]}: {lost} pairs are left out, because a frame is corrupt or has another size")


def _write_labels(folder: Path, number: int, instances: Instances, size: tuple[int, int]) -> None:
    """Write objects as `semraft label` does. Those of an unknown class count as cars."""
    labels = map(common_class, instances.classes or [""] * instances.count)
    classes = np.array(
        [IGNORE_LABEL, *(label if label in THINGS else COMMON["car"] for label in labels)], np.uint8
    )
    ids: np.ndarray = cv2.resize(instances.ids, size, interpolation=cv2.INTER_NEAREST_EXACT)
    for kind in ("classes", "instances"):
        (folder / kind).mkdir(parents=True, exist_ok=True)
    write_palette(folder / f"classes/{number:06d}.png", classes[ids], PALETTE)
    write_ids(folder / f"instances/{number:06d}.png", ids)
