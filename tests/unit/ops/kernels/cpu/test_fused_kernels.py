"""The fused convolution and ConvNeXt block against PyTorch in float64, with both widths of registers."""

import pytest
import torch
from benchmarks.timing.sea_raft_worker import randomize
from torch.nn import functional as F

from semraft.models.convnext_update import ConvNeXtBlock
from semraft.ops.kernels.cpu import convnext_numba, fused_winograd, panels

pytestmark = pytest.mark.extended
OWN = len(panels.LANES)


@pytest.fixture(autouse=True, params=[OWN, pytest.param(48 - OWN, marks=pytest.mark.slow)])
def lanes(request, monkeypatch):
    torch.manual_seed(0)
    monkeypatch.setattr(torch, "get_num_threads", lambda: 2)
    for module in (panels, fused_winograd, convnext_numba):
        monkeypatch.setattr(module, "LANES", (0,) * request.param)


def assert_near(found, expected):
    assert (found - expected).abs().max() < 2e-5 * expected.abs().max()


@pytest.mark.parametrize(("channels", "outputs", "size"), [(96, 64, (27, 33)), (40, 6, (3, 9))])
def test_the_convolution_its_shortcut_and_its_gradients(channels, outputs, size):
    shapes = (2, channels, *size), (outputs, channels, 3, 3), (outputs,)
    inputs = [torch.randn(shape, requires_grad=True) for shape in shapes]
    expected = F.conv2d(*(value.double() for value in inputs), padding=1)
    found = fused_winograd.convolve_with_gradients(*inputs)
    assert_near(found, expected)
    other = 20 * torch.randn(expected.shape)
    for pair in zip(
        *(torch.autograd.grad((y * other).sum(), inputs) for y in (found, expected)), strict=True
    ):
        assert_near(*pair)
    assert_near(fused_winograd.convolve(*inputs, True, other), (expected.relu() + other).relu())


def test_nan_survives_both_rectifiers():
    x = torch.full((1, 32, 5, 6), torch.nan)
    assert fused_winograd.convolve(x, torch.ones(32, 32, 3, 3), None, True, torch.ones_like(x)).isnan().all()


@torch.no_grad()
def test_the_convnext_block():
    block = ConvNeXtBlock(96, 32)
    randomize(block)
    block.expand.weight *= 10  # This reaches the tails of the GELU.
    x = torch.randn(2, 96, 5, 55)
    assert block.prepare(x).fused is not None
    found = block(x.chunk(3, dim=1), block.prepare(x))
    assert_near(found, block.double()([x.double()], block.prepare(x.double())))
