"""Score real ground truth as cheaper cameras would have filmed it, for benchmarks/results/cameras.md.

    python -m benchmarks.results.conditions --data FOLDER [--parts pairs night ...] [--store]

`benchmarks/tools/conditions.py` simulates the cameras, and `--conditions` varies their strengths. The
settings were chosen on every second pair of KITTI 2012, which `--tuning` scores. The tables have the others.

The dashcams have no ground truth, but the car always drives. The road counts as flowing in a pair if a patch
of the lane moves down by at least half as much as is usual in the stream.
"""

import argparse
import warnings
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np
import torch
from benchmarks.results import night
from benchmarks.results.accuracy import PUBLIC
from benchmarks.results.camera import read_folder
from benchmarks.results.history import FRAMES_PER_S, read_kitti_clips
from benchmarks.results.real_pairs import read_video
from benchmarks.results.tables import Cell, Table, add_store_option, print_row, report_table
from benchmarks.tools.assumed_scale import trusting_assumed_camera
from benchmarks.tools.conditions import MatchedClip, simulate

import semraft
from semraft import runtime
from semraft.inference.estimator.imaging.levels import Levels
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import Flow

CONDITIONS = [
    "clean",
    "dark",
    "haze",
    "backlight",
    "dusk",
    "night",
    "lens120",
    "shutter1",
    "codec",
    "lens120+shutter1+codec",
]
OF_STREAMS = ["clean", "dusk", "night", "lens120", "shutter1", "codec"]
METHODS = ["DIS", "`raft-small.pth`", "without the corrections", "`--fast`", "the default"]
CLIP_FRAMES = 5
RAW_PAIRS = {"0009": [24, 40], "0013": [50, 70, 120]}
"""The last pairs of the clips from KITTI raw. No setting was chosen on them."""
LANES = {
    "city": (0.75, 0.9),
    "night": (0.75, 0.88),
    "rain": (0.8, 0.95),
    "reflections": (0.66, 0.76),
    "freeway": (0.62, 0.72),
    "gentle_bend": (0.75, 0.9),
    "hills": (0.75, 0.95),
}
"""The rows of each dashcam's empty lane, as fractions of the height. The patch spans the middle tenth."""
LEARNING_FRAMES, SCORED_FRAMES = 20, 40


def read_pairs(root: Path, chosen: slice = slice(None)) -> Iterator[MatchedClip]:
    for file in sorted(root.glob("training/flow_occ/*"))[chosen]:
        name = file.stem.partition("_")[0]
        frames = [semraft.read_image(path) for path in sorted(root.glob(f"training/image_0/{name}_*"))]
        yield MatchedClip.from_flow(name, frames, *semraft.read_flow(file, encoding="kitti"))


def read_clips(data: Path) -> Iterator[MatchedClip]:
    for year in ("2012", "2015"):
        for clip in read_kitti_clips(data, year):
            yield MatchedClip.from_flow(clip.name, clip.frames[-CLIP_FRAMES:], clip.flow, clip.valid)
    for drive, numbers in RAW_PAIRS.items():
        files = sorted(data.glob(f"kitti_raw/*/*_{drive}_sync/image_02/data/*"))
        for number in numbers:
            frames = [semraft.read_image(file) for file in files[: number + 2][-CLIP_FRAMES:]]
            truth = semraft.read_flow(
                data / f"kitti_raw/reference/{drive}/{number:010d}.png", encoding="kitti"
            )
            yield MatchedClip.from_flow(f"{drive}{number}", frames, *truth)


def predict_uncorrected(model: torch.nn.Module, clip: MatchedClip) -> Flow:
    """Run the default method as if the frames had standard levels, a straight lens and a global shutter."""
    with (
        patch("semraft.inference.estimator.observation.measure_picture", return_value=Levels()),
        patch("semraft.inference.estimator.scene.ego_motion.shutter.MIN_SHIFT_PX", np.inf),
    ):
        return semraft.predict(model, *clip.frames, field_of_view=80)


def score_pairs(options: argparse.Namespace) -> Table:
    model = semraft.load()
    public = semraft.load(options.data / PUBLIC)

    def predict(method: str, clip: MatchedClip) -> Flow:
        if method == "DIS":
            return opencv_flow(*clip.frames)
        if method == "`raft-small.pth`":
            return semraft.predict(public, *clip.frames, num_updates=12, top_padding="none")
        if method == "without the corrections":
            return predict_uncorrected(model, clip)
        return semraft.predict(model, *clip.frames, fast=method == "`--fast`")

    def score(title: str, clips: list[MatchedClip]) -> list[Cell]:
        scores = [
            np.mean([clip.score(predict(method, clip)) for clip in clips]) for method in options.methods
        ]
        print_row(title, *np.round(scores, 2))
        return [title, *scores]

    chosen = slice(0 if options.tuning else 1, None, 2)
    pairs = list(read_pairs(options.data / "kitti2012_rebuilt", chosen))
    rows = [
        score(f"`{condition}`", [simulate(pair, condition, int(pair.name)) for pair in pairs])
        for condition in options.conditions or CONDITIONS
    ]
    rows.append(
        score("two pairs with KITTI's real lens", list(read_pairs(options.data / "kitti_unrectified")))
    )
    return Table(dict.fromkeys(["Fl, %", *options.methods], ".1f"), rows)


def score_streams(options: argparse.Namespace) -> Table:
    model = semraft.load()
    clips = list(read_clips(options.data))
    rows = []
    for condition in options.conditions or OF_STREAMS:
        pair_fl, stream_fl = np.zeros((2, len(clips)))
        for number, clean in enumerate(clips):
            clip = simulate(clean, condition, int(clean.name))
            *_, last = map(semraft.Stream(model, frames_per_s=FRAMES_PER_S).push, clip.frames)
            stream_fl[number] = clip.score(last.flow)
            pair_fl[number] = clip.score(semraft.predict(model, *clip.frames[-2:]))
        print_row(condition, pair_fl.round(1), stream_fl.round(1))
        rows.append([f"`{condition}`", pair_fl.mean(), stream_fl.mean(), (stream_fl - pair_fl).max()])
    columns = dict.fromkeys(["Fl, %", "the last pair", "a stream"], ".1f")
    return Table(columns | {"stream minus pair, in the worst clip": "+.1f"}, rows)


def measure_lane(name: str, flow: Flow) -> float:
    """Return the downward flow of a dashcam's lane."""
    height, width = flow.shape[:2]
    top, bottom = (round(height * frac) for frac in LANES[name])
    return float(np.median(flow[top:bottom, round(0.45 * width) : round(0.55 * width), 1]))


def check_dashcam(model: torch.nn.Module, file: Path) -> list[Cell]:
    frames, rate = read_video(file, 0, LEARNING_FRAMES + SCORED_FRAMES)
    stream = semraft.Stream(model, frames_per_s=rate)
    pairs = [pair for pair in islice(map(stream.push, frames), LEARNING_FRAMES, None) if not pair.is_repeated]
    stream_px = np.array([measure_lane(file.stem, pair.flow) for pair in pairs])
    flows = (semraft.predict(model, *frames[pair.frame : pair.frame + 2]) for pair in pairs[::2])
    single_px = np.array([measure_lane(file.stem, flow) for flow in flows])
    usual_px = np.median(stream_px)
    flowing = [100 * np.mean(flow_px > max(usual_px / 2, 1)) for flow_px in (stream_px, single_px)]
    return [file.stem, usual_px, *flowing, 100 * np.mean([pair.scene.moving.mean() for pair in pairs])]


def check_dashcams(options: argparse.Namespace) -> Table:
    rows = [check_dashcam(semraft.load(), options.data / f"dashcams/{name}.mp4") for name in LANES]
    columns = {
        "clip": "",
        "usual flow of the lane, px": "z.1f",
        "flowing in a stream, %": ".0f",
        "flowing in single pairs, %": ".0f",
        "pixels marked as moving, %": ".2f",
    }
    return Table(columns, rows)


@trusting_assumed_camera()
def score_night(options: argparse.Namespace) -> Table:
    model = semraft.load()
    frames = read_folder(options.data / "night_highway/frames")

    def score(**method: bool) -> dict[str, float]:
        stream = semraft.Stream(model, frames_per_s=night.RATE, **method)
        return night.score_results(options.data, list(map(stream.push, frames))[1:])

    with patch("semraft.inference.estimator.imaging.noise.MAX_NOISE", 0):
        scores = {"a stream that keeps the noise": score()}
    scores |= {
        "a stream": score(),
        "a fast stream": score(fast=True),
        "single pairs": score(independent=True),
    }
    columns = dict(zip(["method", *scores["a stream"]], ["", ".1f", ".1f", ".0f"], strict=True))
    return Table(columns, [[name, *row.values()] for name, row in scores.items()])


PARTS = {"pairs": score_pairs, "night": score_night, "streams": score_streams, "dashcams": check_dashcams}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--parts", nargs="+", choices=list(PARTS), default=list(PARTS))
    parser.add_argument("--conditions", nargs="+", help="such as lens90 or dark3+codec23")
    parser.add_argument(
        "--only-default", dest="methods", action="store_const", const=METHODS[-1:], default=METHODS
    )
    parser.add_argument("--tuning", action="store_true")
    add_store_option(parser)
    options = parser.parse_args()
    if options.store and (options.conditions or options.tuning or options.methods != METHODS):
        parser.error("--store needs the default conditions, methods and pairs")
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()
    for name in options.parts:
        report_table(f"conditions-{name}", PARTS[name](options), options.store)


if __name__ == "__main__":
    main()
