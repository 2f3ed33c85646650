"""Build each network, run it, and compare or count its results."""

import copy
from functools import cache

import pytest
import torch
from torch import nn
from torch.utils.flop_counter import FlopCounterMode

from semraft.config.architectures import ARCHITECTURES
from semraft.models.layouts import build_empty_model

HEADS = {"tiny": ("segmentation", "warp-occlusion"), "small": ("decoder-down", "occlusion")}
TIERS = {"tiny": (), "sea-raft-s": pytest.mark.extended}
NETWORKS = pytest.mark.parametrize(
    "arch", [pytest.param(arch, marks=TIERS.get(arch, pytest.mark.slow)) for arch in ARCHITECTURES]
)
MODES = pytest.mark.parametrize("trains", [False, True], ids=["inference", "training"])
CPU = torch.device("cpu")


@cache
def original(arch):
    torch.manual_seed(0)
    model = build_empty_model(arch).add_heads(HEADS.get(arch, ("decoder", "occlusion")), 0)
    for name, parameter in model.condition_on("decoder").named_parameters():
        if name.endswith(".scale") or not parameter.any():  # These would hide the layers before them.
            nn.init.uniform_(parameter, -0.3, 0.3)
    return model


def build(arch):
    return copy.deepcopy(original(arch))


def results(model, trains):
    """Return all outputs of a network, and in training also the gradient of the images."""
    images = 255 * torch.rand(2, 1, 3, 64, 72, generator=torch.Generator().manual_seed(0))
    with torch.set_grad_enabled(trains):
        prediction = model.train(trains)(*images.requires_grad_(trains), 1)
    outputs = {name: getattr(prediction, name) for name in ("flow", "segmentation1", "occlusion")}
    if trains:
        sum(output.square().mean() for output in outputs.values()).backward()
        outputs["gradient"] = images.grad
    return {name: output.detach() for name, output in outputs.items()}


def assert_same(found, expected, tolerance=1e-3):
    """Rounding can switch a ReLU, which changes the gradient far more than the outputs."""
    for name, values in expected.items():
        assert (found[name] - values).norm() <= (0.1 if name == "gradient" else tolerance) * values.norm(), (
            name
        )


def count_flops(function):
    with FlopCounterMode(display=False) as counter:
        function()
    return counter.get_total_flops()


def frames(batch=1, height=64, width=72):
    return (255 * torch.rand(2, batch, 3, height, width, generator=torch.Generator().manual_seed(0))).unbind()
