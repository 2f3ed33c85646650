"""Neither the tests nor work on the CPU touch a GPU. All GPUs here are simulated."""

import os
import warnings
from unittest import mock

import pytest
import torch
from torch import nn

from semraft import runtime
from semraft.cli import main
from semraft.training.adamw import AdamW
from tests.accelerators import hiding_accelerators
from tests.unit.data.frames.clips import frame, write_clip


@pytest.mark.parametrize("kind", ["cuda", "mps"])
def test_a_working_gpu_is_hidden(kind, monkeypatch):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "0")
    monkeypatch.setattr(torch.accelerator, "is_available", lambda: True)
    monkeypatch.setattr(torch.accelerator, "current_accelerator", lambda: torch.device(kind))
    with hiding_accelerators():
        assert not torch.accelerator.is_available()
        assert runtime.choose_training_device("auto").type == "cpu"
        assert os.environ["CUDA_VISIBLE_DEVICES"] == ""


def test_the_warning_of_an_old_driver_is_hidden(monkeypatch, recwarn):
    texts = ["CUDA initialization: The NVIDIA driver on your system is too old"]
    monkeypatch.setattr(
        torch.cuda, "is_available", lambda: bool(texts and warnings.warn(texts.pop(), stacklevel=1))
    )
    with hiding_accelerators():
        assert not torch.cuda.is_available()
    assert not recwarn


def test_a_command_on_the_cpu_is_silent_about_an_old_driver(as_command, capsys):
    warnings.warn("CUDA initialization: The NVIDIA driver on your system is too old", stacklevel=1)
    assert capsys.readouterr().err == ""


@pytest.fixture
def busy_gpu(monkeypatch):
    """Make torch report a CUDA device, and return the mock of the calls that would create a context on it."""
    initialize = mock.Mock(side_effect=RuntimeError("CUDA was initialized"))
    monkeypatch.setattr(torch.accelerator, "is_available", lambda: True)
    monkeypatch.setattr(torch.accelerator, "current_accelerator", lambda *_, **__: torch.device("cuda"))
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    for name in ("current_stream", "current_device_index", "set_device_index", "synchronize"):
        monkeypatch.setattr(torch.accelerator, name, initialize)
    for name in ("_lazy_init", "is_current_stream_capturing"):
        monkeypatch.setattr(torch.cuda, name, initialize)
    return initialize


@pytest.mark.parametrize("muon", [False, True])
def test_no_optimizer_asks_the_gpu_about_weights_on_the_cpu(muon, busy_gpu):
    weight = nn.Parameter(torch.ones(2, 3))
    weight.grad = torch.ones(2, 3)
    AdamW([{"params": [weight], "lr": 0.1, "eps": 1e-8, "weight_decay": 0.0, "muon": muon}]).step()
    assert not busy_gpu.called
    assert (weight < 1).all()


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
@pytest.mark.parametrize(
    "command",
    [
        "train world-base --data.crop 64 64 --data.world.size 64 72 --optim.steps 2 --optim.batch 1 "
        "--num-updates 1 --data.validation-pairs 1 --data.workers 0 --output run",
        "predict drive.mp4 --out flow --num-updates 1 --finish none",
        "evaluate small --dataset world --size 64 96 --pairs 1",
    ],
    ids=lambda command: command.split()[0],
)
def test_a_command_on_the_cpu_does_not_initialize_cuda(command, busy_gpu, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_clip(tmp_path / "drive.mp4", [frame(0), frame(1)])
    assert main.run([*command.split(), "--device", "cpu"]) == 0
    assert not busy_gpu.called
