"""The training step computes the loss of the paper, independently of the code that observes it."""

import sys
from dataclasses import replace
from pathlib import Path
from types import FrameType
from typing import Any

import numpy as np
import pytest
import torch

import semraft
from semraft.config import LossConfig, ModelConfig, RunConfig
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


def test_a_step_of_fine_tuning_scores_the_forward_flow_and_keeps_the_statistics(
    tmp_path: Path, rng: np.random.Generator
) -> None:
    """Only RAFT large has batch norm."""
    torch.manual_seed(0)
    initial = semraft.raft_large().eval()
    torch.save(initial.state_dict(), tmp_path / "initial.pth")
    model = ModelConfig(arch="large", weights=str(tmp_path / "initial.pth"))
    config = RunConfig(model=model, loss=LossConfig(gamma=0.5), num_updates=2, precision="float32")
    state = initial_state(config, torch.device("cpu"))
    state.model.train()
    batch = collate([make_sample(rng, 64, 72) for _ in range(2)])

    result = training_step(state, batch, config)

    with torch.no_grad():
        flows = initial(batch.image1, batch.image2, 2).flows
    torch.testing.assert_close(result.prediction.flow, flows[-1], rtol=0, atol=1e-3)
    first, second = ((flow - batch.flow).abs().sum(dim=1)[batch.valid].mean() for flow in flows)
    torch.testing.assert_close(result.losses.total, 0.5 * first + second, rtol=1e-4, atol=0)
    torch.testing.assert_close(list(state.model.buffers()), list(initial.buffers()), rtol=0, atol=0)
