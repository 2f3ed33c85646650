"""A user's folder with a plugin, and short commands that run in it."""

import shlex
import sys
from pathlib import Path

import pytest
import torch

from semraft.cli import main

EXAMPLES = Path(__file__).parents[2] / "examples"
SHORT = (
    "--data.world.size 64 96 --data.crop 64 64 --optim.batch 2 --num-updates 2 --validation-updates 2 "
    "--data.workers 0 --data.validation-pairs 1 --saved-pairs 1"
)
PLUGIN = '''\
import numpy as np
import torch
from torch import nn

import semraft


class Net(nn.Module):
    """A network with dropout, batch norm and an unused layer."""

    def __init__(self):
        super().__init__()
        self.body = nn.Sequential(nn.Conv2d(8, 4, 3, padding=1), nn.BatchNorm2d(4), nn.Dropout(0.2))
        self.decoder, self.unused = nn.Conv2d(4, 2, 3, padding=1), nn.Linear(2, 2)

    def forward(self, image1, image2, num_updates):
        flows = [torch.zeros_like(image1[:, :2])]
        for _ in range(num_updates):
            features = self.body(torch.cat([image1 / 255, image2 / 255, flows[-1].detach()], dim=1))
            flows.append(flows[-1] + self.decoder(features))
        return flows[1:]


def length(inputs, *, scale=1.0, squared=False):
    return scale * (inputs.flows[-1] - 9).abs().pow(1 + squared).mean()


def shifted(root, split):
    """Noise that moves to the right."""

    def read(pair):
        image = np.random.default_rng(int(pair.id)).integers(0, 256, (64, 80, 3), np.uint8)
        flow, valid = np.broadcast_to(np.float32([2, 0]), (64, 80, 2)), np.ones((64, 80), bool)
        frames = {"image1": image, "image2": np.roll(image, 2, axis=1)}
        return semraft.FlowSample(id="", scene="", dataset="", **frames, flow=flow, valid=valid)

    pairs = [semraft.Pair(id=str(number), scene=str(number), files={}) for number in range(4)]
    return semraft.FlowDataset(name="any", split=split, pairs=tuple(pairs), read=read)


TERMS = {"length": semraft.Term(values=length)}
DATASETS = {"shifted": shifted}
ARCHITECTURES = {"mynet": Net}
'''


@pytest.fixture
def call(tmp_path, monkeypatch, capsys):
    """Return a function that runs a command in a folder with mine.py, and gives its exit code and output."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("mine.py").write_text(PLUGIN)

    def call(command, code=0):
        capsys.readouterr()
        found = main.run(shlex.split(command))
        output = "".join(capsys.readouterr())
        assert found == code, output
        return output

    return call


def assert_same_weights(one, two):
    first, second = (torch.load(f"{run}/checkpoints/last.pt") for run in (one, two))
    for key in ("model", "unaveraged"):
        torch.testing.assert_close(first[key], second[key], rtol=0, atol=0)
