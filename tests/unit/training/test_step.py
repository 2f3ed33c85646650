"""The training step runs independently of the code that observes it."""

import sys
from dataclasses import replace
from pathlib import Path
from types import FrameType
from typing import Any

import numpy as np
import pytest
import torch

import semraft
from semraft.config.recipes import RECIPES
from semraft.training.state import initial_state
from semraft.training.step import training_step
from tests.helpers import collate, make_sample

SOURCE = Path(semraft.__file__).parent


@pytest.mark.extended
def test_a_step_runs_no_monitor_or_fault_code() -> None:
    config = replace(RECIPES["world-base"].config, precision="float32")
    state = initial_state(config, torch.device("cpu"))
    state.model.train()
    batch = collate([make_sample(np.random.default_rng(seed), *config.data.crop) for seed in range(2)])
    training_step(state, batch, config)  # The first step compiles the kernels.
    seen: set[str] = set()

    def note(frame: FrameType, event: str, argument: Any) -> None:
        if event == "call" and frame.f_code.co_filename.startswith(str(SOURCE)):
            seen.add(Path(frame.f_code.co_filename).relative_to(SOURCE).as_posix())

    before = sys.gettrace()
    sys.settrace(note)  # `setprofile` would also report Numba kernels, which run no Python.
    try:
        training_step(state, batch, config)
    finally:
        sys.settrace(before)
    assert "training/step.py" in seen
    assert not any(
        file.startswith(("training/monitor/", "experiments/", "diagnosis/", "data/")) for file in seen
    )
