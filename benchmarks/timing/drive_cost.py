"""Time and score each way to predict a drive, for `benchmarks.timing.performance`."""

import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import fmean

import numpy as np
from benchmarks.results import camera
from benchmarks.results.tables import Table
from benchmarks.timing.streams import time_dis

import semraft
from semraft import runtime
from semraft.data.datasets.kitti_raw import IMAGES, RawDrive

DRIVE = "0009"
WARM_UP_FRAMES = 6
STREAMS = {
    "`Stream`": {},
    "`Stream`, fast": {"fast": True},
    "`Stream`, fast, `max_side=621`": {"fast": True, "max_side": 621},
    "`Stream`, fast, `max_side=310`": {"fast": True, "max_side": 310},
}

Method = Callable[[np.ndarray, np.ndarray], np.ndarray]
"""Returns the flow of a drive's next pair."""


def start_stream(stream: semraft.Stream, first: np.ndarray) -> Method:
    stream.push(first)
    return lambda _, image2: stream.push(image2).flow


def start_methods(folder: Path, first: np.ndarray, large_weights: str) -> dict[str, Method]:
    """Prepare all methods for the drive in a folder, which begins with the frame `first`."""
    load = partial(semraft.load, device="cpu")  # A shared network could reuse another method's features.
    methods = {
        "OpenCV's DIS (medium)": lambda *pair: time_dis(*pair)[0],
        "`predict`": partial(semraft.predict, load()),
        "`predict`, fast": partial(semraft.predict, load(), fast=True),
    }
    stated = {
        "intrinsics": RawDrive(folder).intrinsics,
        "camera_height": camera.KITTI_HEIGHT_M,
        "frames_per_s": camera.KITTI_RATE,
    }
    for name, options in STREAMS.items():
        methods[name] = start_stream(semraft.Stream(load(), **stated, **options), first)
    large = f"`predict`, `{Path(large_weights).name}`"
    methods[large] = partial(semraft.predict, load(large_weights))
    methods[f"{large}, refined"] = partial(semraft.predict, load(large_weights), finish="rigid")
    return methods


def measure_drive(data: Path, pairs: int, large_weights: str) -> Table:
    """Run the methods in turn on each pair, and score every second pair."""
    runtime.keep_freed_memory()  # Without it, DIS would be slower.
    folder = camera.kitti_drives(data)[DRIVE]
    frames = [semraft.read_image(file) for file in sorted((folder / IMAGES).iterdir())[: pairs + 1]]
    references = semraft.open_dataset("kitti-raw", folder)
    for method in start_methods(folder, frames[0], large_weights).values():
        for pair in pairwise(frames[:WARM_UP_FRAMES]):
            method(*pair)
    methods = start_methods(folder, frames[0], large_weights)
    seconds = defaultdict(list)
    outliers_pct = defaultdict(list)
    for number, pair in enumerate(pairwise(frames)):
        reference = references[number] if number % 2 == 0 else None
        for name, method in methods.items():
            started_s = time.perf_counter()
            flow = method(*pair)
            seconds[name].append(time.perf_counter() - started_s)
            if reference is not None:
                outliers_pct[name].append(semraft.evaluate_flow(flow, reference.flow, reference.valid)["fl"])
    rows = [[name, fmean(seconds[name]), fmean(outliers_pct[name])] for name in methods]
    title = f"the first {len(frames) - 1} pairs of drive {DRIVE}"
    return Table({title: "", "seconds per pair": ".2f", "Fl, %": ".1f"}, rows)
