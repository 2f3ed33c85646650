"""Measure the time and memory of the original study's training step with micro-batches and frozen encoders.

    python -m benchmarks.timing.micro_batches [--arch large]

Each row is one step of `viper-v1` (6 pairs of 288x960, float32) in a new process on one core, after
a warm-up on a small crop. The script reports CPU seconds, and the peak resident memory above the idle level.
"""

import argparse
import multiprocessing
import time
from concurrent.futures import ProcessPoolExecutor

import torch
from benchmarks.timing.memory import memory_mb

from semraft.config import RunConfig, changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.data.loader import training_batches
from semraft.runtime import keep_freed_memory
from semraft.sample import FlowBatch
from semraft.training.run_data import training_data
from semraft.training.state import initial_state
from semraft.training.step import training_step

WARM_UP_CROP = (128, 128)


def rows(arch: str) -> dict[str, RunConfig]:
    """Return the configuration of each row of the table."""
    whole = changed(
        RECIPES["viper-v1"].config,
        model={"arch": arch, "batch_norm": "freeze"},
        precision="float32",
    )
    single = changed(whole, optim={"micro_batch": 1})
    return {
        "whole batch": whole,
        "micro-batch 2": changed(whole, optim={"micro_batch": 2}),
        "micro-batch 1": single,
        "micro-batch 1, with census": with_terms(single, "census:0.1"),
        "micro-batch 1, both encoders frozen": changed(single, model={"freeze": ("features", "context")}),
    }


def first_batch(config: RunConfig, crop: tuple[int, int]) -> FlowBatch:
    """Return a batch of synthetic scenes, enlarged to the crop."""
    data = changed(config.data, train="world", crop=crop, small_frames="enlarge", workers=0)
    return next(training_batches(*training_data(data), data, config.seed, config.optim)).batch


def measure(config: RunConfig) -> tuple[float, float]:
    """Run one step in this process, and return its CPU seconds and its peak memory in MB."""
    torch.set_num_threads(1)
    keep_freed_memory()
    state = initial_state(config, torch.device("cpu"))
    state.model.train()
    training_step(state, first_batch(config, WARM_UP_CROP).part(slice(1)), config)
    batch = first_batch(config, config.data.crop)
    idle_mb = memory_mb("VmRSS")
    started = time.process_time()
    training_step(state, batch, config)
    return time.process_time() - started, memory_mb("VmHWM") - idle_mb


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--arch", default="large")
    arguments = parser.parse_args()
    print("| step | CPU seconds | peak memory, MB |\n| --- | --- | --- |")
    for name, config in rows(arguments.arch).items():
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            seconds, peak_mb = process.submit(measure, config).result()
        print(f"| {name} | {seconds:.0f} | {peak_mb:.0f} |", flush=True)


if __name__ == "__main__":
    main()
