"""Score the flow of walking people and of corners over 14 pairs, on clips of JAAD.

    python -m benchmarks.results.walkers --data FOLDER [--methods dis FILE.pth] [--first-spans] [--store]

A walker moves by a pixel or two per frame, so no single pair would count it as an outlier. The scores
therefore add the flow up. docs/accuracy.md defines them.
"""

import argparse
import json
import warnings
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice, pairwise
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
from benchmarks.results.real_pairs import read_video
from benchmarks.results.tables import Table, add_store_option, report_table

import semraft
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import Flow, Image
from semraft.sample.geometry.derived import to_gray

FIRST = 15
"""The first scored frame. A drive learns its camera from the frames before it."""
SPAN = 14
WALKER_STRIDE = 5
WALKER_HEIGHT_FRAC, WALKER_MOTION_FRAC = 0.15, 0.25
CORNER_PX, CORNER_MOTION_FRAC = 3.0, 0.1
MAX_RETURN_PX = 0.5
MARGIN_PX = 8
HARD_CLIPS = "0027", "0046", "0053", "0283"
METHODS = {"dis": "DIS", "default": "the default", "fast": "`--fast`"}


class Person(NamedTuple):
    """A labeled action and box."""

    action: str
    left: float
    top: float
    right: float
    bottom: float

    @property
    def middle(self) -> float:
        return (self.left + self.right) / 2

    @property
    def height(self) -> float:
        return self.bottom - self.top

    @property
    def torso(self) -> tuple[slice, slice]:
        reach = 0.15 * (self.right - self.left)
        rows = slice(int(self.top + 0.2 * self.height), int(self.top + 0.5 * self.height) + 1)
        return rows, slice(int(self.middle - reach), int(self.middle + reach) + 1)


class Clip(NamedTuple):
    """The frames of a clip, and the people of each frame by their ids."""

    file: Path
    frames: list[Image]
    rate: float
    people: list[dict[str, Person]]


class Losses(NamedTuple):
    """Whether each span of a walker is lost, and the fraction of the corners that are."""

    walkers: list[bool]
    corners: float


def read_clip(data: Path, name: str, max_frames: int | None = None) -> Clip:
    """Read a clip from the folder of real data."""
    file = data / "walkers" / f"{name}.mp4"
    labels = json.loads(file.with_suffix(".json").read_text("utf-8"))["frames"][:max_frames]
    people = [{key: Person(*values) for key, values in label["people"].items()} for label in labels]
    return Clip(file, *read_video(file, 0, len(labels)), people)


def score_clip(clip: Clip, flows: Sequence[Flow]) -> Losses:
    """Score the flows of a clip's pairs from `FIRST` on."""
    stop = len(clip.frames) - SPAN

    def span(first: int) -> tuple[slice, Sequence[Flow]]:
        return slice(first, first + SPAN + 1), flows[first - FIRST : first - FIRST + SPAN]

    walkers = [
        is_lost
        for frames, some in map(span, range(FIRST, stop, WALKER_STRIDE))
        for is_lost in find_lost_walkers(clip.people[frames], some)
    ]
    corners = [
        find_lost_corners(track_corners(clip.frames[frames]), some).mean()
        for frames, some in map(span, range(FIRST, stop, SPAN))
    ]
    return Losses(walkers, float(np.mean(corners)))


def find_lost_walkers(people: Sequence[dict[str, Person]], flows: Sequence[Flow]) -> Iterator[bool]:
    """Yield for each person who walks through all frames whether the flow of the torso misses the box."""
    for key, person in people[0].items():
        if person.action == "walking" and all(key in frame for frame in people):
            walked_px = people[-1][key].middle - person.middle
            steps_px = (
                np.median(flow[*frame[key].torso, 0]) for frame, flow in zip(people, flows, strict=False)
            )
            limit_px = max(WALKER_HEIGHT_FRAC * person.height, WALKER_MOTION_FRAC * abs(walked_px))
            yield bool(abs(sum(steps_px) - walked_px) > limit_px)


def track_corners(frames: Sequence[Image]) -> np.ndarray:
    """Return the tracks (frames, corners, 2) that stay in the image and lead back to their start."""
    grays = list(map(to_gray, frames))
    tracks = _follow(grays, cv2.goodFeaturesToTrack(grays[0], 400, 0.02, 16)[:, 0])
    returns = np.linalg.norm(_follow(grays[::-1], tracks[-1])[-1] - tracks[0], axis=1) < MAX_RETURN_PX
    is_inside = (tracks > MARGIN_PX) & (tracks < np.subtract(grays[0].shape[::-1], MARGIN_PX + 1))
    return tracks[:, returns & is_inside.all(axis=(0, 2))]


def _follow(grays: Sequence[np.ndarray], starts: np.ndarray) -> np.ndarray:
    positions = [starts]
    for pair in pairwise(grays):
        positions.append(cv2.calcOpticalFlowPyrLK(*pair, positions[-1], None, winSize=(15, 15))[0])
    return np.array(positions)


def find_lost_corners(tracks: np.ndarray, flows: Sequence[Flow]) -> np.ndarray:
    """Return whether the flow along each track misses the track's end."""
    steps = (
        cv2.remap(flow, at[None], None, cv2.INTER_LINEAR)[0] for flow, at in zip(flows, tracks, strict=False)
    )
    motion = tracks[-1] - tracks[0]
    limits_px = np.maximum(CORNER_PX, CORNER_MOTION_FRAC * np.linalg.norm(motion, axis=1))
    return np.linalg.norm(sum(steps) - motion, axis=1) > limits_px


def predict_flows(clip: Clip, method: str) -> Iterable[Flow]:
    """Return the flows of a clip's pairs from `FIRST` on. Any other method is a file of plain weights."""
    pairs = pairwise(clip.frames[FIRST:])
    if method == "dis":
        return (opencv_flow(*pair) for pair in pairs)
    if method in METHODS:
        results = semraft.predict_video(semraft.load(), clip.file, fast=method == "fast")
        return (np.asarray(result.flow) for result in islice(results, FIRST, len(clip.frames) - 1))
    model = semraft.load(method)
    return (np.asarray(semraft.predict(model, *pair, finish="none", num_updates=12)) for pair in pairs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--methods", nargs="+", default=list(METHODS))
    parser.add_argument("--first-spans", action="store_true", help="Score one span of four hard clips.")
    add_store_option(parser)
    options = parser.parse_args()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    names = sorted(file.stem for file in options.data.glob("walkers/*.mp4"))
    names, max_frames = (HARD_CLIPS, FIRST + SPAN + 1) if options.first_spans else (names, None)
    rows = []
    for method in options.methods:
        clips = (read_clip(options.data, name, max_frames) for name in names)
        losses = [score_clip(clip, list(predict_flows(clip, method))) for clip in clips]
        walkers = [is_lost for clip in losses for is_lost in clip.walkers]
        title = METHODS.get(method, f"RAFT large, `{Path(method).name}`")
        rows.append([title, 100 * np.mean(walkers), 100 * np.mean([clip.corners for clip in losses])])
        print(method, len(walkers), "spans of walkers:", *rows[-1][1:], flush=True)
    table = Table({"lost, %": "", "walkers": ".1f", "corners": ".1f"}, rows)
    report_table("walkers-first-spans" if options.first_spans else "walkers", table, options.store)


if __name__ == "__main__":
    main()
