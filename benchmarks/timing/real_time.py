"""Time the streams and the command on videos, in turn with another checkout such as the last release.

    python -m benchmarks.timing.real_time OTHER VIDEO ... [--first 0] [--pairs 300] [--only streams]

The streams and OpenCV's DIS (medium) get each frame in turn, and their times are CPU times on one thread.
The time of `predict --fast --overlay` is its wall time with its start, so the machine must be idle.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import av
import cv2
import numpy as np
from benchmarks.results.tables import print_header, print_row
from benchmarks.timing.checkouts import start_worker
from benchmarks.timing.streams import WARM_UP_FRAMES, push, time_dis

from semraft import runtime

OURS = Path(__file__).parents[2]
Row = tuple[str, float, float]
"""A way to predict, and its seconds per pair in the other checkout and in ours."""


def time_streams(other: Path, video: Path, first: int, pairs: int) -> Iterator[Row]:
    """Time both kinds of streams and DIS. The first frames load the kernels, and do not count."""
    seconds: Counter[tuple[str, int]] = Counter()
    with start_worker(other) as theirs, start_worker(OURS) as ours, av.open(str(video)) as container:
        rate = float(container.streams.video[0].average_rate)
        frames = islice(container.decode(video=0), first, first + pairs + 1)
        previous = None
        for number, image in enumerate(frame.to_ndarray(format="rgb24") for frame in frames):
            if number == WARM_UP_FRAMES:
                seconds.clear()
            for name, fast in (("`Stream`, fast", True), ("`Stream`", False)):
                for side, worker in enumerate((theirs, ours)):
                    seconds[name, side] += worker.submit(push, image, fast, rate).result()["all"]
            dis_s = 0 if previous is None else time_dis(previous, image)[1]
            seconds.update({("DIS", side): dis_s for side in (0, 1)})
            previous = image
    count = number + 1 - WARM_UP_FRAMES
    for name in ("DIS", "`Stream`, fast", "`Stream`"):
        yield name, seconds[name, 0] / count, seconds[name, 1] / count


def run_command(checkout: Path, video: Path, first: int, pairs: int) -> float:
    """Return the wall time of the fast overlay of some pairs."""
    command = [sys.executable, "-m", "semraft", "predict", video, "--frames", str(first), str(first + pairs)]
    environment = os.environ | {"PYTHONPATH": str(checkout / "src")}
    with tempfile.TemporaryDirectory() as folder:
        command += ["--fast", "--overlay", Path(folder, "flow.mp4")]
        started_s = time.perf_counter()
        subprocess.run(command, env=environment, check=True, capture_output=True)
        return time.perf_counter() - started_s


def time_commands(other: Path, video: Path, first: int, pairs: int, rounds: int) -> Row:
    """Time the command of both checkouts in turn, and return the medians."""
    times_s = [
        [run_command(checkout, video, first, pairs) for checkout in (other, OURS)] for _ in range(rounds)
    ]
    other_s, our_s = np.median(times_s, axis=0) / pairs
    return "`predict --fast --overlay`", other_s, our_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("other", type=Path)
    parser.add_argument("videos", type=Path, nargs="+")
    parser.add_argument("--first", type=int, default=0, help="the first frame")
    parser.add_argument("--pairs", type=int, default=300, help="each video must have this many after it")
    parser.add_argument(
        "--rounds", type=int, default=3, help="of the command, whose first may compile kernels"
    )
    parser.add_argument("--only", choices=["streams", "command"])
    options = parser.parse_args()
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()  # Without it, DIS would be slower.
    print_header("video", "method", "other, frames/s", "ours, frames/s", "time, ours / the other's")
    for video in options.videos:
        request = options.other, video, options.first, options.pairs
        rows = [] if options.only == "command" else list(time_streams(*request))
        if options.only != "streams":
            rows.append(time_commands(*request, options.rounds))
        for name, other_s, our_s in rows:
            print_row(video.name, name, f"{1 / other_s:.1f}", f"{1 / our_s:.1f}", f"{our_s / other_s:.2f}")


if __name__ == "__main__":
    main()
