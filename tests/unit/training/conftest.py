"""Fixtures for the training tests."""

import pytest
import torch


@pytest.fixture
def scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    """Enable float16's gradient scaling with float32 arithmetic, to exercise a GPU's scaler on the CPU."""
    make = torch.amp.GradScaler

    def scaler(device: str, enabled: bool) -> torch.amp.GradScaler:
        return make(device, init_scale=2.0**8, growth_interval=3)

    monkeypatch.setattr(torch.amp, "GradScaler", scaler)
