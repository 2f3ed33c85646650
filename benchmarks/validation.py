"""Estimate the fraction of training time that validation takes under the original study's protocol.

    python benchmarks/validation.py [--device auto] [--precision auto] [--batch 6] [--rounds 3]

The script times the parts separately, on synthetic pairs: a training step of RAFT large (288x960, 12
iterations, scaled to a batch of 6), the flow of a VIPER and a KITTI pair with 24 iterations, and reading and
scoring a pair. Reading and scoring run in threads beside the network, so only the slowest of the three
counts. Each time is the median over rounds after a warm-up: wall time for work on a GPU, otherwise CPU time.
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import torch

from semraft import runtime
from semraft.config import WorldConfig
from semraft.config.recipes import STUDY
from semraft.data import open_dataset
from semraft.data.loader import training_batches
from semraft.data.synthetic.world.export import synthesize
from semraft.evaluation.evaluate import readers, score_pairs, scorers
from semraft.evaluation.validate import network_predictor
from semraft.sample import Estimate, FlowDataset
from semraft.training.state import initial_state, resolve_config
from semraft.training.step import training_step

SIZES = {"viper": (1080, 1920), "kitti": (375, 1242)}
PAIRS = {"viper": STUDY.data.validation_pairs, "kitti": 200}
"""The number of pairs from each dataset in one validation."""


def parts(folder: Path, device: torch.device, precision: str, batch: int) -> dict[str, Callable[[], object]]:
    """Return the parts to time by name, each as a function that runs the part once."""
    asked = replace(
        STUDY,
        precision=precision,
        data=replace(STUDY.data, train="viper"),
        optim=replace(STUDY.optim, batch=batch),
    )
    config = resolve_config(asked, device)
    assert config.precision != "auto"
    datasets = {name: made(folder / name, name) for name in SIZES}
    state = initial_state(config, device)
    state.model.train()
    data = replace(config.data, workers=0)
    loaded = next(training_batches([datasets["viper"]], [1.0], data, 0, config.optim, device=device)).batch
    predict = network_predictor(state.model, config.validation_updates, config.precision)
    work: dict[str, Callable[[], object]] = {"step": lambda: training_step(state, loaded, config)}
    for name, dataset in datasets.items():
        sample = dataset[0]
        guess = Estimate(flows=[sample.flow + 1], errors_px=[0.0] * (config.validation_updates - 1))
        kept = replace(dataset, read=lambda pair, sample=sample: sample)
        work |= {
            f"{name}, flow": lambda sample=sample: predict(sample),
            f"{name}, reading": lambda dataset=dataset: dataset[0],
            f"{name}, scoring": lambda kept=kept, guess=guess: score_pairs(lambda _: guess, kept, [0]),
        }
    return work


def made(root: Path, name: str) -> FlowDataset:
    """Write a synthetic pair in a dataset's layout, and open it as a dataset."""
    synthesize(root, name, train=1, val=1, size=SIZES[name], seed=0, progress=False)
    return open_dataset(name, root, "train", WorldConfig())


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--device", default="auto")
    parser.add_argument("--precision", default="auto")
    parser.add_argument("--batch", type=int, default=STUDY.optim.batch)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    device = runtime.choose_device(options.device)
    runtime.keep_freed_memory()
    seconds: dict[str, list[float]] = {}
    with tempfile.TemporaryDirectory() as folder:
        work = parts(Path(folder), device, options.precision, options.batch)
        for _ in range(options.rounds + 1):
            for name, part in work.items():
                on_gpu = device.type != "cpu" and not name.endswith(("reading", "scoring"))
                clock = time.perf_counter if on_gpu else time.process_time
                started = clock()
                part()
                runtime.synchronize(device)
                seconds.setdefault(name, []).append(clock() - started)
    medians = {name: statistics.median(times[1:]) for name, times in seconds.items()}
    training_s = STUDY.validate_every * medians["step"] * STUDY.optim.batch / options.batch
    flow_s = validation_s = 0.0
    for name in SIZES:
        shared = medians[f"{name}, reading"] / readers(), medians[f"{name}, scoring"] / scorers()
        flow_s += PAIRS[name] * medians[f"{name}, flow"]
        validation_s += PAIRS[name] * max(medians[f"{name}, flow"], *shared)
    for name, time_s in medians.items():
        print(f"{name:16} {1000 * time_s:10.1f} ms")
    print(
        f"{device}, {runtime.own_cores()} cores: {validation_s:.0f} s per validation, "
        f"of which computing the flow takes {flow_s:.0f} s"
    )
    share_pct = 100 * validation_s / training_s
    print(f"This is {share_pct:.2f} % of the {training_s:.0f} s that {STUDY.validate_every} steps take.")


if __name__ == "__main__":
    main()
