"""Time each way to predict a video, in turn with another checkout such as the last release.

    python -m benchmarks.timing.real_time OTHER VIDEO [--first 0] [--pairs 300] [--only TEXT ...] [--store]

The streams and OpenCV's DIS (medium) get each frame in turn, and their times are CPU times on one thread.
The time of a command is its wall time with its start, so the machine must be idle. `--store` enters the rates
of a video with 360 or 1080 rows into the README's table.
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
from benchmarks.results.tables import (
    Table,
    add_store_option,
    load_tables,
    print_header,
    print_row,
    report_table,
)
from benchmarks.timing.checkouts import start_worker
from benchmarks.timing.streams import WARM_UP_FRAMES, push, time_dis

from semraft import runtime

OURS = Path(__file__).parents[2]
STREAMS = {
    "the default, as a `Stream`": (False, None),
    "the default with `detect`, as a `Stream`": (False, "detect"),
    "`--fast`, as a `Stream`": (True, None),
    "`--fast` with `detect`, as a `Stream`": (True, "detect"),
}
COMMANDS = [
    f"predict {speed}{objects}{output}"
    for speed in ("", "--fast ")
    for objects in ("", "--objects detect ")
    for output in ("--overlay", "--out")
]
COLUMNS = {360: "640 x 360", 1080: "1080p"}
Row = tuple[str, float, float]
"""A way to predict, and its seconds per pair in the other checkout and in ours."""


def time_streams(options: argparse.Namespace) -> Iterator[Row]:
    """Time the streams and DIS. The first frames load the kernels, and do not count."""
    seconds: Counter[tuple[str, int]] = Counter()
    with (
        start_worker(options.other) as theirs,
        start_worker(OURS) as ours,
        av.open(str(options.video)) as video,
    ):
        rate = float(video.streams.video[0].average_rate)
        frames = islice(video.decode(video=0), options.first, options.first + options.pairs + 1)
        previous = None
        for number, image in enumerate(frame.to_ndarray(format="rgb24") for frame in frames):
            if number == WARM_UP_FRAMES:
                seconds.clear()
            for name, (fast, objects) in STREAMS.items():
                for side, worker in enumerate((theirs, ours)):
                    seconds[name, side] += worker.submit(push, image, fast, rate, objects).result()["all"]
            dis_s = 0 if previous is None else time_dis(previous, image)[1]
            seconds.update({("DIS", side): dis_s for side in (0, 1)})
            previous = image
    count = number + 1 - WARM_UP_FRAMES
    for name in ("DIS", *STREAMS):
        yield name, seconds[name, 0] / count, seconds[name, 1] / count


def run_command(checkout: Path, command: str, options: argparse.Namespace) -> float:
    """Return the wall time of a command, which ends with the option of its output."""
    environment = os.environ | {"PYTHONPATH": str(checkout / "src")}
    with tempfile.TemporaryDirectory() as folder:
        output = Path(folder, "flow.mp4" if command.endswith("--overlay") else "flow")
        frames = ["--frames", str(options.first), str(options.first + options.pairs)]
        words = [sys.executable, "-m", "semraft", *command.split(), output, options.video, *frames]
        started_s = time.perf_counter()
        subprocess.run(words, env=environment, check=True, capture_output=True)
        return time.perf_counter() - started_s


def time_ways(options: argparse.Namespace) -> Iterator[Row]:
    """Time the chosen ways. A command takes turns in both checkouts, and its medians count."""
    if "streams" in options.only:
        yield from time_streams(options)
    for command in (command for command in COMMANDS if command in options.only):
        times_s = [
            [run_command(checkout, command, options) for checkout in (options.other, OURS)]
            for _ in range(options.rounds)
        ]
        other_s, our_s = np.median(times_s, axis=0) / options.pairs
        yield f"`{command}`", other_s, our_s


def store_rates(video: Path, rates: dict[str, float]) -> None:
    """Replace the cells of the README's table that were measured."""
    table = load_tables()["frame-rates"]
    with av.open(str(video)) as container:
        column = list(table.columns).index(COLUMNS[container.streams.video[0].height])
    rows = [list(row) for row in table.rows]
    for row in rows:
        row[column] = rates.get(str(row[0]), row[column])
    report_table("frame-rates", Table(table.columns, rows), store=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("other", type=Path)
    parser.add_argument("video", type=Path)
    parser.add_argument("--first", type=int, default=0, help="the first frame")
    parser.add_argument("--pairs", type=int, default=300, help="the video must have this many after it")
    parser.add_argument("--rounds", type=int, default=3, help="of a command, whose first may compile kernels")
    parser.add_argument("--only", nargs="+", choices=["streams", *COMMANDS], default=["streams", *COMMANDS])
    add_store_option(parser)
    options = parser.parse_args()
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()  # Without it, DIS would be slower.
    print_header("way", "other, frames/s", "ours, frames/s", "time, ours / the other's")
    rates = {}
    for name, other_s, our_s in time_ways(options):
        print_row(name, f"{1 / other_s:.1f}", f"{1 / our_s:.1f}", f"{our_s / other_s:.2f}")
        rates[name] = round(1 / our_s, 1)
    if options.store:
        store_rates(options.video, rates)


if __name__ == "__main__":
    main()
