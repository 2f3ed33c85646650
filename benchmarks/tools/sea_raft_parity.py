"""Compare the flow, the loss and the gradients of SEA-RAFT with ptlflow 0.4.2, on the same random weights.

python -m benchmarks.tools.sea_raft_parity --reference PTLFLOW_VENV/bin/python
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Literal

import torch
import tyro
from torch import Tensor

Size = tuple[int, int]
CROP = (128, 160)


class Worker:
    """A process of `sea_raft_worker`."""

    def __init__(self, python: str, side: str, size: str, folder: Path, stack: ExitStack) -> None:
        command = [python, "-m", "benchmarks.tools.sea_raft_worker", side, size, str(folder / "random.ckpt")]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.process = stack.enter_context(process)
        self.file = folder / f"{side}.pt"
        self.process.stdout.readline()

    def result(self, task: str, size: Size, dtype: str = "float32") -> dict[str, Tensor]:
        """Run a task, and return its tensors."""
        request = {"task": task, "size": size, "dtype": dtype, "out": str(self.file)}
        print(json.dumps(request), file=self.process.stdin, flush=True)
        if not self.process.stdout.readline():
            raise SystemExit(f"the worker ended before it wrote {self.file.name}")
        return torch.load(self.file)


def compare_results(reference: Worker, ours: Worker) -> Iterator[str]:
    """Describe the differences of the flow, the loss and the gradients."""
    for size in ((376, 1242), (203, 331)):
        expected, actual = (worker.result("pair", size)["flow"] for worker in (reference, ours))
        yield f"flow at {size}: {(actual - expected).abs().max():.1e} px of {expected.abs().max():.0f} px"
    exact, actual_exact = (worker.result("step", CROP, "float64") for worker in (reference, ours))
    expected, actual = (worker.result("step", CROP) for worker in (reference, ours))
    weights = sorted(actual.keys() - {"loss"})
    for comparison, tested, baseline in (
        ("float64", actual_exact, exact),
        ("float32", actual, expected),
        ("the reference in float32 against itself in float64", expected, exact),
    ):
        first, second = (
            torch.cat([result[name].flatten() for name in weights]) for result in (tested, baseline)
        )
        gradient = (first - second).norm() / second.norm()
        yield f"{comparison}: loss {abs(tested['loss'] / baseline['loss'] - 1):.1e}, gradient {gradient:.1e}"


def main(reference: str, sizes: tuple[Literal["s", "m"], ...] = ("s", "m")) -> None:
    """Print the comparisons. `reference` is a Python that has ptlflow."""
    for size in sizes:
        with ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            original = Worker(reference, "reference", size, folder, stack)
            ours = Worker(sys.executable, "ours", size, folder, stack)
            for line in compare_results(original, ours):
                print(f"{size.upper()}, {line}", flush=True)


if __name__ == "__main__":
    tyro.cli(main)
