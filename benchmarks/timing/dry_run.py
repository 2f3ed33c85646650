"""Compare the estimate of `semraft study run --dry-run` with the true time and disk space of the study.

    python -m benchmarks.timing.dry_run scenes
    python -m benchmarks.timing.dry_run validation
    python -m benchmarks.timing.dry_run loader

The machine must be otherwise idle. Raise `--steps` if a study takes less than five minutes.
"""

import re
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal, NamedTuple

import tyro


class Workload(NamedTuple):
    """The arguments of a study without its steps, and those of `data synthesize` if it needs files."""

    study: str
    steps: int
    data: str = ""


WORKLOADS = {
    # A tiny network from scratch on rendered scenes, with as many runs at a time as there are cores.
    "scenes": Workload("smoke --data.world.scenes 200 --validate-every 500 --checkpoint-every 100", 3000),
    # Fine-tuning with four variants, whose validations take about as long as their steps.
    "validation": Workload(
        "viper-demo --seeds 0 --data.root frames --validate-every 40",
        400,
        "--train 40 --val 64 --size 128 256",
    ),
    # Small crops of large frames, which one worker cannot decode as fast as the steps need them.
    "loader": Workload(
        "viper --only base,v1 --seeds 0 --jobs 1 --data.root frames --data.validation viper --weights random "
        "--model.arch tiny --data.crop 64 64 --data.workers 1 --num-updates 2 --validation-updates 2",
        350,
        "--train 3 --val 1 --size 1080 1920",
    ),
}


def run_semraft(line: str, folder: str) -> tuple[str, float]:
    """Run a command in a folder, and return its standard output and its wall time."""
    started_s = time.monotonic()
    command = [sys.executable, "-m", "semraft", *line.split()]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    if done.returncode:
        sys.exit(done.stdout + done.stderr)
    return done.stdout, time.monotonic() - started_s


def main(name: Literal["scenes", "validation", "loader"], /, steps: int | None = None) -> None:
    """Run the dry run of one study and then the study, and print both results.

    Args:
        steps: The length of each run. Default: the workload's.
    """
    workload = WORKLOADS[name]
    with TemporaryDirectory() as folder:
        if workload.data:
            run_semraft(f"data synthesize frames --layout viper {workload.data}", folder)
        study = f"study run {workload.study} --optim.steps {steps or workload.steps} --out study"
        printed, answer_s = run_semraft(f"{study} --dry-run", folder)
        _, true_s = run_semraft(study, folder)
        # last.pt and best.pt are links to other checkpoints.
        sizes = {path.stat().st_ino: path.stat().st_size for path in Path(folder, "study").rglob("*")}
    number, unit = re.findall(r"Time: about (\S+) (\w+)", printed)[0]
    estimate_s = float(number) * {"s": 1, "minutes": 60, "hours": 3600}[unit]
    print(f"{printed}\nThe dry run answered in {answer_s:.0f} s.")
    print(f"estimated {estimate_s:.0f} s, true {true_s:.0f} s: {100 * (estimate_s / true_s - 1):+.0f} %")
    print(f"true disk space: {sum(sizes.values()) / 1e6:.3g} MB")


if __name__ == "__main__":
    tyro.cli(main)
