"""Check whether memory grows over many predictions and training steps.

    python -m benchmarks.timing.memory_growth [--steps 2000]

The script prints the resident memory over time, and the slope of the second half with its standard error.
Each prediction has a new image size, which fills oneDNN's kernel cache; ONEDNN_PRIMITIVE_CACHE_CAPACITY and
LRU_CACHE_CAPACITY set its size. The memory of training includes two loader workers.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import torch
from benchmarks.timing.memory import memory_mb
from benchmarks.tools.soak import OPTIONS, family

import semraft
from semraft import runtime
from semraft.models.layouts import build_empty_model


def predictions(count: int) -> list[tuple[int, float]]:
    """Run `count` predictions, and return (predictions so far, resident MB) after every 50."""
    torch.set_num_threads(1)
    runtime.keep_freed_memory()
    model = semraft.load(build_empty_model("tiny").state_dict())
    rng, measurements = np.random.default_rng(0), []
    for number in range(1, count + 1):
        size = int(rng.integers(64, 160)), int(rng.integers(64, 240))
        image = rng.integers(0, 255, (*size, 3), np.uint8)
        semraft.predict(model, image, np.roll(image, 2, 1), num_updates=2)
        if number % 50 == 0:
            measurements.append((number, memory_mb("VmRSS")))
    return measurements


def training(steps: int) -> list[tuple[int, float]]:
    """Run a training command, and return samples of (step, resident MB including the loader workers)."""
    measurements = []
    with tempfile.TemporaryDirectory() as folder:
        rarely = f"--optim.steps {steps} --data.workers 2 --validate-every 500 --checkpoint-every 100".split()
        command = ["train", *OPTIONS, *rarely, "--output", f"{folder}/run"]
        training = subprocess.Popen([sys.executable, "-m", "semraft", *command], stderr=subprocess.DEVNULL)
        while training.poll() is None:
            time.sleep(1)
            step = last_step(Path(folder, "run/metrics.jsonl"))
            processes = [training.pid, *family(training.pid)]
            if len(processes) == 3 and step > (measurements[-1][0] if measurements else 0):
                measurements.append((step, sum(memory_mb("VmRSS", process) for process in processes)))
    assert training.returncode == 0, f"the training run exited with code {training.returncode}"
    return measurements


def last_step(metrics: Path) -> int:
    lines = metrics.read_text().splitlines() if metrics.exists() else []
    return int(json.loads(lines[-1])["step"]) if lines else 0


def print_growth(name: str, measurements: Sequence[tuple[int, float]]) -> None:
    """Print up to ten measurements, and the slope of the second half with its standard error."""
    print(
        f"{name}:",
        ", ".join(f"{number} {mb:.0f} MB" for number, mb in measurements[:: -(-len(measurements) // 10)]),
    )
    number, mb = np.transpose(measurements[len(measurements) // 2 :])
    (slope, _), covariance = np.polyfit(number, mb, 1, cov=True)
    print(
        f"  second half: {1000 * slope:+.1f} +- {1000 * covariance[0, 0] ** 0.5:.1f} MB per 1000", flush=True
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--predictions", type=int, default=3000)
    parser.add_argument("--steps", type=int, default=2000)
    asked = parser.parse_args()
    print_growth("training steps", training(asked.steps))
    print_growth("predictions", predictions(asked.predictions))


if __name__ == "__main__":
    main()
