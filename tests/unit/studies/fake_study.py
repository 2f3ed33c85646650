"""A study whose runs are those of fake_training.py."""

import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from semraft.config import LossConfig, OptimConfig, RunConfig
from semraft.studies import hardware, runner
from semraft.studies.study import Study
from tests.patience import PATIENCE_S

FAKE = (sys.executable, str(Path(__file__).with_name("fake_training.py")))
BASE = RunConfig(optim=OptimConfig(steps=6))
STUDY = Study(
    name="tried",
    about="",
    variants={"base": BASE, "other": replace(BASE, loss=LossConfig(gamma=0.9))},
    base="base",
    seeds=(0, 1),
)


def engine(jobs: int = 2, gpus: Sequence[str] = ()) -> runner.Engine:
    return partial(hardware.local_engine, jobs, gpus, {"OMP_NUM_THREADS": "3"}, FAKE)


def wait_for(condition: Callable[[], bool]) -> None:
    end = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < end, "waited in vain"
        time.sleep(0.02)


def prints(seed: int, **changed: str) -> dict[str, str]:
    names = ("initial_weights", "sample_order", "first_batches")
    return {name: f"{name} {seed}" for name in names} | changed
