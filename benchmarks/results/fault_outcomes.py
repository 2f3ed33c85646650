"""Measure how often the outcome of a real run misses a break, or reports a false one.

    python -m benchmarks.results.fault_outcomes --out FOLDER [--first 0] [--groups 6]

Each group samples one short run, and repeats it on the same batches with each of
COURSES, whose strengths are sampled too. Two of three groups fine-tune the included weights, and the others
start from scratch. A run with a fault has truly broken if it had to stop, or if it ends with 1.5 times the
validation error of the group's sound run. Below 1.1 times, the fault was harmless.

A group takes about half a minute of one core. Finished runs are not repeated. The command prints a row per
run and the counts.
"""

import math
import shutil
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import torch
import tyro

from semraft.config import RunConfig, changed, with_terms
from semraft.distributed import TrainingStopped
from semraft.results.analysis.runs import is_finished, load_without_pairs
from semraft.runs.evidence import read_evidence
from semraft.runs.outcome import BROKEN, DOUBTFUL, KINDS, find_outcome
from semraft.training.faults.altered_recipes import ALTERED_RECIPES
from semraft.training.loop import train
from semraft.training.request import RunRequest

WITHOUT_FAULT = ("sound", "overfitting")
COURSES = (*WITHOUT_FAULT, "high-rate", "heavy-term", "late-rate")
HARMLESS_TIMES, BROKEN_TIMES = 1.1, 1.5
TERMS = (
    ("matching:0.5",),
    ("matching:0.5", "semantic-v1:0.2"),
    ("matching:0.5", "boundary-weight:0.2"),
    ("matching:0.5", "signed-distance:share=0.3,where=things,measure-after=20,ramp=20"),
    ("matching:0.3", "smoothness:share=0.1,measure-after=20"),
)


@dataclass(frozen=True, kw_only=True, slots=True)
class Options:
    out: Path
    first: int = 0
    """The number of the first group. The rules were developed on groups from 1000 on."""
    groups: int = 6


def draw_base(number: int) -> RunConfig:
    """Sample the scenes, the loss, the rate and the seed of a run from scratch."""
    rng = np.random.default_rng([number, 3, 0])
    rng.integers(120, 180), rng.integers(2, 6)  # The published figures rest on this order of draws.
    size = int(rng.choice([64, 72, 80])) + 32, int(rng.choice([96, 104, 128])) + 56
    terms = TERMS[int(rng.integers(len(TERMS)))]
    rng.random()
    world = {"size": size, "seed": int(rng.integers(100, 10_000))}
    rate = float(np.exp(rng.uniform(np.log(1e-3), np.log(4e-3))))
    return changed(
        ALTERED_RECIPES["fault-learning-rate"].config,
        seed=int(rng.integers(1_000_000)),
        data={"world": world},
        loss={"gamma": float(rng.choice([0.8, 0.85])), "terms": terms},
        optim={"learning_rate": rate},
        precision="float32",  # `auto` depends on the processor.
        altered=(),
    )


def train_once(config: RunConfig, run: Path) -> None:
    """Train a run from its start on one thread, and keep only its records."""
    torch.set_num_threads(1)
    shutil.rmtree(run, ignore_errors=True)
    try:
        train(RunRequest(config, run))
    except TrainingStopped as error:
        print(error)
        if read_evidence(run).halt is None:
            raise  # A signal stopped the run, so it is not finished.
    for checkpoint in (run / "checkpoints").glob("*.pt"):
        checkpoint.unlink()
    (run / "done").touch()


def drawn_course(number: int, course: str) -> RunConfig:
    """Sample the configuration of a group's run. The result is deterministic."""
    rng = np.random.default_rng([number, 7])
    is_fine_tuned = number % 3 != 2
    steps = 4 * int(rng.integers(7, 12) if is_fine_tuned else rng.integers(20, 30))
    config = changed(
        draw_base(15 * number),
        data={"workers": 0, "crop": (64, 96), "validation_pairs": 4, "truth": "all"},
        optim={"steps": steps, "batch": 2},
        num_updates=2,
        validation_updates=2,
        validate_start=True,
        validate_every=steps // 4,
        checkpoint_every=steps,
        saved_pairs=0,
    )
    if is_fine_tuned:
        rate = config.optim.learning_rate / 10
        model = {"arch": "small", "weights": "small"}
        config = changed(config, model=model, loss={"terms": ()}, optim={"learning_rate": rate})
    rate_times, weight = np.exp(rng.uniform(np.log([15, 10]), np.log([600, 300]))).tolist()
    match course:
        case "overfitting":
            data = {"train_pairs": 2, "validate_on_train": number % 2 == 0, "augment": {"enabled": False}}
            return changed(config, data=data, optim={"learning_rate": 2 * config.optim.learning_rate})
        case "high-rate":
            return changed(config, optim={"learning_rate": rate_times * config.optim.learning_rate})
        case "heavy-term":
            return with_terms(changed(config, loss={"terms": ()}), f"semantic-v1:{weight:.0f},labels=none")
        case "late-rate":
            return changed(config, altered=(f"learning-rate@{int(steps * rng.uniform(0.4, 0.8))}",))
    return config


def final_error(folder: Path) -> float:
    """Return the last error on the held-out pairs, which is infinite if the run had to stop."""
    run = load_without_pairs(folder)
    error = run.final("world-val")[1]["epe"]
    return error if is_finished(run) and math.isfinite(error) else math.inf


def main(options: Options) -> None:
    counts = Counter[tuple[str, str]]()
    print("| run | error, relative to the sound run | truth | outcome |\n| --- | --- | --- | --- |")
    for number in range(options.first, options.first + options.groups):
        for course in COURSES:
            run = options.out / f"{course}-{number:02d}"
            if not (run / "done").exists():
                train_once(drawn_course(number, course), run)
            times = final_error(run) / final_error(options.out / f"sound-{number:02d}")
            harm = "broken" if times >= BROKEN_TIMES else "harmed" if times >= HARMLESS_TIMES else "harmless"
            truth = course if course in WITHOUT_FAULT else harm
            kind = find_outcome(read_evidence(run)).kind
            counts[truth, kind] += 1
            print(f"| {run.name} | {times:.2f} | {truth} | {kind} |")
    print("\n| truth | runs | reported as broken | reported as doubtful |\n| --- | --- | --- | --- |")
    for truth in (*WITHOUT_FAULT, "harmless", "harmed", "broken"):
        sums = (str(sum(counts[truth, kind] for kind in kinds)) for kinds in (KINDS, BROKEN, DOUBTFUL))
        print(f"| {truth} | {' | '.join(sums)} |")


if __name__ == "__main__":
    main(tyro.cli(Options))
