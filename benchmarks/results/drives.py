"""Score real drives as sequences and as independent pairs, for benchmarks/results/drives.md.

    python -m benchmarks.results.drives --data FOLDER [--fast] [--whole-clip] [--store]

FOLDER holds `cameras`. The pairs go through the steps of `semraft predict`, with its warm-up. Without
`--whole-clip`, only the second before the highway's ground truth is read.
"""

import argparse
import io
import os
import random
import time
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from pathlib import Path

os.environ.setdefault("OMP_NUM_THREADS", "1")

import av
import cv2
import numpy as np
import torch
from benchmarks.results.real_pairs import ddad_pairs, highway_pairs
from benchmarks.results.tables import Table, add_store_option, report_table

import semraft
from semraft import runtime
from semraft.data.files.pictures import read_image
from semraft.data.frames import FramePair
from semraft.data.synthetic.world.dashcam import draw_cockpit
from semraft.inference.estimator.camera.follower import ENOUGH_PAIRS
from semraft.inference.jobs.steps import Steps
from semraft.inference.stream.feed import Feed
from semraft.inference.stream.options import StreamOptions
from semraft.sample import FlowSample, Image, Mask
from semraft.sample.geometry.sizes import resize_mask
from semraft.sample.geometry.types import Scene

HIGHWAY_RATE, CAMERAS_RATE = 25.0, 10.0


def to_pairs(frames: Sequence[Image], rate: float) -> list[FramePair]:
    return [
        FramePair(str(number), *images, str(number + 1), number, number / rate, 1 / rate)
        for number, images in enumerate(pairwise(frames))
    ]


def solve(
    frames: Sequence[Image], wanted: Collection[int], options: StreamOptions, rate: float = HIGHWAY_RATE
) -> Iterator[Scene]:
    """Yield the scenes of the wanted pairs. Of the others, only the two before one are refined."""
    network = semraft.load()
    steps = Steps(Feed(network, options, options.resolve(network, "")))
    steps.feed.pinhole_for(frames[0])
    pairs = to_pairs(frames, rate)
    if steps.feed.is_drive:
        steps.warm_up(pairs[0], pairs)
    for number, pair in enumerate(pairs[: max(wanted) + 1]):
        task = steps.track(steps.observe(pair))
        if number in wanted:
            yield steps.solve(task).scene
        elif any(number + ahead in wanted for ahead in (1, 2)) and steps.feed.is_drive:
            steps.solve(task)
        else:
            task.release()


def behind_a_windshield(frames: Sequence[Image]) -> tuple[list[Image], Mask]:
    """Add reflections, text, bars and a glossy hood, compress with H.264, and return the opaque parts."""
    cockpit = draw_cockpit(random.Random(21), frames[0].shape[:2], ("hood", "text", "bars"), reflections=0.35)
    covered = (cockpit.cover(frame.astype(np.float32)).clip(0, 255).astype(np.uint8) for frame in frames)
    return compress([cockpit.record(image) for image in covered], quality=26), cockpit.fixed


def compress(frames: Sequence[Image], quality: int) -> list[Image]:
    """Pass frames through H.264 with a constant rate factor."""
    with av.open(file := io.BytesIO(), "w", "mp4") as video:
        stream = video.add_stream("libx264", 25, {"crf": str(quality), "preset": "veryfast", "threads": "1"})
        stream.codec_context.height, stream.codec_context.width = frames[0].shape[:2]
        for frame in frames:
            video.mux(stream.encode(av.VideoFrame.from_ndarray(frame, format="rgb24")))
        video.mux(stream.encode(None))
    return decode(io.BytesIO(file.getvalue()))


def decode(file: str | io.BytesIO) -> list[Image]:
    with av.open(file) as video:
        return [frame.to_ndarray(format="rgb24") for frame in video.decode(video=0)]


def mean_length(flow: np.ndarray, where: Mask) -> float:
    return float(np.linalg.norm(flow[where], axis=1).mean())


def read_mask(path: Path, size: tuple[int, ...]) -> Mask:
    return resize_mask(read_image(path)[..., 0] > 0, size) if path.exists() else np.zeros(size, bool)


def score_highway(clip: list[Image], truths: list[FlowSample], options: StreamOptions) -> dict[str, float]:
    first = int(truths[0].scene)
    frames = clip[first - ENOUGH_PAIRS : first + len(truths) + 1]
    covered, fixed = behind_a_windshield(frames)
    plain, veiled = (
        list(solve(images, range(ENOUGH_PAIRS, len(frames)), options)) for images in (frames, covered)
    )

    def road_error(scenes: list[Scene], visible: Mask | bool) -> float:
        pairs = zip(scenes, truths, strict=True)
        errors = [mean_length(scene.flow - truth.flow, truth.valid & visible) for scene, truth in pairs]
        return np.mean(errors)

    return {
        "highway, EPE on the road (px)": road_error(plain, True),
        "the same behind a simulated windshield (px)": road_error(veiled, ~fixed),
        "flow on that windshield's opaque parts, which should be zero (px)": np.mean(
            [mean_length(scene.flow, fixed) for scene in veiled]
        ),
    }


def score_whole_clip(clip: list[Image], truth: FlowSample, options: StreamOptions) -> dict[str, float]:
    """Compare every pair with one pair's ground truth, since the speed is nearly constant, and time them."""
    dis, errors, seconds = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM), [], np.zeros(2)
    grays = [cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (truth.image1, truth.image2)]
    start = time.process_time()
    for scene in solve(clip, range(len(clip)), options):
        solved = time.process_time()
        dis.calc(*grays, None)
        seconds += solved - start, time.process_time() - solved
        errors.append(
            mean_length(scene.flow - truth.flow, truth.valid) / mean_length(truth.flow, truth.valid)
        )
        start = time.process_time()
    return {
        "highway, pairs within 25 % of that road (%)": 100 * np.mean(np.array(errors) < 0.25),
        "CPU time per pair, in units of DIS": seconds[0] / seconds[1],
    }


def score_cameras(data: Path, options: StreamOptions) -> dict[str, float]:
    folder = data / "cameras" / "bdd_day"
    frames = [read_image(path) for path in sorted(folder.glob("*.jpg"))]
    hood = read_mask(folder / "ego.png", frames[0].shape[:2])
    on_hood = np.mean([mean_length(scene.flow, hood) for scene in solve(frames, range(len(frames)), options)])
    samples, outliers, marked, recall_pct = list(ddad_pairs(data)), [], [], 0.0
    for first, second in zip(samples[::2], samples[1::2], strict=True):
        (scene,) = solve([first.image1, second.image1, second.image2], {1}, options, CAMERAS_RATE)
        folder, size = data / "cameras" / second.scene, second.valid.shape
        if "standing" in second.scene:
            recall_pct = 100 * scene.moving[read_mask(max(folder.glob("moving/*.png")), size)].mean()
        else:
            outliers.append(semraft.evaluate_flow(scene.flow, second.flow, second.valid)["fl"])
            marked.append(100 * scene.moving[~read_mask(folder / "ego.png", size)].mean())
    return {
        "flow on the hood of BDD100K, which should be zero (px)": on_hood,
        "six moving DDAD cameras, second pair, Fl (%)": np.mean(outliers),
        "pixels marked as moving in the worst of them (%)": max(marked),
        "points on crossing cars marked as moving, stationary DDAD camera (%)": recall_pct,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--fast", action="store_true", help="score the fast pipeline")
    parser.add_argument(
        "--whole-clip", action="store_true", help="also score and time every pair of the highway"
    )
    add_store_option(parser)
    arguments = parser.parse_args()
    if arguments.store and not arguments.fast:
        parser.error("the manual's table needs --fast")
    torch.set_num_threads(1), cv2.setNumThreads(1), runtime.keep_freed_memory()
    clip = decode(str(next(arguments.data.glob("cameras/udacity_highway/*.mp4"))))
    truths, columns = list(highway_pairs(arguments.data)), []
    for independent in (False, True):
        options = StreamOptions(fast=arguments.fast, independent=independent)
        columns.append(score_highway(clip, truths, options) | score_cameras(arguments.data, options))
        if arguments.whole_clip:
            columns[-1] |= score_whole_clip(clip, truths[1], options)
    rows = [[name, *(column[name] for column in columns)] for name in columns[0]]
    table = Table({"measure": "", "sequence": ".1f", "independent pairs": ".1f"}, rows)
    report_table("sequences", table, arguments.store)


if __name__ == "__main__":
    main()
