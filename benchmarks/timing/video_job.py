"""Measure how `semraft predict --fast` scales with the cores and with the length of a video.

    python -m benchmarks.timing.video_job cores VIDEO [--pairs 100]
    python -m benchmarks.timing.video_job length VIDEO [--pairs 20]
    python -m benchmarks.timing.video_job videos VIDEO [--pairs 300]
    python -m benchmarks.timing.video_job short VIDEO --before RELEASE/src [--count 200]
    python -m benchmarks.timing.video_job dis VIDEO [--pairs 100]

`cores` compares the wall time on one and on two cores, and needs an idle Linux machine. `length` compares the
CPU time per pair and the peak memory with a clip that is ten times as long. `dis` takes turns with
OpenCV's DIS on one core, and reports the main thread's share of the time, which more cores cannot reduce.
These three write the flow, both tables, the page and the overlay.

`videos` compares the wall time of four copies of a video on one and on two cores. `short` compares the time
for many videos of ten small frames with another version's. Both write only the tables.
"""

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import cycle, islice
from pathlib import Path
from typing import NamedTuple

import av

TABLES = ("objects", "pairs")
FORMATS = ("flo", *TABLES, "report")
SHORT_FRAMES = 10
SHORT_WIDTH_PX = 320


class Cost(NamedTuple):
    """The cost of one command, including its start."""

    wall_s: float
    cpu_s: float
    memory_mb: float


def time_command(
    arguments: Sequence[str], expected: str, cores: Sequence[int], source: Path | None = None
) -> Cost:
    """Run `semraft predict --fast` on some cores, optionally from another source folder.

    The cost includes the processes that the command starts, and the memory is the largest one's.
    """
    environment = {name: value for name, value in os.environ.items() if "THREADS" not in name}
    if source is not None:
        environment["PYTHONPATH"] = str(source)
    with tempfile.TemporaryDirectory() as out, tempfile.TemporaryFile("w+") as log:
        command = [
            # `preexec_fn` could deadlock, because several threads start commands.
            *("taskset", "--cpu-list", ",".join(map(str, cores))),
            sys.executable,
            "-m",
            "semraft",
            "predict",
            *(word.replace("OUT/", f"{out}/") for word in arguments),
        ]
        started_s = time.perf_counter()
        process = subprocess.Popen(
            [*command, "--fast", "--device", "cpu", "--out", out],
            stdout=log,
            stderr=log,
            env=environment,
        )
        _, status, usage = os.wait4(process.pid, 0)
        wall_s = time.perf_counter() - started_s
        log.seek(0)
        if expected not in (printed := log.read()) or status:
            raise RuntimeError(f"the command did not print {expected!r}:\n{printed}")
    return Cost(wall_s, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)


def choose_cores(count: int, first: int = 0) -> list[int]:
    """Return some of the cores that this process may use."""
    return sorted(os.sched_getaffinity(0))[first : first + count]


def measure(video: Path, pairs: int, cores: int, first_core: int = 0) -> Cost:
    """Predict the first pairs of a video in a new process that may use this many cores."""
    arguments = [
        str(video),
        "--frames",
        "0",
        str(pairs),
        "--overlay",
        "OUT/overlay.mp4",
        "--formats",
        *FORMATS,
    ]
    return time_command(arguments, f"({pairs} of {pairs} pairs", choose_cores(cores, first_core))


def write_clips(video: Path, folder: Path, count: int, frames: int, width_px: int | None = None) -> None:
    """Cut consecutive clips from the start of a video, optionally with a smaller width."""
    with av.open(str(video)) as source:
        original = source.streams.video[0]
        width = width_px or original.width
        height = round(original.height * width / original.width / 2) * 2
        decoded = source.decode(original)
        for number in range(count):
            with av.open(str(folder / f"clip_{number}.mp4"), "w") as clip:
                stream = clip.add_stream(
                    "libx264", original.guessed_rate, {"preset": "veryfast", "crf": "20"}
                )
                stream.width, stream.height = width, height
                for frame in islice(decoded, frames):
                    image = frame.to_ndarray(width=width, height=height, format="rgb24")
                    clip.mux(stream.encode(av.VideoFrame.from_ndarray(image, format="rgb24")))
                clip.mux(stream.encode(None))


def compare_videos(video: Path, pairs: int = 300, rounds: int = 2) -> None:
    """Print the gain of a second core for four videos, and the most that these two cores can gain."""

    def predict(names: Sequence[int], cores: Sequence[int]) -> Cost:
        inputs = [f"{folder}/clip_{name}.mp4" for name in names]
        return time_command([*inputs, "--formats", *TABLES], f"{len(names)} of {len(names)} were", cores)

    with tempfile.TemporaryDirectory() as folder:
        write_clips(video, Path(folder), 1, pairs + 1)
        for number in (1, 2, 3):
            shutil.copy(f"{folder}/clip_0.mp4", f"{folder}/clip_{number}.mp4")
        measure(video, 12, 1)  # The first run compiles the kernels.
        for _ in range(rounds):
            one, two = (predict(range(4), choose_cores(cores)) for cores in (1, 2))
            print(
                f"{one.wall_s:.1f} s on one core, {two.wall_s:.1f} s on two: "
                f"{one.wall_s / two.wall_s:.2f} x, {two.cpu_s / two.wall_s:.2f} cores busy",
                flush=True,
            )
        with ThreadPoolExecutor(2) as pool:  # Cores that share a processor slow each other down.
            costs = pool.map(predict, ((0, 1), (2, 3)), (choose_cores(1, 0), choose_cores(1, 1)))
            print(f"two separate commands: {one.wall_s / max(cost.wall_s for cost in costs):.2f} x")


def compare_short(video: Path, before: Path, count: int = 200) -> None:
    """Print the times of many short videos with another version and with this one, on two cores."""
    with tempfile.TemporaryDirectory() as folder:
        write_clips(video, Path(folder), count, SHORT_FRAMES, SHORT_WIDTH_PX)
        costs = []
        for source in (before, None):
            time_command([f"{folder}/clip_0.mp4", "--formats", *TABLES], "flow:", choose_cores(1), source)
            costs.append(
                time_command(
                    [folder, "--formats", *TABLES], f"{count} of {count} were", choose_cores(2), source
                )
            )
    old, new = costs
    print(f"wall time: {old.wall_s:.1f} s before, {new.wall_s:.1f} s now: {new.wall_s / old.wall_s:.2f}")
    print(f"CPU time: {old.cpu_s:.1f} s before, {new.cpu_s:.1f} s now: {new.cpu_s / old.cpu_s:.2f}")


def compare_cores(video: Path, pairs: int = 100) -> None:
    """Print the gain of a second core for three rounds, compared with two separate jobs on one core each."""
    measure(video, 2, 1)  # The first run compiles the kernels.
    for _ in range(3):
        one, two = (measure(video, pairs, cores) for cores in (1, 2))
        with ThreadPoolExecutor(2) as pool:  # Cores that share a processor slow each other down.
            apart_s = max(cost.wall_s for cost in pool.map(partial(measure, video, pairs, 1), (0, 1)))
        print(
            f"{one.wall_s:.1f} s on one core, {two.wall_s:.1f} s on two: {one.wall_s / two.wall_s:.2f} x, "
            f"{two.cpu_s / two.wall_s:.2f} cores busy; two separate jobs: {2 * one.wall_s / apart_s:.2f} x"
        )


def compare_lengths(video: Path, pairs: int = 20) -> None:
    """Print the CPU time of each added pair, and the peak memory."""
    measure(video, 2, 1)
    start = measure(video, 2, 2)
    for count in (pairs, 10 * pairs):
        cost = measure(video, count, 2)
        pair_s = (cost.cpu_s - start.cpu_s) / (count - 2)
        print(f"{count} pairs: {pair_s:.3f} s per pair, {cost.memory_mb:.0f} MB")


def compare_with_dis(video: Path, pairs: int = 100) -> None:
    """Print the CPU time per pair in units of DIS, and the main thread's share of it, for three rounds."""
    import cv2

    import semraft
    from semraft.data.frames import Cut, frame_pairs
    from semraft.inference.scene.dense import opencv_flow

    model, frames = semraft.load(), list(frame_pairs([video], Cut(0, pairs)).pairs)
    cv2.setNumThreads(1)
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])  # A busy second core would slow only the job.

    def time_dis(is_done: threading.Event) -> list[float]:
        """Interrupt the job with DIS, because the speed of a shared machine changes within seconds."""
        times_s = []
        for pair in cycle(frames):
            started_s = time.thread_time()
            opencv_flow(pair.image1, pair.image2)
            times_s.append(time.thread_time() - started_s)
            if is_done.wait(0.7):
                break
        return times_s

    for count in (2, pairs, pairs, pairs):  # The first run loads the kernels.
        with tempfile.TemporaryDirectory() as out, ThreadPoolExecutor(1) as pool:
            all_s, main_s = time.process_time(), time.thread_time()
            dis, overlay = pool.submit(time_dis, is_done := threading.Event()), Path(out, "overlay.mp4")
            try:
                semraft.predict_files(
                    model, video, out, formats=FORMATS, overlay=overlay, cut=Cut(0, count), fast=True
                )
            finally:
                is_done.set()
            dis_s = dis.result()
            all_s, main_s = time.process_time() - all_s - sum(dis_s), time.thread_time() - main_s
        if count == pairs:
            ratio = all_s / pairs / statistics.mean(dis_s)
            print(f"{all_s / pairs:.3f} s per pair, {ratio:.1f} x DIS, main thread {main_s / all_s:.0%}")


def main() -> None:
    """Run the measurement that the first argument names."""
    measurements: dict[str, Callable[..., None]] = {
        "cores": compare_cores,
        "length": compare_lengths,
        "dis": compare_with_dis,
        "videos": compare_videos,
        "short": compare_short,
    }
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0], argument_default=argparse.SUPPRESS)
    parser.add_argument("measurement", choices=measurements)
    parser.add_argument("video", type=Path)
    for name in ("--pairs", "--rounds", "--count"):
        parser.add_argument(name, type=int)
    parser.add_argument("--before", type=Path)
    arguments = vars(parser.parse_args())
    measurements[arguments.pop("measurement")](**arguments)


if __name__ == "__main__":
    main()
