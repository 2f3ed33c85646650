"""The choice of a network and of its device."""

import json
import re
import warnings

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.cli import main
from semraft.loading import describe_network
from semraft.models.running.identity import fingerprint_of
from semraft.system.notices import SemraftWarning

NETWORKS = """
import torch
import semraft

class Shift(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.shift = torch.nn.Parameter(torch.tensor(7.0))

    def forward(self, image1, image2, num_updates):
        return [torch.zeros_like(image1[:, :2]) + self.shift]
"""
IMAGE = np.zeros((64, 64, 3), np.uint8)


@pytest.fixture
def plugin(tmp_path):
    def write(architectures):
        (tmp_path / "net.py").write_text(f"{NETWORKS}\nARCHITECTURES = dict({architectures})\n")
        return str(tmp_path / "net.py")

    return write


@pytest.mark.parametrize(
    ("options", "shift"),
    [("", 7), ("--arch shift", 7), ("--weights shift", 7), ("--arch shift --weights own.pth", 3)],
)
def test_predict_runs_the_network_of_a_plugin(plugin, tmp_path, monkeypatch, capsys, options, shift):
    monkeypatch.chdir(tmp_path)
    cv2.imwrite("1.png", IMAGE), cv2.imwrite("2.png", IMAGE)
    torch.save({"net": {"module.shift": torch.tensor(3.0)}}, "own.pth")
    command = f"predict 1.png 2.png --out out --formats flo {options} --plugin"
    assert main.run([*command.split(), plugin("shift=Shift")]) == 0
    assert (semraft.read_flow(next(tmp_path.glob("out/*.flo")))[0] == shift).all()
    assert "shift" in "".join(capsys.readouterr())


def test_a_plugins_network_is_the_default_only_if_it_is_alone_and_trained(plugin):
    with pytest.raises(ValueError, match="first, second"):
        semraft.load(plugins=plugin("first=Shift, second=Shift"))
    untrained = plugin("fresh=lambda: torch.nn.Linear(2, 2)")
    with pytest.raises(ValueError, match=r"random.*small"):
        semraft.load(plugins=untrained)
    with pytest.warns(SemraftWarning, match="random"):
        assert semraft.load(arch="fresh", plugins=untrained).arch == "fresh"


def test_a_plugin_may_return_the_included_network(plugin):
    network = semraft.load(plugins=plugin("mine=lambda: torch.nn.DataParallel(semraft.load())"))
    assert network.validation_finish == "rigid"
    assert "net.py" in describe_network(network)


def test_the_fingerprint_follows_the_weights_and_the_plugins_code(plugin):
    network = semraft.load(plugins=plugin("shift=Shift"))
    first = fingerprint_of(network)
    assert fingerprint_of(semraft.load(plugins=plugin("shift=Shift"))) == first
    assert fingerprint_of(semraft.load(plugins=plugin("shift=lambda: Shift()"))) != first
    network.module.shift.data += 1
    assert fingerprint_of(network.bfloat16()) != first


def test_an_unknown_device_is_named():
    with pytest.raises(ValueError, match="abacus"):
        semraft.load(device="abacus")


@pytest.mark.parametrize("machine", ["mac", "old driver"])
def test_a_gpu_that_auto_would_not_use_is_not_mentioned(machine, plugin, monkeypatch, recwarn):
    def is_available():
        if machine == "old driver":
            warnings.warn("CUDA initialization: The NVIDIA driver on your system is too old", stacklevel=1)
        return machine == "mac"

    monkeypatch.setattr(torch.accelerator, "is_available", is_available)
    monkeypatch.setattr(torch.accelerator, "current_accelerator", lambda *_, **__: torch.device("mps"))
    semraft.predict(semraft.load(plugins=plugin("shift=Shift")), IMAGE, IMAGE)
    assert [caught.message for caught in recwarn if re.search("GPU|CUDA", str(caught.message))] == []


@pytest.mark.parametrize("options", ["", "shift", "--arch shift"])
def test_evaluate_scores_the_network_of_a_plugin(plugin, capsys, options):
    command = f"evaluate {options} --dataset world --size 64 96 --pairs 1 --json - --plugin"
    assert main.run([*command.split(), plugin("shift=Shift")]) == 0
    assert json.loads(capsys.readouterr().out)["checkpoint"] == "shift"
