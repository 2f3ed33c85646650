"""Compare the time and memory of semraft's RAFT with torchvision, ONNX Runtime and OpenVINO.

    python -m benchmarks.timing.peers [--only TEXT] [--rounds 3] [--precision float32] [--official PATH]
                               [--data FOLDER] [--default-threads] [--compile] [--markdown FILE]

All implementations use the same weights and frames (see `workloads`), and run in turn in one process. On one
thread, they are timed in CPU time, so a busy machine affects them equally. With `--default-threads`, each
library chooses its threads, and the wall time counts. One warm-up run is not counted. The speedup is the
median over rounds of torchvision's time divided by the implementation's time, with its range. Peak memory is
measured in a separate process, above that process's idle level.

ONNX Runtime and OpenVINO are included for float32 inference if they are installed. Their flow is checked
against semraft's, and their memory is not measured.
"""

import argparse
import contextlib
import importlib
import platform
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import torch
from benchmarks.timing.memory import memory_mb
from benchmarks.timing.onnx_runtimes import export_graph, installed_runtimes
from benchmarks.timing.workloads import Work, build_network, images
from benchmarks.tools.torchvision_here import torchvision
from torch import Tensor, nn

import semraft
from semraft.losses import sequence_loss
from semraft.models.weights import convert, revert
from semraft.runtime import choose_precision

optical_flow = torchvision.models.optical_flow

WORKS = (
    Work("large", (376, 1248), 12),
    Work("large", (720, 1280), 12),
    Work("small", (376, 1248), 12),
    Work("large", (288, 960), 12, trains=True),
    Work("small", (288, 960), 12, trains=True),
    Work("large", (1080, 1920), 12, timed=False),
)

Run = Callable[[], None]


def autocast(precision: str) -> contextlib.AbstractContextManager[None]:
    if precision == "float32":
        return contextlib.nullcontext()
    return torch.autocast("cpu", dtype=getattr(torch, precision))


def torchvision_network(arch: str, data: Path | None) -> nn.Module:
    """Build torchvision's RAFT with the weights of `build_network`."""
    model = getattr(optical_flow, f"raft_{arch}")(weights=None)
    model.load_state_dict(revert(build_network(arch, data).state_dict(), "torchvision", arch))
    return model


def make_runtimes(work: Work, data: Path | None = None) -> dict[str, Run]:
    """Prepare an inference workload for each installed ONNX runtime, and check the flow that it computes."""
    loaders = installed_runtimes()
    if not loaders:
        return {}
    model, pair = torchvision_network(work.arch, data), images(work.size, data)
    graph = export_graph(model, *pair, work.num_updates)
    ours, flows = _network("semraft", work, model.state_dict(), None)
    ours.eval()
    with torch.inference_mode():
        expected = flows(*pair)[-1].numpy()

    def predict(name: str, infer: Callable[[Tensor, Tensor], object]) -> None:
        difference_px = abs(infer(*pair) - expected).mean()
        if not difference_px < 0.01:
            raise SystemExit(f"{name} differs from semraft by {difference_px:.3g} px on average")

    return {
        name: partial(predict, name, load(graph, torch.get_num_threads() == 1))
        for name, load in loaders.items()
    }


def make(contestant: str, work: Work, precision: str, official: str | None, data: Path | None = None) -> Run:
    """Prepare a workload for one implementation and return the function to time."""
    weights = torchvision_network(work.arch, data).state_dict()
    image1, image2 = images(work.size, data)
    truth, valid = torch.randn(1, 2, *work.size), torch.ones(1, *work.size, dtype=torch.bool)
    model, flows = _network(contestant, work, weights, official)
    model.train(work.trains)

    def train() -> None:
        with autocast(precision):
            predicted = flows(image1, image2)
        if contestant.startswith("semraft"):
            loss = sequence_loss(predicted, truth, valid)
        else:
            # The loss as the official training code computes it.
            last = len(predicted) - 1
            shares = (
                0.8 ** (last - t) * (valid[:, None] * (flow - truth).abs()).mean()
                for t, flow in enumerate(predicted)
            )
            loss = torch.stack(list(shares)).sum()
        loss.backward()
        model.zero_grad()

    def predict() -> None:
        with torch.inference_mode(), autocast(precision):
            flows(image1, image2)

    return train if work.trains else predict


def _network(
    contestant: str, work: Work, weights: dict[str, Tensor], official: str | None
) -> tuple[nn.Module, Callable[[Tensor, Tensor], list[Tensor]]]:
    updates = work.num_updates
    if contestant.startswith("semraft"):
        arch, state = convert(weights)
        ours = {"large": semraft.raft_large, "small": semraft.raft_small}[arch]()
        ours.load_state_dict(state)
        ours.recompute = "everything" if contestant.endswith("everything") else "ends"
        keep = "all" if work.trains else "last"
        return ours, lambda image1, image2: ours(image1, image2, updates, keep=keep).flows
    if contestant == "official":
        theirs = _official(Path(official or ""), work.arch, weights)

        def run(image1: Tensor, image2: Tensor) -> list[Tensor]:
            found = theirs(image1, image2, iters=updates, test_mode=not work.trains)
            return list(found)

        return theirs, run
    model = getattr(optical_flow, f"raft_{work.arch}")(weights=None)
    model.load_state_dict(weights)
    called: Callable[..., list[Tensor]] = model
    if contestant.endswith("compile"):
        # Without a reset, a second size would trigger a compilation for dynamic sizes, which is slower.
        torch._dynamo.reset()
        called = torch.compile(model, dynamic=False)
    return model, lambda image1, image2: called(
        image1 / 127.5 - 1, image2 / 127.5 - 1, num_flow_updates=updates
    )


def _official(checkout: Path, arch: str, weights: dict[str, Tensor]) -> nn.Module:
    """Build the official network from a checkout of its repository, with the given weights."""
    sys.path.insert(0, str(checkout / "core"))
    try:
        module = importlib.import_module("raft")
    except ImportError as error:
        raise SystemExit(
            f"--official {checkout}: no core/raft.py of princeton-vl/RAFT there: {error}"
        ) from error

    class Options(SimpleNamespace):
        def __contains__(self, name: str) -> bool:
            return hasattr(self, name)

    model = module.RAFT(
        Options(small=arch == "small", dropout=0, alternate_corr=False, mixed_precision=False)
    )
    _, state = convert(weights)
    model.load_state_dict(revert(state, "princeton", arch))
    return model


def paired(runs: dict[str, Run], rounds: int) -> dict[str, list[float]]:
    """Run all implementations in turn, after one warm-up, and return the seconds of each round."""
    clock = time.process_time if torch.get_num_threads() == 1 else time.perf_counter
    for run in runs.values():
        run()
    seconds: dict[str, list[float]] = {name: [] for name in runs}
    for _ in range(rounds):
        for name, run in runs.items():
            start = clock()
            run()
            seconds[name].append(clock() - start)
    return seconds


def peak_mb(contestant: str, work: Work, precision: str, official: str | None) -> float:
    """Measure the peak resident memory of a workload in a separate process, above its idle level."""
    command = [sys.executable, "-m", __spec__.name, "--memory", contestant, "--only", work.name]
    command += ["--precision", precision, *(["--official", official] if official else [])]
    return float(subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()[-1])


def measure_memory(contestant: str, work: Work, precision: str, official: str | None) -> None:
    tiny = Work(work.arch, (128, 128), 1, work.trains)
    make(contestant, tiny, precision, official)()  # Load libraries and compile kernels first.
    run = make(contestant, work, precision, official)
    before_mb = memory_mb("VmRSS")
    run()
    print(memory_mb("VmHWM") - before_mb)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--only", default="", help="run only the workloads whose name contains this text")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--precision", default="float32", choices=["float32", "bfloat16"])
    parser.add_argument(
        "--default-precision", action="store_true", help="run semraft in its default precision"
    )
    parser.add_argument("--data", type=Path, help="the folder of real data")
    parser.add_argument("--default-threads", action="store_true", help="let each library choose its threads")
    parser.add_argument("--official", help="a checkout of princeton-vl/RAFT")
    parser.add_argument("--compile", action="store_true", help="add torchvision under torch.compile")
    parser.add_argument("--no-memory", action="store_true")
    parser.add_argument("--markdown", type=Path)
    parser.add_argument("--memory", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.default_threads:
        torch.set_num_threads(1)
    works = [work for work in WORKS if options.only in work.name]
    if not works:
        raise SystemExit(
            f"--only {options.only}: unknown workload; choose from {[work.name for work in WORKS]}"
        )
    if options.memory:
        measure_memory(options.memory, works[0], options.precision, options.official)
        return
    ours = options.precision
    if options.default_precision:
        ours = choose_precision("auto", torch.device("cpu"))
    table = [
        f"{cpu_name()}, threads: {torch.get_num_threads()}, torch {torch.__version__}; "
        f"semraft {ours}, peers {options.precision}",
        "",
        "| workload | implementation | s, median | speedup (range) | peak MB above idle |",
        "| --- | --- | --- | --- | --- |",
    ]
    print("\n".join(table), flush=True)
    for work in works:
        rows = measure(work, options, ours)
        table += rows
        print("\n".join(rows), flush=True)
    if options.markdown:
        options.markdown.write_text("\n".join(table) + "\n")


def measure(work: Work, options: argparse.Namespace, ours: str) -> list[str]:
    """Measure one workload and return its table rows."""
    contestants = ["torchvision", *(["official"] if options.official else [])]
    contestants += ["torchvision compile"] if options.compile else []
    contestants += ["semraft", *(["semraft recompute everything"] if work.trains else [])]
    precisions = {name: ours if name.startswith("semraft") else options.precision for name in contestants}
    seconds: dict[str, list[float]] = {}
    if work.timed:
        runs = {
            name: make(name, work, precisions[name], options.official, options.data) for name in contestants
        }
        if not work.trains and options.precision == "float32":
            runs |= make_runtimes(work, options.data)
        seconds = paired(runs, options.rounds)
        del runs
    rows = []
    for name in seconds or contestants:
        time_s = ratio = memory = "-"
        if seconds:
            ratios = [theirs / own for theirs, own in zip(seconds["torchvision"], seconds[name], strict=True)]
            time_s = f"{statistics.median(seconds[name]):.2f}"
            ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        if name in contestants and not options.no_memory:
            memory = f"{peak_mb(name, work, precisions[name], options.official):.0f}"
        rows.append(f"| {work.name} | {name} | {time_s} | {ratio} | {memory} |")
    return rows


def cpu_name() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            return line.split(":", 1)[1].strip()
    return platform.processor()


if __name__ == "__main__":
    main()
