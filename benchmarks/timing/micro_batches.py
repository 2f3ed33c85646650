"""Measure the memory that micro-batches save in a step of `viper-v1`, for benchmarks/timing/README.md.

    python -m benchmarks.timing.micro_batches

The step trains RAFT large on a CPU, in float32 and with frozen batch norm.
"""

import multiprocessing
from concurrent.futures import ProcessPoolExecutor

import torch
import tyro
from benchmarks.timing.memory import memory_mb

from semraft.config import RunConfig, changed
from semraft.config.recipes import RECIPES
from semraft.data.loader import training_batches
from semraft.runtime import keep_freed_memory
from semraft.sample import FlowBatch
from semraft.training.run_data import training_data
from semraft.training.state import initial_state
from semraft.training.step import training_step

RECIPE = RECIPES["viper-v1"].config
WARM_UP_CROP = (128, 128)


def load_batch(config: RunConfig, crop: tuple[int, int]) -> FlowBatch:
    """Return a batch of synthetic scenes, enlarged to the crop."""
    data = changed(config.data, train="world", crop=crop, small_frames="enlarge", workers=0)
    return next(training_batches(*training_data(data), data, config.seed, config.optim)).batch


def measure_step_mb(config: RunConfig, crop: tuple[int, int]) -> float:
    """Return the peak resident memory of a step above the idle level. It needs a new process."""
    keep_freed_memory()
    state = initial_state(config, torch.device("cpu"))
    state.model.train()
    training_step(state, load_batch(config, WARM_UP_CROP).part(slice(1)), config)
    batch = load_batch(config, crop)
    idle_mb = memory_mb("VmRSS")
    training_step(state, batch, config)
    return memory_mb("VmHWM") - idle_mb


def main(crop: tuple[int, int] = RECIPE.data.crop) -> None:
    """Print the peak memory with the whole batch, and with one pair at a time."""
    whole = changed(RECIPE, model={"arch": "large", "batch_norm": "freeze"}, precision="float32")
    configs = {"whole batch": whole, "micro-batch 1": changed(whole, optim={"micro_batch": 1})}
    for name, config in configs.items():
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            peak_mb = process.submit(measure_step_mb, config, crop).result()
        print(f"{name}: {peak_mb / 1e3:.1f} GB", flush=True)


if __name__ == "__main__":
    tyro.cli(main)
