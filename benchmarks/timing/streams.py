"""Time a stream of this checkout in turn with another checkout, such as the last release.

    python -m benchmarks.timing.streams OTHER FRAMES [--pairs 40]

FRAMES is a folder with the images of a drive at 10 frames per second. Both streams get each frame in turn.
The times are CPU times on one thread. The last two columns give the work that a job cannot do for several
pairs at once: the stages of `solve` that need the preceding pair, and `prepare`, which runs ahead of them.
"""

import argparse
import pkgutil
import time
from collections import Counter
from functools import cache
from pathlib import Path
from unittest.mock import patch

import cv2
import torch
from benchmarks.timing.checkouts import start_worker

import semraft

WAITING = (
    "semraft.inference.scene.pipeline.add_traffic",
    "semraft.video.sequence.pairs.steps.use_known_depth",
)
PREPARE = "semraft.video.sequence.pairs.steps.Steps.prepare"
WARM_UP_FRAMES = 4

seconds: Counter[str] = Counter()


def time_calls(name: str) -> None:
    """Add the time of each later call of a function to `seconds`."""
    function = pkgutil.resolve_name(name)

    def timed(*arguments: object, **options: object) -> object:
        started_s = time.process_time()
        result = function(*arguments, **options)
        seconds[name] += time.process_time() - started_s
        return result

    patch(name, timed).start()


@cache
def open_stream(fast: bool) -> semraft.Stream:
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    return semraft.Stream(semraft.load(), fast=fast, frames_per_s=10)


def push(file: Path, fast: bool) -> Counter[str]:
    """Return the time of one frame, in all and by function."""
    image = semraft.read_image(file)
    seconds.clear()
    started_s = time.process_time()
    open_stream(fast).push(image)
    return seconds + Counter(all=time.process_time() - started_s)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("other", type=Path)
    parser.add_argument("frames", type=Path)
    parser.add_argument("--pairs", type=int, default=40)
    options = parser.parse_args()
    files = sorted(options.frames.iterdir())[: WARM_UP_FRAMES + options.pairs]
    print("| fast | our time / the other's | waiting | `prepare` |\n| --- | --- | --- | --- |")
    with start_worker(options.other) as other, start_worker(Path(__file__).parents[2]) as ours:
        list(ours.map(time_calls, (*WAITING, PREPARE)))
        for fast in (False, True):
            rounds = [[one.submit(push, file, fast).result() for one in (other, ours)] for file in files]
            before, now = (sum(times, Counter()) for times in zip(*rounds[WARM_UP_FRAMES:], strict=True))
            ratio = now["all"] / before["all"]
            waiting = sum(now[name] for name in WAITING) / now["all"]
            print(f"| {fast} | {ratio:.3f} | {waiting:.1%} | {now[PREPARE] / now['all']:.1%} |", flush=True)


if __name__ == "__main__":
    main()
