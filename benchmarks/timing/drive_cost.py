"""Measure what a drive costs, with its accuracy, for docs/performance.md.

    python -m benchmarks.timing.drive_cost --data FOLDER [--parts stream ...] [--release] [--pairs N]

FOLDER holds `kitti_raw`, `dashcams` and `cameras`. Every second pair of KITTI is scored. The unit is the CPU
time of OpenCV's DIS (medium) on the same full frames. All methods take turns, pair by pair.

    stream  `Stream(fast=True)` on one thread; with `--release`, beside release 0.9.0 from the git history;
            `--store` replaces the manual's table
    job     a job with the flow, both tables and the overlay
    live    frames per second and the slowest push at several working sizes, on an idle machine;
            with `--release`, in turn with that release
    cores   a job on two cores against one, on an idle machine
    plot    time against Fl, as a picture; `--public` adds the authors' `raft-small.pth`

Once the road plane is known, traffic is searched for only near the ground. `--fast` then runs DIS at a third
to a half of the size. Without labels, it also selects at half the size and skips the subpixel refinement.
"""

import argparse
import os
import pickle
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import av
import cv2
import numpy as np
from benchmarks.results import camera
from benchmarks.results.tables import (
    Cell,
    Table,
    add_store_option,
    load_tables,
    print_header,
    print_row,
    report_table,
)
from benchmarks.timing import video_job

import semraft
from semraft import runtime
from semraft.data.datasets.kitti_raw import IMAGES, RawDrive
from semraft.data.files.pictures import read_image
from semraft.sample import FlowSample

ROOT, RELEASE = Path(__file__).parents[2], "0bb8fdbc"
WARM_UP_FRAMES = 5
COLORS = "#666", "#0072b2", "#009e73", "#d55e00"
PRESETS = {
    "ultrafast": cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST,
    "fast": cv2.DISOPTICAL_FLOW_PRESET_FAST,
    "medium": cv2.DISOPTICAL_FLOW_PRESET_MEDIUM,
}
STREAM = """
import pickle, sys, time, cv2, semraft
pipe, sys.stdout = sys.stdout.buffer, sys.stderr
if sys.argv[1] == "1":
    cv2.setNumThreads(1)
model = semraft.load()
while sys.stdin.buffer.peek():
    message = pickle.load(sys.stdin.buffer)
    if isinstance(message, dict):
        stream = semraft.Stream(model, **message)
        continue
    cpu_s, wall_s = time.process_time(), time.perf_counter()
    result = stream.push(message)
    times = time.process_time() - cpu_s, time.perf_counter() - wall_s
    pickle.dump((result and result.flow.view(type(message)), *times), pipe)
    pipe.flush()
"""
"""The program of a process that runs the streams of one version."""


class Clip(NamedTuple):
    name: str
    frames: list[np.ndarray]
    frames_per_s: float
    references: dict[int, FlowSample]
    camera: dict[str, object]
    """The options that describe the camera."""


class Cost(NamedTuple):
    """The times of all pairs, and the EPE and Fl of those that have a reference."""

    cpu_s: list[float]
    wall_s: list[float]
    dis_s: list[float]
    scores: list[tuple[float, float]]

    @property
    def in_dis(self) -> float:
        return float(np.mean(self.cpu_s) / np.mean(self.dis_s))

    @property
    def accuracy(self) -> str:
        return "{:.2f} / {:.1f}".format(*np.mean(self.scores, axis=0)) if self.scores else ""

    def score(self, flow: np.ndarray, reference: FlowSample | None) -> None:
        if reference is not None:
            found = semraft.evaluate_flow(flow, reference.flow, reference.valid)
            self.scores.append((found["epe"], found["fl"]))


def kitti_drives(options: argparse.Namespace) -> Iterator[Clip]:
    for name, folder in camera.kitti_drives(options.data).items():
        frames = [read_image(file) for file in sorted((folder / IMAGES).iterdir())[: options.pairs + 1]]
        pairs = semraft.open_dataset("kitti-raw", folder)
        references = {number: pairs[number] for number in range(0, len(frames) - 1, 2)}
        stated = {"intrinsics": RawDrive(folder).intrinsics, "camera_height": camera.KITTI_HEIGHT_M}
        yield Clip(f"KITTI {name}", frames, camera.KITTI_RATE, references, stated)


def dashcam(options: argparse.Namespace) -> Clip:
    with av.open(str(min(options.data.glob("dashcams/*.mp4")))) as video:
        frames = [one.to_ndarray(format="rgb24") for one in islice(video.decode(video=0), options.pairs + 1)]
        name = "dashcam, {1} x {0}".format(*frames[0].shape)
        return Clip(name, frames, float(video.streams.video[0].average_rate), {}, {})


def time_dis(image1: np.ndarray, image2: np.ndarray, preset: str = "medium") -> tuple[np.ndarray, float]:
    started_s = time.process_time()
    grays = [cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2)]
    flow = cv2.DISOpticalFlow.create(PRESETS[preset]).calc(*grays, None)
    return flow, time.process_time() - started_s


@contextmanager
def versions(with_release: bool, one_thread: bool = True) -> Iterator[list[subprocess.Popen]]:
    """Start a process for this version, and if wanted another for the release."""
    environment = {name: value for name, value in os.environ.items() if "THREADS" not in name}
    environment |= {"OMP_NUM_THREADS": "1"} if one_thread else {}
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        if with_release:
            archive = subprocess.check_output(["git", "archive", RELEASE, "src"], cwd=ROOT)
            subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
        command, pipe = [sys.executable, "-W", "ignore", "-c", STREAM, str(int(one_thread))], subprocess.PIPE
        yield [
            stack.enter_context(
                subprocess.Popen(
                    command, stdin=pipe, stdout=pipe, env=environment | {"PYTHONPATH": f"{root}/src"}
                )
            )
            for root in [ROOT, folder][: 1 + with_release]
        ]


def run_streams(
    processes: list[subprocess.Popen], clip: Clip, warm_up: int = WARM_UP_FRAMES, **options: object
) -> list[Cost]:
    """Push a clip into a stream of each process. An untimed first stream loads the kernels."""

    def send(process: subprocess.Popen, message: object) -> None:
        pickle.dump(message, process.stdin)
        process.stdin.flush()

    for frames in (clip.frames[:warm_up], clip.frames):
        costs, dis_s = [Cost([], [], [], []) for _ in processes], []
        for process in processes:
            send(process, {"fast": True, "frames_per_s": clip.frames_per_s} | clip.camera | options)
        for number, frame in enumerate(frames):
            for process, cost in zip(processes, costs, strict=True):
                send(process, frame)
                flow, cpu_s, wall_s = pickle.load(process.stdout)
                if number:
                    cost.cpu_s.append(cpu_s)
                    cost.wall_s.append(wall_s)
                    cost.score(flow, clip.references.get(number - 1))
            if number % 2:
                dis_s.append(time_dis(frames[number - 1], frame)[1])
    return [cost._replace(dis_s=dis_s) for cost in costs]


def name_row(clip: Clip, max_side: int | None) -> str:
    return clip.name if max_side is None else f"{clip.name}, `max_side={max_side}`"


def load_cost(row: str) -> Cost:
    """Read a row of the stored table, so that the plot agrees with it."""
    table = load_tables()["streams"]
    in_dis, epe, fl = (table.get_cell(row, column) for column in list(table.columns)[1:])
    return Cost([in_dis], [], [1.0], [(epe, fl)])


def stream(options: argparse.Namespace) -> None:
    columns = {"`Stream(fast=True)`": "", "time": ".1f", "EPE, px": ".2f", "Fl, %": ".1f"}
    with versions(options.release) as processes:
        rows: list[list[list[Cell]]] = [[] for _ in processes]
        for clip in [*kitti_drives(options), dashcam(options)]:
            for side in (None, 621) if clip.references else (None,):
                for own, cost in zip(rows, run_streams(processes, clip, max_side=side), strict=True):
                    scores = np.mean(cost.scores, axis=0) if cost.scores else (None, None)
                    own.append([name_row(clip, side), cost.in_dis, *scores])
    report_table("streams", Table(columns, rows[0]), options.store)
    if options.release:
        print(f"\nRelease {RELEASE}:\n\n{Table(columns, rows[1]).to_markdown()}")


def highway(options: argparse.Namespace) -> Path:
    return next(options.data.glob("cameras/udacity_highway/*.mp4"))


def job(options: argparse.Namespace) -> None:
    command = [sys.executable, "-m", video_job.__name__, "dis", str(highway(options))]
    print(flush=True)  # The measurement confines its process to one core.
    subprocess.run([*command, "--pairs", str(min(options.pairs, 100))], check=True)


def cores(options: argparse.Namespace) -> None:
    video_job.compare_cores(highway(options), min(options.pairs, 220))


def live(options: argparse.Namespace) -> None:
    clip = next(kitti_drives(options))
    print_header(f"{clip.name}, `max_side`", "version", "frames per second", "slowest push, ms", "EPE / Fl")
    with versions(options.release, one_thread=False) as processes:
        for side in (1242, 932, 621, 414, 310):
            costs = run_streams(processes, clip, max_side=side)
            for version, cost in zip(("this", RELEASE), costs, strict=False):
                rate = f"{1 / np.mean(cost.wall_s):.1f}"
                print_row(side, version, rate, f"{1000 * max(cost.wall_s):.0f}", cost.accuracy)


def plot(options: argparse.Namespace) -> None:
    clip, public = next(kitti_drives(options)), options.public and semraft.load(options.public)
    others = {name: Cost([], [], [], []) for name in [*PRESETS, "public"][: 3 + bool(public)]}
    for number in sorted(number for number in clip.references if number + 1 < len(clip.frames)):
        images = clip.frames[number : number + 2]
        for name, cost in others.items():
            started_s = time.process_time()
            flow = (
                time_dis(*images, name)[0]
                if name in PRESETS
                else semraft.predict(public, *images, 12, finish="none")
            )
            cost.cpu_s.append(time.process_time() - started_s)
            cost.score(flow, clip.references[number])
    others = {name: cost._replace(dis_s=others["medium"].cpu_s) for name, cost in others.items()}
    with versions(with_release=False) as processes:
        sizes = {
            "414": run_streams(processes, clip, max_side=414)[0],
            "621": load_cost(name_row(clip, 621)),
            "932": run_streams(processes, clip, max_side=932)[0],
            "1242": load_cost(name_row(clip, None)),
        }
        default = run_streams(processes, clip, fast=False)[0]
    curves = {
        "OpenCV's DIS": {name: others[name] for name in PRESETS},
        "Stream(fast=True), by max_side": sizes,
        "Stream()": {"": default},
    } | ({"public RAFT small, 12 iterations": {"": others["public"]}} if public else {})
    print_header("method", "setting", "time", "EPE / Fl")
    for label, curve in curves.items():
        for name, cost in curve.items():
            print_row(label, name, f"{cost.in_dis:.2f}", cost.accuracy)
    options.picture.write_text(draw(curves, f"Fl on {clip.name}, %"))


def draw(curves: dict[str, dict[str, Cost]], title: str) -> str:
    """Return an SVG plot of the Fl against the time, which has a logarithmic axis."""
    parts = ['<rect width="720" height="380" fill="white"/>']

    def place(in_dis: float, fl: float) -> tuple[int, int]:
        return round(50 + 210 * np.log10(in_dis / 0.05)), round(335 - 5 * fl)

    def text(x: int, y: int, words: object, anchor: str = "middle", color: str = "black") -> None:
        parts.append(f'<text x="{x}" y="{y}" text-anchor="{anchor}" fill="{color}">{words}</text>')

    for tick in (0.1, 0.3, 1, 3, 10, 30):
        parts.append(f'<path d="M{place(tick, 0)[0]} 35V335" stroke="#ddd"/>')
        text(place(tick, 0)[0], 352, tick)
    for tick in range(0, 61, 10):
        parts.append(f'<path d="M50 {place(1, tick)[1]}H710" stroke="#ddd"/>')
        text(42, place(1, tick)[1] + 4, tick, "end")
    text(380, 372, "CPU time per pair, in units of DIS (medium)")
    text(20, 20, title, "start")
    for row, ((label, curve), color) in enumerate(zip(curves.items(), COLORS, strict=False)):
        points = [place(cost.in_dis, np.mean(cost.scores, axis=0)[1]) for cost in curve.values()]
        line = "L".join(f"{x} {y}" for x, y in points)
        parts.append(f'<path d="M{line}" stroke="{color}" fill="none"/>')
        text(705, 52 + 18 * row, label, "end", color)
        for name, (x, y) in zip(curve, points, strict=True):
            parts.append(f'<circle cx="{x}" cy="{y}" r="4" fill="{color}"/>')
            text(x + 3, y - 8, name, "start", color)
    font = 'font-family="sans-serif" font-size="13"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 380" {font}>'
    return "\n".join([head, *parts, "</svg>\n"])


PARTS = {part.__name__: part for part in (stream, job, live, cores, plot)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS)[:-1])
    parser.add_argument("--release", action="store_true")
    parser.add_argument("--pairs", type=int, default=220, help="The most pairs to take from a clip.")
    parser.add_argument("--public", default="", help="The public weights of RAFT small.")
    parser.add_argument("--picture", type=Path, default=ROOT / "docs/pictures/time_and_accuracy.svg")
    add_store_option(parser)
    options = parser.parse_args()
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()  # Without it, DIS would be slower.
    for part in options.parts:
        PARTS[part](options)


if __name__ == "__main__":
    main()
