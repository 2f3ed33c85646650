"""Measure what a drive costs, with its accuracy, for docs/performance.md.

    python -m benchmarks.timing.drive_cost --data FOLDER [--parts stream ...] [--release] [--pairs N]

FOLDER holds `kitti_raw` (drives, and their flow in `reference/NUMBER`), `dashcams` and `cameras`. The unit is
the CPU time of OpenCV's DIS (medium) on the same full frames. All methods take turns, pair by pair.

    stream  `Stream(fast=True)` on one thread; with `--release`, beside release 0.3.0 from the git history
    job     a job with the flow, both tables and the overlay
    detect  `objects="detect"` against that release, which downloads three models
    live    frames per second and the slowest push at several working sizes, on an idle machine
    cores   a job on two cores against one, on an idle machine
    plot    time against Fl, as a picture; `--public` adds the authors' `raft-small.pth`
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
from benchmarks.results.scene_geometry import print_header, print_row
from benchmarks.timing import video_job

import semraft
from semraft import runtime
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import read_image

ROOT, RELEASE = Path(__file__).parents[2], "91fde0ab"
WARM_UP_FRAMES = 5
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
    references: dict[int, Path]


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

    def score(self, flow: np.ndarray, reference: Path | None) -> None:
        if reference is not None:
            found = semraft.evaluate_flow(flow, *read_flow(reference, encoding="kitti"))
            self.scores.append((found["epe"], found["fl"]))


def kitti_drives(options: argparse.Namespace) -> Iterator[Clip]:
    for folder in sorted(path for path in options.data.glob("kitti_raw/reference/*") if path.is_dir()):
        files = sorted(options.data.glob(f"kitti_raw/*/*_{folder.name}_sync/image_02/data/*"))
        references = {int(file.stem): file for file in folder.glob("*.png")}
        frames = [read_image(file) for file in files[: options.pairs + 1]]
        yield Clip(f"KITTI {folder.name}", frames, 10, references)


def dashcam(options: argparse.Namespace) -> Clip:
    with av.open(str(min(options.data.glob("dashcams/*.mp4")))) as video:
        frames = [one.to_ndarray(format="rgb24") for one in islice(video.decode(video=0), options.pairs + 1)]
        name = "dashcam, {1} x {0}".format(*frames[0].shape)
        return Clip(name, frames, float(video.streams.video[0].average_rate), {})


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
    """Push a clip into a stream of each process. A first stream, which is not timed, loads all that it needs."""

    def send(process: subprocess.Popen, message: object) -> None:
        pickle.dump(message, process.stdin)
        process.stdin.flush()

    for frames in (clip.frames[:warm_up], clip.frames):
        costs, dis_s = [Cost([], [], [], []) for _ in processes], []
        for process in processes:
            send(process, {"fast": True, "frames_per_s": clip.frames_per_s} | options)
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


def stream(options: argparse.Namespace) -> None:
    print_header(
        "clip", "`max_side`", "time", "EPE / Fl", *[f"{RELEASE}: time", "EPE / Fl"] * options.release
    )
    with versions(options.release) as processes:
        for clip in [*kitti_drives(options), dashcam(options)]:
            for side in (None, 621) if clip.references else (None,):
                costs = run_streams(processes, clip, max_side=side)
                print_row(
                    clip.name, side or "", *(x for one in costs for x in (f"{one.in_dis:.2f}", one.accuracy))
                )


def highway(options: argparse.Namespace) -> Path:
    return next(options.data.glob("cameras/udacity_highway/*.mp4"))


def job(options: argparse.Namespace) -> None:
    command = [sys.executable, "-m", video_job.__name__, "dis", str(highway(options))]
    print(flush=True)  # The measurement confines its process to one core.
    subprocess.run([*command, "--pairs", str(min(options.pairs, 100))], check=True)


def cores(options: argparse.Namespace) -> None:
    video_job.compare_cores(highway(options), min(options.pairs, 220))


def detect(options: argparse.Namespace) -> None:
    clip = next(kitti_drives(options))
    with versions(with_release=True) as processes:
        now, before = run_streams(processes, clip._replace(frames=clip.frames[:17]), 3, objects="detect")
    print_header(f"{clip.name}, `detect`", "s per pair", "time", "EPE / Fl")
    for name, cost in (("this version", now), (RELEASE, before)):
        print_row(name, f"{np.mean(cost.cpu_s):.2f}", f"{cost.in_dis:.1f}", cost.accuracy)
    print(f"\nRatio: {sum(now.cpu_s) / sum(before.cpu_s):.2f}")


def live(options: argparse.Namespace) -> None:
    clip = next(kitti_drives(options))
    print_header(f"{clip.name}, `max_side`", "frames per second", "slowest push, ms", "EPE / Fl")
    with versions(with_release=False, one_thread=False) as processes:
        for side in (1242, 932, 621, 414, 310):
            (cost,) = run_streams(processes, clip, max_side=side)
            print_row(
                side, f"{1 / np.mean(cost.wall_s):.1f}", f"{1000 * max(cost.wall_s):.0f}", cost.accuracy
            )


def plot(options: argparse.Namespace) -> None:
    from matplotlib.figure import Figure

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
            f"{side} px": run_streams(processes, clip, max_side=side)[0] for side in (414, 621, 932, 1242)
        }
        default = run_streams(processes, clip, fast=False)[0]
    curves = {
        "OpenCV's DIS": {name: others[name] for name in PRESETS},
        "Stream(fast=True), by max_side": sizes,
        "Stream()": {"": default},
    } | ({"public RAFT small, 12 iterations": {"": others["public"]}} if public else {})
    figure = Figure((6.4, 3.6), layout="constrained")
    axes = figure.subplots()
    print_header("method", "setting", "time", "EPE / Fl")
    for label, curve in curves.items():
        points = [(cost.in_dis, np.mean(cost.scores, axis=0)[1]) for cost in curve.values()]
        axes.plot(*np.transpose(points), "o-", label=label)
        for (name, cost), point in zip(curve.items(), points, strict=True):
            axes.annotate(name, point, (4, 4), textcoords="offset points", fontsize=8)
            print_row(label, name, f"{cost.in_dis:.2f}", cost.accuracy)
    axes.set(
        xscale="log",
        ylim=0,
        xlabel="CPU time per pair, in units of DIS (medium)",
        ylabel=f"Fl on {clip.name}, %",
    )
    axes.xaxis.set_major_formatter("{x:g}")
    axes.grid(alpha=0.3)
    axes.legend(fontsize=8, loc="lower left")
    figure.savefig(options.picture, dpi=110)


PARTS = {part.__name__: part for part in (stream, job, detect, live, cores, plot)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS)[:-1])
    parser.add_argument("--release", action="store_true")
    parser.add_argument("--pairs", type=int, default=220, help="The most pairs to take from a clip.")
    parser.add_argument("--public", default="", help="The public weights of RAFT small.")
    parser.add_argument("--picture", type=Path, default=ROOT / "docs/pictures/time_and_accuracy.png")
    options = parser.parse_args()
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()  # As in the streams. Without it, DIS would be slower.
    for part in options.parts:
        PARTS[part](options)


if __name__ == "__main__":
    main()
