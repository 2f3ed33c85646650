"""Compare semraft's RAFT with torchvision, ONNX Runtime and OpenVINO, for `benchmarks.timing.performance`.

All implementations use the same weights and frames (see `workloads`), and run in turn in one process. Each
library chooses its threads. The two runtimes are included if they are installed.
"""

import multiprocessing
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from functools import partial
from importlib.metadata import version
from pathlib import Path
from statistics import median

import numpy as np
import torch
from benchmarks.results.tables import Cell, Table
from benchmarks.timing.memory import memory_mb
from benchmarks.timing.onnx_runtimes import export_graph, installed_runtimes
from benchmarks.timing.workloads import Work, build_network, images, prepare_semraft
from benchmarks.tools.torchvision_here import torchvision
from torch import Tensor, nn

from semraft.models.layouts import revert

LARGE = Work("large", (376, 1248), 12)
SMALL = Work("small", (376, 1248), 12)
WORKS = {
    "RAFT large": LARGE,
    "RAFT small": SMALL,
    "RAFT small, training": Work("small", (288, 960), 12, trains=True),
    "SEA-RAFT S": Work("sea-raft-s", (376, 1248), 4),
}
MAX_DIFFERENCE_PX = 0.01

Run = Callable[[], Tensor | np.ndarray]
"""Runs a workload once, and returns its flow."""


def build_torchvision(arch: str, data: Path) -> nn.Module:
    """Build torchvision's RAFT with the weights of `build_network`."""
    model = getattr(torchvision.models.optical_flow, f"raft_{arch}")(weights=None)
    model.load_state_dict(revert(build_network(arch, data).state_dict(), "torchvision", arch))
    return model


def prepare_torchvision(work: Work, data: Path) -> Run:
    model = build_torchvision(work.arch, data).train(work.trains)
    image1, image2 = images(work.size, data)
    truth = torch.ones(1, 2, *work.size)
    valid = truth[:, :1] > 0

    def run() -> Tensor:
        with torch.inference_mode(not work.trains):
            flows = model(image1 / 127.5 - 1, image2 / 127.5 - 1, num_flow_updates=work.num_updates)
        if work.trains:
            model.zero_grad()
            errors = [(valid * (flow - truth).abs()).mean() for flow in reversed(flows)]
            sum(0.8**age * error for age, error in enumerate(errors)).backward()
        return flows[-1].detach()

    return run


def prepare_runtimes(work: Work, data: Path) -> dict[str, Run]:
    loaders = installed_runtimes()
    if not loaders:
        return {}
    pair = images(work.size, data)
    graph = export_graph(build_torchvision(work.arch, data), *pair, work.num_updates)
    return {f"{name} {version(name)}": partial(load(graph), *pair) for name, load in loaders.items()}


def warm_up(runs: dict[str, Run]) -> None:
    """Run each implementation once, and check that it computes semraft's flow."""
    flows = {name: torch.as_tensor(run()) for name, run in runs.items()}
    for name, flow in flows.items():
        difference_px = (flow - flows["semraft"]).abs().mean()
        if not difference_px < MAX_DIFFERENCE_PX:
            raise SystemExit(f"{name} differs from semraft by {difference_px:.3g} px on average")


def time_in_turn(runs: dict[str, Run], rounds: int) -> dict[str, list[float]]:
    """Return the wall seconds of each implementation in each round."""
    seconds: dict[str, list[float]] = {name: [] for name in runs}
    for _ in range(rounds):
        for name, run in runs.items():
            started_s = time.perf_counter()
            run()
            seconds[name].append(time.perf_counter() - started_s)
    return seconds


def measure_networks(data: Path, rounds: int) -> Table:
    """Time all workloads. The runtimes get only RAFT small, because RAFT large would take them minutes."""
    rows: list[list[Cell]] = []
    for title, work in WORKS.items():
        runs = {"semraft": prepare_semraft(work, data)}
        if work.arch in ("large", "small"):
            runs["torchvision"] = prepare_torchvision(work, data)
        if work == SMALL:
            runs |= prepare_runtimes(work, data)
        warm_up(runs)
        seconds = time_in_turn(runs, rounds)
        ours_s = seconds.pop("semraft")
        rows.append([title, "semraft", median(ours_s), ""])
        for name, theirs_s in seconds.items():
            ratios = np.divide(theirs_s, ours_s)
            rows.append([title, name, median(theirs_s), f"{ratios.min():.2f} to {ratios.max():.2f}"])
    return Table({"network": "", "library": "", "seconds": ".1f", "semraft's speedup": ""}, rows)


def measure_peak_mb(prepare: Callable[[Work, Path], Run], data: Path) -> float:
    """Return the peak resident memory of a prediction above the idle level. It needs a new process."""
    prepare(replace(LARGE, size=(128, 128), num_updates=1), data)()  # This loads the kernels.
    run = prepare(LARGE, data)
    idle_mb = memory_mb("VmRSS")
    run()
    return memory_mb("VmHWM") - idle_mb


def measure_memory(data: Path) -> Table:
    row: list[Cell] = ["RAFT large"]
    for prepare in (prepare_semraft, prepare_torchvision):
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            row.append(process.submit(measure_peak_mb, prepare, data).result())
    return Table({"peak memory above idle, MB": "", "semraft": ".0f", "torchvision": ".0f"}, [row])
