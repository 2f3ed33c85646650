"""Measure how `semraft predict --fast` scales with the cores and with the length of a video.

    python -m benchmarks.timing.video_job cores VIDEO [--pairs 100]
    python -m benchmarks.timing.video_job length VIDEO [--pairs 20]
    python -m benchmarks.timing.video_job dis VIDEO [--pairs 100]

`cores` compares the wall time on one and on two cores, and needs an idle Linux machine. `length` compares the
CPU time per pair and the peak memory with a clip that is ten times as long. `dis` takes turns with
OpenCV's DIS on one core, and reports the main thread's share of the time, which more cores cannot reduce.
Every job writes the flow, both tables and the overlay.
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import NamedTuple

FORMATS = ("flo", "objects", "pairs")


class Cost(NamedTuple):
    """The cost of one command, including its start."""

    wall_s: float
    cpu_s: float
    memory_mb: float


def measure(video: Path, pairs: int, cores: int, first_core: int = 0) -> Cost:
    """Predict the first pairs of a video in a new process that may use this many cores."""
    allowed = sorted(os.sched_getaffinity(0))[first_core : first_core + cores]
    environment = {name: value for name, value in os.environ.items() if "THREADS" not in name}
    with tempfile.TemporaryDirectory() as out, tempfile.TemporaryFile("w+") as log:
        command = [sys.executable, "-m", "semraft", "predict", str(video), "--fast", "--device", "cpu"]
        command += ["--frames", "0", str(pairs), "--out", out, "--overlay", f"{out}/overlay.mp4"]
        started_s = time.perf_counter()
        process = subprocess.Popen(
            [*command, "--formats", *FORMATS],
            stdout=log,
            stderr=log,
            env=environment,
            preexec_fn=lambda: os.sched_setaffinity(0, allowed),
        )
        _, status, usage = os.wait4(process.pid, 0)
        wall_s = time.perf_counter() - started_s
        log.seek(0)
        if f"({pairs} of {pairs} pairs" not in (printed := log.read()) or status:
            raise RuntimeError(f"the command did not predict {pairs} pairs:\n{printed}")
    return Cost(wall_s, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)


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
    from semraft.scene.dense import opencv_flow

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
    measurements = {"cores": compare_cores, "length": compare_lengths, "dis": compare_with_dis}
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("measurement", choices=measurements)
    parser.add_argument("video", type=Path)
    parser.add_argument("--pairs", type=int)
    arguments = parser.parse_args()
    measurements[arguments.measurement](arguments.video, *filter(None, [arguments.pairs]))


if __name__ == "__main__":
    main()
