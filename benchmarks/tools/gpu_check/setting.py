"""The device, inputs and timing that the parts of the check share."""

import argparse
import statistics
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch

from semraft import runtime

Row = dict[str, Any]
"""One row of a part's table. It maps each column to a text, a number or None."""
Work = Callable[[], object]


@dataclass(frozen=True, kw_only=True, slots=True)
class Setting:
    """The device, inputs and deadline of a part."""

    device: torch.device
    small: bool
    """Use tiny sizes and few repetitions, to check that a part runs without measuring its speed."""
    out: Path
    weights: Path | None
    """RAFT weights. If None, the weights are random."""
    pairs: Path | None
    """A folder of real pairs in KITTI 2015's layout. If None, synthetic scenes are used."""
    workers: int
    """The number of loader workers."""
    ends: float
    """The part's deadline on `time.monotonic`'s clock."""

    @staticmethod
    def of(options: argparse.Namespace) -> Setting:
        return Setting(
            device=runtime.choose_device(options.device),
            small=options.small,
            out=options.out,
            weights=options.weights,
            pairs=options.pairs,
            workers=options.workers,
            ends=time.monotonic() + options.seconds,
        )

    @property
    def is_cuda(self) -> bool:
        return self.device.type == "cuda"

    @property
    def seconds_left(self) -> float:
        return self.ends - time.monotonic()

    def wait(self) -> None:
        """Wait until the device has finished all queued work."""
        runtime.synchronize(self.device)


def precisions(setting: Setting) -> tuple[str, ...]:
    """Return the precisions to test on the device, starting with the one that GPUs train in."""
    return ("float32",) if setting.device.type == "cpu" else ("bfloat16", "float32")


def full_float32() -> None:
    """Disable TF32 in matrix products and convolutions, so that other libraries also use full float32."""
    torch.backends.cuda.matmul.allow_tf32 = False
    torch.backends.cudnn.allow_tf32 = False


def in_turn(works: Mapping[str, Work], setting: Setting, turns: int, at_once: int = 1) -> dict[str, float]:
    """Time the workloads in turn (A B A B) and return their median seconds.

    Taking turns makes a change of clock speed affect all workloads equally. A turn is `at_once` repetitions
    between two synchronizations, and each workload has one warm-up turn. Fewer turns are taken if the part
    runs out of time.
    """
    turns, at_once = (1, 1) if setting.small else (turns, at_once)
    for work in () if setting.small else works.values():
        for _ in range(at_once):
            work()
    seconds: dict[str, list[float]] = {name: [] for name in works}
    for turn in range(turns):
        if turn and setting.seconds_left < 0:
            break
        for name, work in works.items():
            setting.wait()
            started = time.perf_counter()
            for _ in range(at_once):
                work()
            setting.wait()
            seconds[name].append((time.perf_counter() - started) / at_once)
    return {name: statistics.median(times_s) for name, times_s in seconds.items()}


def peak_mb(work: Work, setting: Setting) -> float | None:
    """Return a workload's additional peak device memory in MB (10^6 bytes), or None without CUDA."""
    if not setting.is_cuda:
        return None
    setting.wait()
    torch.cuda.empty_cache()
    torch.cuda.reset_peak_memory_stats(setting.device)
    before = torch.cuda.memory_allocated(setting.device)
    work()
    setting.wait()
    return (torch.cuda.max_memory_allocated(setting.device) - before) / 1e6


def guarded(case_row: Row, measured: Callable[[], Iterable[Row]]) -> Iterator[Row]:
    """Yield the rows of a measurement, or an error row if it raises, so that later measurements still run.

    This helps only with recoverable errors. After a device failure, every later measurement fails too.
    """
    try:
        yield from measured()
    except Exception as error:
        if isinstance(error, torch.OutOfMemoryError):
            torch.cuda.empty_cache()
        yield {
            **case_row,
            "error": f"{type(error).__name__}: {str(error).splitlines()[0] if str(error) else ''}",
        }


def that_run(works: Mapping[str, Work], describe: Callable[[str], Row]) -> tuple[dict[str, Work], list[Row]]:
    """Run each workload once, and return those that succeeded and an error row for each of the others."""
    runnable, rows = dict(works), list[Row]()
    for name, work in works.items():

        def once(work: Work = work) -> tuple[Row, ...]:
            work()
            return ()

        if errors := list(guarded(describe(name), once)):
            del runnable[name]
            rows += errors
    return runnable, rows
