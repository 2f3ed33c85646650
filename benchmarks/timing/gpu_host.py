"""Time the CPU's work in a run of `viper-v1` on 1080p frames, in turn with an earlier release.

    python -m benchmarks.timing.gpu_host [--parts cpu thread weights] [--data FOLDER] [--before SRC]

`cpu` measures the CPU time of scoring, loading and statistics, checks that their results are bit-identical,
and estimates the hours of a run from them. `thread` times the statistics between steps that only wait, and
needs Linux and two cores. Those that a GPU would compute run on a few pixels, and the others at full size.
`weights` compares the results of a short run. The data is synthetic, and comes from the page cache.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import mean

ROOT = Path(__file__).parents[2]
RELEASE = "9d6a8887"
PARTS = ("cpu", "thread", "weights")
WORK = {
    "scoring": ("scoring a pair", 8),
    "reading": ("reading a validation pair", 8),
    "files": ("a training sample from files", 40),
    "pack": ("a training sample from a pack", 40),
    "statistics": ("scoring the training batches, per step", 4),
}
"""The title of each measurement of the worker, and its number of repetitions."""
STEP_S = 0.125
PREDICTION_S = 0.3
"""The assumed times of a GPU for a step and for a validation pair."""
STEPS = 100_000
BATCH = 6
VALIDATED_PAIRS = 2100
"""The run validates 21 times on 100 pairs of VIPER. KITTI's small and sparse pairs are left out."""


def ask(worker: subprocess.Popen, name: str, number: int):
    print(name, number, file=worker.stdin, flush=True)
    return json.loads(worker.stdout.readline())


def make_data(folder: Path) -> None:
    semraft = [sys.executable, "-m", "semraft", "data"]
    if not (folder / "viper").exists():
        options = ["--layout", "viper", "--train", "4", "--val", "1", "--size", "1080", "1920"]
        subprocess.run([*semraft, "synthesize", folder / "viper", *options], check=True)
    if not (folder / "pack").exists():
        subprocess.run(
            [*semraft, "pack", folder / "viper", "--out", folder / "pack", "--dataset", "viper"], check=True
        )


def estimate_hours(cpu_s: dict[str, float], source: str, cores: int, is_before: bool) -> float:
    """Estimate the hours of a run, in which the training thread occupies one core during each step."""
    step_s = STEP_S + (cpu_s["statistics"] if is_before else 0)
    all_cores_s = (STEP_S + cpu_s["statistics"] + BATCH * cpu_s[source]) / cores
    workers_s = BATCH * cpu_s[source] / max(2, cores - 1)
    scorers = cores // 2 if is_before else cores
    pair_work_s = PREDICTION_S + cpu_s["reading"] + cpu_s["scoring"]
    pair_s = max(PREDICTION_S, cpu_s["scoring"] / scorers, pair_work_s / cores)
    return (STEPS * max(step_s, all_cores_s, workers_s) + VALIDATED_PAIRS * pair_s) / 3600


def compare_cpu(workers: list[subprocess.Popen]) -> None:
    before, now = {}, {}
    print(f"| CPU time | {RELEASE} (ms) | now (ms) | ratio | bit-identical |\n" + "| --- " * 5 + "|")
    for name, (title, count) in WORK.items():
        _, *rounds = ([ask(worker, name, number) for worker in workers] for number in range(count + 1))
        before[name] = mean(old[0] for old, _ in rounds)
        now[name] = mean(new[0] for _, new in rounds)
        is_same = all(old[1] == new[1] for old, new in rounds)
        times = f"{1e3 * before[name]:.1f} | {1e3 * now[name]:.1f} | {now[name] / before[name]:.3f}"
        print(f"| {title} | {times} | {is_same} |", flush=True)
    print(f"\n| estimated hours of a run | {RELEASE} | now |\n| --- | --- | --- |")
    for source in ("files", "pack"):
        for cores in (2, 4, 8):
            old = estimate_hours(before, source, cores, is_before=True)
            new = estimate_hours(now, source, cores, is_before=False)
            print(f"| {source}, {cores} cores | {old:.1f} | {new:.1f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--data", type=Path, help="a folder that keeps the synthetic data")
    parser.add_argument("--before", type=Path, help=f"the folder src of {RELEASE}; by default from git")
    parser.add_argument("--steps", type=int, default=300, help="the number of steps of the part `thread`")
    options = parser.parse_args()
    with ExitStack() as held:
        temporary = Path(held.enter_context(tempfile.TemporaryDirectory()))
        folder = options.data or temporary
        make_data(folder)
        if options.before is None:
            archive = subprocess.check_output(["git", "archive", RELEASE, "src"], cwd=ROOT)
            subprocess.run(["tar", "-x"], input=archive, cwd=temporary, check=True)
        workers = []
        for source in (options.before or temporary / "src", ROOT / "src"):
            command = [sys.executable, "-P", Path(__file__).with_name("gpu_host_worker.py"), folder]
            variables = os.environ | {"PYTHONPATH": str(source), "OMP_NUM_THREADS": "1"}
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            workers.append(held.enter_context(subprocess.Popen(command, env=variables, text=True, **pipes)))
        if "cpu" in options.parts:
            compare_cpu(workers)
        if "thread" in options.parts:
            for version, worker in zip((RELEASE, "now"), workers, strict=True):
                wall_s, cpu_s, queued_s = ask(worker, "between_launches", options.steps)
                share, unqueued = (f"{own / (STEP_S + own):.2%}" for own in (wall_s, wall_s - queued_s))
                print(
                    f"{version}: statistics take {share} of the training thread's time, or {unqueued} "
                    f"without its waits for a core, and {1e3 * cpu_s:.2f} ms of CPU time per step"
                )
        if "weights" in options.parts:
            old, new = (ask(worker, "weights", 4) for worker in workers)
            print(f"the weights and metrics.jsonl are bit-identical: {old == new}")


if __name__ == "__main__":
    main()
