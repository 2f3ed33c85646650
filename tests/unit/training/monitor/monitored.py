"""A monitor with its training state and its run folder."""

import json
from pathlib import Path
from unittest.mock import Mock

import pytest
import torch

from semraft.config import LossConfig, ModelConfig, OptimConfig, RunConfig, parse_term, to_json
from semraft.runs import directory
from semraft.training.monitor.monitor import Monitor
from semraft.training.state import TrainingState, initial_state

CPU = torch.device("cpu")
CONFIG = RunConfig(
    model=ModelConfig(arch="tiny"),
    loss=LossConfig(terms=(parse_term("matching:0.5"),)),
    optim=OptimConfig(steps=2000),
    precision="float32",
)


@pytest.fixture
def state() -> TrainingState:
    return initial_state(CONFIG, CPU)


@pytest.fixture
def run(tmp_path: Path) -> Path:
    (tmp_path / "checkpoints").mkdir()
    (tmp_path / "config.json").write_text(to_json(CONFIG))
    return tmp_path


def monitor_of(run: Path, state: TrainingState, config: RunConfig = CONFIG, writes: bool = True) -> Monitor:
    return Monitor(
        run=run, config=config, state=state, tracker=Mock(spec=directory.Tracker) if writes else None
    )


def state_of(run: Path) -> str:
    verdict: str = json.loads((run / "verdict.json").read_text("utf-8"))["state"]
    return verdict
