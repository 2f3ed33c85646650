"""Time the networks of this checkout in turn with another checkout, such as the last release.

    python -m benchmarks.timing.checkouts OTHER [--data FOLDER] [--threads 1] [--only TEXT ...] [--rounds 5]

Each checkout runs in a process of its own. The times are wall times, so the machine must be idle. The speedup
is the median over the rounds of the other checkout's time divided by ours. A training step is the forward and
the backward pass.
"""

import argparse
import multiprocessing
import os
import statistics
import sys
import time
from concurrent.futures import Executor, ProcessPoolExecutor
from functools import lru_cache
from pathlib import Path
from unittest.mock import patch

import numpy as np
import torch
from benchmarks.timing.workloads import Work, prepare_semraft

WORKS = (
    Work("large", (376, 1248), 12),
    Work("small", (376, 1248), 12),
    Work("large", (288, 960), 12, trains=True),
    Work("small", (128, 256), 3),
    Work("small", (96, 192), 3, trains=True),
    Work("sea-raft-s", (376, 1248), 4),
)
ROUND_S = 0.5
"""A shorter workload is repeated for this long in each round."""

prepare = lru_cache(maxsize=1)(prepare_semraft)


def time_round(work: Work, options: argparse.Namespace) -> tuple[float, np.ndarray]:
    """Return the seconds of a workload and its flow."""
    torch.set_num_threads(options.threads)
    run = prepare(work, options.data, options.bfloat16)
    seconds = []
    while sum(seconds) < ROUND_S:
        start = time.perf_counter()
        flow = run()
        seconds.append(time.perf_counter() - start)
    return statistics.median(seconds), flow.numpy()


def start_worker(checkout: Path) -> Executor:
    """Start a process that imports semraft from a checkout."""
    if not (checkout / "src/semraft").is_dir():
        raise SystemExit(f"{checkout} has no src/semraft: name a checkout of semraft")
    worker = ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))
    with patch.object(sys, "path", [str(checkout / "src"), *sys.path]):
        worker.submit(os.getpid)
    return worker


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("other", type=Path)
    parser.add_argument("--data", type=Path, help="the folder of real data")
    parser.add_argument("--threads", type=int, default=1)
    parser.add_argument(
        "--only", nargs="+", default=[""], help="run the workloads whose name has such a text"
    )
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--bfloat16", action="store_true")
    options = parser.parse_args()
    print("| workload | other, s | ours, s | speedup (range) | largest difference, px |")
    print("| --- | --- | --- | --- | --- |")
    with start_worker(options.other) as other, start_worker(Path(__file__).parents[2]) as ours:
        for work in WORKS:
            if any(text in work.name for text in options.only):
                print(compare(work, (other, ours), options), flush=True)


def compare(work: Work, workers: tuple[Executor, Executor], options: argparse.Namespace) -> str:
    """Time a workload after one warm-up, and return its row of the table."""
    warm_up, *rounds = (
        [worker.submit(time_round, work, options).result() for worker in workers]
        for _ in range(options.rounds + 1)
    )
    difference_px = np.abs(warm_up[0][1] - warm_up[1][1]).max()
    other, ours = np.array([[seconds for seconds, _ in results] for results in rounds]).T
    ratios = other / ours
    speedup = f"{np.median(ratios):.2f} ({ratios.min():.2f} to {ratios.max():.2f})"
    return (
        f"| {work.name} | {np.median(other):.3f} | {np.median(ours):.3f} | {speedup} | {difference_px:.1e} |"
    )


if __name__ == "__main__":
    main()
