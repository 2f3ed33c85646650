"""A run tells its study whether its device has failed, and whether the run may be at fault."""

import pytest
import torch

from semraft import runtime
from semraft.config import RunConfig
from semraft.runs.device_log import DEVICE_LOG, read_device_log
from semraft.training.device import training_device


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.setenv(DEVICE_LOG, str(tmp_path / "log"))
    return tmp_path / "log"


def test_a_failed_trial_is_logged_without_the_advice_for_a_single_run(log, monkeypatch):
    monkeypatch.setattr(runtime, "_find_device", lambda *_, **__: (torch.device("cpu"), "cuda:0 is full"))
    with pytest.raises(ValueError, match="cpu"), training_device(RunConfig()):
        pass
    assert read_device_log(log) == {"unusable": "cuda:0 is full"}


@pytest.mark.parametrize(
    ("error", "failure"),
    [
        (torch.OutOfMemoryError("full"), "full"),
        (RuntimeError("CUDA error: ECC\nFor debugging"), "CUDA error: ECC"),
        (RuntimeError("loss not finite"), None),
    ],
)
def test_only_an_error_of_the_device_is_logged(error, failure, log):
    with pytest.raises(type(error)), training_device(RunConfig(device="cpu", precision="float32")):
        raise error
    facts = read_device_log(log)
    assert (facts.get("failure"), facts.get("unusable")) == (failure, None)
