"""Time a stream and single pairs of this checkout in turn with another checkout, such as the last release.

    python -m benchmarks.timing.streams OTHER FRAMES [--pairs 40] [--condition lens120]

FRAMES is a folder with the images of a drive at 10 frames per second. Both streams get each frame in turn.
The times are CPU times on one thread. The last two columns give the work that a job cannot do for several
pairs at once: the stages of `solve` that need the preceding pair, and `observe`, which runs ahead of them.
"""

import argparse
import pkgutil
import time
from collections import Counter
from functools import cache
from itertools import pairwise
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np
import torch
from benchmarks.timing.checkouts import start_worker
from benchmarks.tools.conditions import MatchedClip, simulate

import semraft

WAITING = "semraft.inference.estimator.step.follow_traffic", "semraft.inference.estimator.step.correct"
PREPARE = "semraft.inference.estimator.step.observe"
WARM_UP_FRAMES = 4

seconds: Counter[str] = Counter()
load_model = cache(semraft.load)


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
def open_stream(fast: bool, frames_per_s: float, objects: str | None) -> semraft.Stream:
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    return semraft.Stream(load_model(), objects, fast=fast, frames_per_s=frames_per_s)


def push(image: np.ndarray, fast: bool, frames_per_s: float = 10, objects: str | None = None) -> Counter[str]:
    """Return the time of one frame, in all and by function."""
    seconds.clear()
    started_s = time.process_time()
    open_stream(fast, frames_per_s, objects).push(image)
    return seconds + Counter(all=time.process_time() - started_s)


def time_dis(image1: np.ndarray, image2: np.ndarray) -> tuple[np.ndarray, float]:
    """Return the flow of OpenCV's DIS (medium), and its CPU seconds."""
    started_s = time.process_time()
    grays = [cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2)]
    flow = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM).calc(*grays, None)
    return flow, time.process_time() - started_s


def time_pair(image1: np.ndarray, image2: np.ndarray, fast: bool) -> float:
    model = load_model()
    started_s = time.process_time()
    semraft.predict(model, image1, image2, fast=fast)
    return time.process_time() - started_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("other", type=Path)
    parser.add_argument("frames", type=Path)
    parser.add_argument("--pairs", type=int, default=40)
    parser.add_argument("--condition", default="clean", help="a simulated camera")
    options = parser.parse_args()
    files = sorted(options.frames.iterdir())[: WARM_UP_FRAMES + options.pairs]
    clip = MatchedClip("", [semraft.read_image(file) for file in files], *np.zeros((2, 0, 2)))
    frames = simulate(clip, options.condition).frames
    print("| fast | a pair, ours / the other's | a stream | waiting | `observe` |\n" + "| --- " * 5 + "|")
    with start_worker(options.other) as other, start_worker(Path(__file__).parents[2]) as ours:
        list(ours.map(time_calls, (*WAITING, PREPARE)))
        for fast in (False, True):
            rounds = [
                [worker.submit(push, frame, fast).result() for worker in (other, ours)] for frame in frames
            ]
            pairs = list(pairwise(frames))[::3]
            pair_times_s = [
                [worker.submit(time_pair, *pair, fast).result() for worker in (other, ours)] for pair in pairs
            ]
            other_s, our_s = np.sum(pair_times_s[1:], axis=0)
            before, now = (sum(times, Counter()) for times in zip(*rounds[WARM_UP_FRAMES:], strict=True))
            ratio = now["all"] / before["all"]
            waiting = sum(now[name] for name in WAITING) / now["all"]
            preparing = now[PREPARE] / now["all"]
            print(
                f"| {fast} | {our_s / other_s:.3f} | {ratio:.3f} | {waiting:.1%} | {preparing:.1%} |",
                flush=True,
            )


if __name__ == "__main__":
    main()
