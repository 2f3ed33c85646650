"""Time the training samples of `viper-v1` on synthetic 1080p files, for `benchmarks.timing.performance`."""

import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import fmean

import cv2
import torch
from benchmarks.results.tables import Cell, Table

from semraft.config import RunConfig, WorldConfig, changed
from semraft.config.recipes import RECIPES
from semraft.data import open_dataset
from semraft.data.compression import choose_encoder
from semraft.data.files.packed import pack
from semraft.data.loader import training_sample
from semraft.data.synthetic.world.export import synthesize
from semraft.sample import FlowDataset
from semraft.training.decoded_fields import for_training

CONFIG = RECIPES["viper-v1"].config
SOURCES = {"viper": "VIPER's files", "pixels": "a pack", "files": "a pack with `--images files`"}
PAIRS = 3
SAMPLES = 40
WARM_UP_SAMPLES = 5
CORES = (2, 4, 8)
STEP_S = 0.125
PREDICTION_S = 0.3
"""The assumed times of a GPU for a step and for a validation pair."""
VALIDATED_PAIRS = 2100
"""The run validates 21 times on 100 pairs of VIPER. KITTI's small and sparse pairs are left out."""


def open_viper(root: Path, split: str = "train") -> FlowDataset:
    return open_dataset("viper", root, split, WorldConfig())


def write_sources(folder: Path) -> None:
    """Write a dataset in VIPER's layout, and both kinds of packs."""
    root = folder / "viper"
    synthesize(root, "viper", train=PAIRS, val=0, size=(1080, 1920), seed=0)
    for images in ("pixels", "files"):
        pack(partial(open_viper, root), root, folder / images, ("train",), images=images)


def open_loader(root: Path, config: RunConfig = CONFIG) -> Callable[[int], object]:
    """Return a function that loads a numbered sample, with only the fields that the run decodes."""
    datasets = for_training([open_viper(root)], config)
    return lambda number: training_sample(number, 0, datasets, [1.0], config.data)


def estimate_hours(sample_s: float, cores: int) -> float:
    """Estimate the hours of a run, in which the training thread occupies one core during each step."""
    batch_s = CONFIG.optim.batch * sample_s
    workers = max(2, cores - 1)
    step_s = max(STEP_S, (STEP_S + batch_s) / cores, batch_s / workers)
    return (CONFIG.optim.steps * step_s + VALIDATED_PAIRS * PREDICTION_S) / 3600


def time_samples(loaders: dict[str, Callable[[int], object]]) -> dict[str, float]:
    """Return each loader's mean CPU seconds per sample. The process stays on one thread, like a worker."""
    cv2.setNumThreads(0)
    torch.set_num_threads(1)
    seconds: dict[str, list[float]] = {name: [] for name in loaders}
    for number in range(WARM_UP_SAMPLES + SAMPLES):
        for name, load in loaders.items():
            started_s = time.process_time()
            load(number)
            seconds[name].append(time.process_time() - started_s)
    return {name: fmean(times_s[WARM_UP_SAMPLES:]) for name, times_s in seconds.items()}


def measure_loading() -> Table:
    """Load each sample from all sources in turn."""
    with tempfile.TemporaryDirectory() as folder:
        write_sources(Path(folder))
        seconds = time_samples({title: open_loader(Path(folder, name)) for name, title in SOURCES.items()})
    rows: list[list[Cell]] = [
        [title, 1000 * sample_s, *(estimate_hours(sample_s, cores) for cores in CORES)]
        for title, sample_s in seconds.items()
    ]
    hours = {f"hours on {cores} cores": ".1f" for cores in CORES}
    return Table({"source": "", "CPU ms per sample": ".0f"} | hours, rows)


def measure_compression() -> Table:
    """Load each sample from a pack with and without compression, and tabulate the difference."""
    compressed = changed(CONFIG, data={"augment": {"compression_probability": 1.0}})
    with tempfile.TemporaryDirectory() as folder:
        write_sources(Path(folder))
        root = Path(folder, "pixels")
        seconds = time_samples({"clean": open_loader(root), "compressed": open_loader(root, compressed)})
    added_ms = 1000 * (seconds["compressed"] - seconds["clean"])
    return Table({"encoder": "", "added CPU ms per compressed sample": ".0f"}, [[choose_encoder(), added_ms]])
