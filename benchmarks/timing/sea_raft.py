"""Compare SEA-RAFT with ptlflow 0.4.2 on the same random weights: results, CPU time and peak memory.

    python -m benchmarks.timing.sea_raft --reference PTLFLOW_VENV/bin/python

Both run on one thread, in turn, and each in its own process.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from statistics import median
from typing import Literal

import torch
import tyro
from torch import Tensor

Part = Literal["results", "inference", "training", "memory"]
Size = tuple[int, int]
WARM_UP = (128, 160)


class Worker:
    """A process of `sea_raft_worker`."""

    def __init__(self, python: str, side: str, size: str, folder: Path, stack: ExitStack) -> None:
        command = [python, "-m", "benchmarks.timing.sea_raft_worker", side, size, str(folder / "random.ckpt")]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.process = stack.enter_context(process)
        self.file = folder / f"{side}.pt"
        self.process.stdout.readline()

    def run(self, task: str, size: Size, dtype: str = "float32", out: str = "") -> dict[str, float]:
        """Run a task, and return its CPU time and the peak memory of the process."""
        request = {"task": task, "size": size, "dtype": dtype, "out": out}
        print(json.dumps(request), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def result(self, task: str, size: Size, dtype: str = "float32") -> dict[str, Tensor]:
        """Run a task, and return its tensors."""
        self.run(task, size, dtype, str(self.file))
        return torch.load(self.file)


def compare_results(reference: Worker, ours: Worker) -> Iterator[str]:
    """Describe the differences of the flow, the loss and the gradients."""
    for size in ((376, 1242), (203, 331)):
        expected, found = (worker.result("pair", size)["flow"] for worker in (reference, ours))
        yield f"flow at {size}: {(found - expected).abs().max():.1e} px of {expected.abs().max():.0f} px"
    exact, found_exact = (worker.result("step", WARM_UP, "float64") for worker in (reference, ours))
    expected, found = (worker.result("step", WARM_UP) for worker in (reference, ours))
    weights = sorted(found.keys() - {"loss"})
    for what, one, other in (
        ("float64", found_exact, exact),
        ("float32", found, expected),
        ("the reference in float32 against itself in float64", expected, exact),
    ):
        first, second = (torch.cat([result[name].flatten() for name in weights]) for result in (one, other))
        gradient = (first - second).norm() / second.norm()
        yield f"{what}: loss {abs(one['loss'] / other['loss'] - 1):.1e}, gradient {gradient:.1e}"


def compare_times(
    reference: Worker, ours: Worker, tasks: list[str], size: Size, rounds: int
) -> Iterator[str]:
    """Describe the time of each of our tasks beside the reference's time for the first of them."""
    for worker in (reference, ours):
        worker.run(tasks[0], WARM_UP)
    for _ in range(2 if "video" in tasks else 0):
        ours.run("video", size)
    runs = [(reference, tasks[0]), *((ours, task) for task in tasks)]
    theirs, *own = zip(
        *([worker.run(task, size)["s"] for worker, task in runs] for _ in range(rounds)), strict=True
    )
    for task, times in zip(tasks, own, strict=True):
        ratios = sorted(one / other for one, other in zip(theirs, times, strict=True))
        spread = f"{median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
        yield f"{task} at {size}: {median(theirs):.2f} s against {median(times):.2f} s, ratio {spread}"


def compare_memory(reference: Worker, ours: Worker) -> Iterator[str]:
    """Describe the peak memory of both whole processes for a large pair."""
    theirs, own = (worker.run("pair", (1080, 1920))["MB"] for worker in (reference, ours))
    yield f"peak memory at 1080 x 1920: {theirs:.0f} MB against {own:.0f} MB, ratio {theirs / own:.1f}"


def main(
    reference: str,
    sizes: tuple[Literal["s", "m"], ...] = ("s", "m"),
    parts: tuple[Part, ...] = ("results", "inference", "training", "memory"),
    rounds: int = 3,
) -> None:
    """Print the comparisons. `reference` is a Python that has ptlflow."""
    for size, part in product(sizes, parts):
        with ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            theirs = Worker(reference, "reference", size, folder, stack)
            ours = Worker(sys.executable, "ours", size, folder, stack)
            lines = {
                "results": compare_results(theirs, ours),
                "inference": compare_times(theirs, ours, ["pair", "video"], (376, 1248), rounds),
                "training": compare_times(theirs, ours, ["step"], (288, 960), rounds),
                "memory": compare_memory(theirs, ours),
            }
            for line in lines[part]:
                print(f"{size.upper()}, {line}", flush=True)


if __name__ == "__main__":
    tyro.cli(main)
