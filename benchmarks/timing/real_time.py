"""Time each way to predict a video, alone or in turn with another checkout such as the last release.

    python -m benchmarks.timing.real_time [OTHER] VIDEO [--first 0] [--pairs 300] [--only TEXT ...]
    python -m benchmarks.timing.real_time VIDEO --first 500 --pairs 200 --store

The streams and OpenCV's DIS (medium) get each frame in turn, and their times are CPU times on one thread.
The time of a command is its wall time with its start, so the machine must be idle. `--store` rewrites the
README's table instead, which separates each command's start from its steady rate.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import termios
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import av
import cv2
import numpy as np
from benchmarks.results.tables import (
    Cell,
    Table,
    add_store_option,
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
README_COMMANDS = [
    "predict --overlay",
    "predict --fast --overlay",
    "predict --fast --objects detect --overlay",
]
WARM_UP_PAIRS = 12
SIZES = {"640 x 360": (640, 360), "1080p": (1920, 1080)}
Row = tuple[str, list[float]]
"""A way to predict, and its seconds per pair in each checkout."""


class Timing(NamedTuple):
    """The wall time of a command, and the time at which it had finished each number of pairs."""

    total_s: float
    finished_s: dict[int, float]


def time_streams(checkouts: list[Path], path: Path, first: int, pairs: int) -> Iterator[Row]:
    """Time the streams and DIS. The first frames load the kernels, and do not count."""
    seconds: Counter[tuple[str, int]] = Counter()
    with ExitStack() as stack:
        workers = [stack.enter_context(start_worker(checkout)) for checkout in checkouts]
        video = stack.enter_context(av.open(str(path)))
        rate = float(video.streams.video[0].average_rate)
        frames = islice(video.decode(video=0), first, first + pairs + 1)
        previous = None
        for number, image in enumerate(frame.to_ndarray(format="rgb24") for frame in frames):
            if number == WARM_UP_FRAMES:
                seconds.clear()
            for name, (fast, objects) in STREAMS.items():
                for side, worker in enumerate(workers):
                    seconds[name, side] += worker.submit(push, image, fast, rate, objects).result()["all"]
            dis_s = 0 if previous is None else time_dis(previous, image)[1]
            seconds.update({("DIS", side): dis_s for side in range(len(workers))})
            previous = image
    count = number + 1 - WARM_UP_FRAMES
    for name in ("DIS", *STREAMS):
        yield name, [seconds[name, side] / count for side in range(len(workers))]


def run_command(checkout: Path, command: str, video: Path, first: int, pairs: int) -> Timing:
    """Time a command, which ends with the option of its output. A terminal shows each finished pair."""
    environment = os.environ | {"PYTHONPATH": str(checkout / "src")}
    reader, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (24, 120))
    finished_s: dict[int, float] = {}
    with tempfile.TemporaryDirectory() as folder:
        output = Path(folder, "flow.mp4" if command.endswith("--overlay") else "flow")
        frames = ["--frames", str(first), str(first + pairs)]
        words = [sys.executable, "-m", "semraft", *command.split(), output, video, *frames]
        started_s = time.perf_counter()
        with subprocess.Popen(words, env=environment, stdout=terminal, stderr=terminal) as process:
            os.close(terminal)
            with suppress(OSError):  # Linux reports the end of a terminal's output as an error.
                while text := os.read(reader, 4096):
                    for count in re.findall(rb"(\d+)/%d " % pairs, text):
                        finished_s.setdefault(int(count), time.perf_counter() - started_s)
        total_s = time.perf_counter() - started_s
    os.close(reader)
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, words)
    return Timing(total_s, finished_s)


def time_ways(ways: list[str], video: Path, first: int, options: argparse.Namespace) -> Iterator[Row]:
    """Time some ways. A command takes turns in the checkouts, ours last, and its medians count."""
    checkouts = [options.other, OURS] if options.other else [OURS]
    if "streams" in ways:
        yield from time_streams(checkouts, video, first, options.pairs)
    for command in (command for command in COMMANDS if command in ways):
        for checkout in checkouts:  # This compiles the kernels.
            run_command(checkout, command, video, first, min(options.pairs, WARM_UP_PAIRS))
        times_s = [
            [run_command(checkout, command, video, first, options.pairs).total_s for checkout in checkouts]
            for _ in range(options.rounds)
        ]
        yield f"`{command}`", list(np.median(times_s, axis=0) / options.pairs)


def write_scaled(options: argparse.Namespace, out: Path, size: tuple[int, int]) -> None:
    """Write the chosen frames as a video of this width and height."""
    with av.open(str(options.video)) as source, av.open(str(out), "w") as target:
        stream = target.add_stream(
            "libx264", source.streams.video[0].average_rate, {"crf": "18", "preset": "veryfast"}
        )
        stream.codec_context.width, stream.codec_context.height = size
        for frame in islice(source.decode(video=0), options.first, options.first + options.pairs + 1):
            image = cv2.resize(frame.to_ndarray(format="rgb24"), size, interpolation=cv2.INTER_CUBIC)
            target.mux(stream.encode(av.VideoFrame.from_ndarray(image, format="rgb24")))
        target.mux(stream.encode(None))


def measure_readme(options: argparse.Namespace) -> Table:
    """Measure every cell of the README's table. The start is the time that the steady rate leaves over."""
    rows: dict[str, list[Cell]] = {command: [f"`{command}`"] for command in README_COMMANDS}
    columns = {f"{options.pairs} pairs on {os.process_cpu_count()} cores": ""}
    with tempfile.TemporaryDirectory() as folder:
        for number, (name, size) in enumerate(SIZES.items()):
            columns |= {f"{name}: start, s": ".0f", f"{name}: frames per second": ".1f"}
            video = Path(folder, f"drive{size[1]}.mp4")
            write_scaled(options, video, size)
            for command, row in rows.items():
                if not number:  # This compiles the kernels.
                    run_command(OURS, command, video, 0, WARM_UP_PAIRS)
                total_s, finished_s = run_command(OURS, command, video, 0, options.pairs)
                steady = {count: at_s for count, at_s in finished_s.items() if count > WARM_UP_PAIRS}
                pair_s = np.polyfit(list(steady), list(steady.values()), 1)[0]
                row += [round(total_s - options.pairs * pair_s, 1), round(1 / pair_s, 1)]
                print_row(*row)
    return Table(columns, list(rows.values()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("other", type=Path, nargs="?")
    parser.add_argument("video", type=Path)
    parser.add_argument("--first", type=int, default=0, help="the first frame")
    parser.add_argument("--pairs", type=int, default=300, help="the video must have this many after it")
    parser.add_argument("--rounds", type=int, default=3, help="of a command")
    parser.add_argument("--only", nargs="+", choices=["streams", *COMMANDS], default=["streams", *COMMANDS])
    add_store_option(parser)
    options = parser.parse_args()
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()  # Without it, DIS would be slower.
    if options.store:
        report_table("frame-rates", measure_readme(options), store=True)
        subprocess.run([sys.executable, "-m", "benchmarks.tools.write_tables"], check=True)
        return
    print_header("way", "first checkout, frames/s", "ours, frames/s", "time, ours / the first's")
    for name, seconds in time_ways(options.only, options.video, options.first, options):
        print_row(name, f"{1 / seconds[0]:.1f}", f"{1 / seconds[-1]:.1f}", f"{seconds[-1] / seconds[0]:.2f}")


if __name__ == "__main__":
    main()
