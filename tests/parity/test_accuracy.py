"""The float32 rounding errors of semraft and torchvision, measured against torchvision in float64.

Unlike those of `test_torchvision_raft`, the images are large enough for every fast path, such as Winograd
convolutions and on-demand correlation.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

import pytest
import torch
from torch import Tensor, nn

from semraft.models.layouts import revert
from semraft.models.raft import RAFT
from semraft.ops.kernels.cpu.convolution import passes
from tests.helpers import combinations_of
from tests.parity import torchvision_shim
from tests.parity.twins import TORCHVISION, make_pair, real_frames, run_theirs, textures

pytestmark = pytest.mark.extended

BOUND = 10.0
"""The allowed error as a multiple of torchvision's error."""
SIZE = (256, 272)


@contextmanager
def in_float64(model: nn.Module) -> Iterator[None]:
    module = torchvision_shim.optical_flow.raft
    grid = module.make_coords_grid
    torch.set_default_dtype(torch.float64)
    module.make_coords_grid = lambda *size: grid(*size).double()
    model.double()
    try:
        yield
    finally:
        torch.set_default_dtype(torch.float32)
        module.make_coords_grid = grid
        model.float()


def flow_and_gradients(
    model: nn.Module, images: tuple[Tensor, Tensor], weight: Tensor
) -> tuple[Tensor, dict[str, Tensor]]:
    """Return the last flow, and the parameter gradients of a weighted sum of all iterations."""
    model.zero_grad()
    flows = model(*images, num_updates=3).flows if isinstance(model, RAFT) else run_theirs(model, *images, 3)
    sum((flow * weight.to(flow)).sum() for flow in flows).backward()
    gradients = {name: parameter.grad.double() for name, parameter in model.named_parameters()}
    return flows[-1].detach().double(), gradients


def distance(found: Mapping[str, Tensor], expected: Mapping[str, Tensor]) -> float:
    """Pool over all parameters, because one ReLU that flips can change a single tensor a lot."""
    squares = sum(float((found[name] - value).square().sum()) for name, value in expected.items())
    return (squares / sum(float(value.square().sum()) for value in expected.values())) ** 0.5


class Rounding(NamedTuple):
    flow_px: float
    """The mean error over all pixels."""
    flow_max: float
    """The largest error, relative to the largest flow."""
    gradient: float
    """The error of the gradient, relative to its norm."""


def roundings(
    arch: str, seed: int, images: tuple[Tensor, Tensor], with_theirs: bool = False
) -> dict[str, Rounding]:
    """Return the distance from torchvision in float64, for "ours" and optionally for "theirs"."""
    theirs, ours = make_pair(arch, flow_scale=3.0, seed=seed)
    weight = torch.randn(1, 2, *images[0].shape[-2:], generator=torch.Generator().manual_seed(seed))
    with in_float64(theirs.train()):
        doubled = (images[0].double(), images[1].double())
        flow, gradients = flow_and_gradients(theirs, doubled, weight)
    runs = {"theirs": flow_and_gradients(theirs, images, weight)} if with_theirs else {}
    own_flow, own_gradients = flow_and_gradients(ours.train(), images, weight)
    renamed = revert(dict(ours.named_buffers()) | own_gradients, "torchvision", arch)
    runs["ours"] = own_flow, {name: renamed[name] for name in gradients}
    return {
        name: Rounding(
            flow_px=float((found - flow).abs().mean()),
            flow_max=float((found - flow).abs().max() / flow.abs().max()),
            gradient=distance(found_gradients, gradients),
        )
        for name, (found, found_gradients) in runs.items()
    }


@pytest.mark.parametrize(
    ("arch", "frames"),
    combinations_of(TORCHVISION, ("textures", "kitti"), short=[("small", "textures")]),
)
def test_float32_is_float64_but_for_rounding(arch: str, frames: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Gradients get a wider tolerance, because one ReLU that flips by rounding changes them by 1e-3."""
    images = textures(*SIZE, batch=1) if frames == "textures" else real_frames(SIZE, 1.0)
    used = []
    convolve = passes.convolve
    monkeypatch.setattr(passes, "convolve", lambda *given: (used.append(given[0]), convolve(*given))[1])
    ours = roundings(arch, 1 if frames == "textures" else 2, images)["ours"]
    by_winograd = {layer.weight[2:] for layer in used if layer.spectrum[0] > 1}
    assert by_winograd == ({(3, 3), (1, 5), (5, 1)} if arch == "large" else {(3, 3)})
    assert ours.flow_max < 1e-4
    assert ours.gradient < 2e-2


@pytest.mark.slow
@pytest.mark.parametrize("arch", TORCHVISION)
def test_rounding_of_many_networks(arch: str) -> None:
    found = [roundings(arch, seed, real_frames(SIZE, 1.0), with_theirs=True) for seed in range(1, 13)]
    for rounding in found:
        assert rounding["ours"].flow_px < BOUND * rounding["theirs"].flow_px
    together = {
        name: sum(rounding[name].gradient ** 2 for rounding in found) ** 0.5 for name in ("ours", "theirs")
    }
    assert together["ours"] < BOUND * together["theirs"]
