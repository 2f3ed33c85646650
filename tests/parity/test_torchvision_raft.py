"""With the same weights, semraft's RAFT and torchvision's give the same flows and gradients."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import safetensors.torch
import torch
from benchmarks.tools.pretrain import half_precision
from torch import Tensor, nn
from torch.utils.flop_counter import FlopCounterMode

from semraft.models.layouts import revert
from semraft.models.weights import convert, load_model
from tests.helpers import combinations_of
from tests.parity import torchvision_shim
from tests.parity.twins import TORCHVISION, make_pair, real_frames, run_theirs, textures

ARCHS = pytest.mark.parametrize("arch", TORCHVISION)


def relative(ours: Tensor, theirs: Tensor) -> float:
    return float(((ours - theirs).abs().max() / theirs.abs().max()).detach())


@pytest.fixture
def in_float64(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Patch torchvision to use float64 for its coordinate grid and its square root as well."""
    module = torchvision_shim.optical_flow.raft
    grid = module.make_coords_grid
    monkeypatch.setattr(module, "make_coords_grid", lambda *size: grid(*size).double())
    torch.set_default_dtype(torch.float64)
    yield
    torch.set_default_dtype(torch.float32)


@pytest.mark.parametrize(
    ("arch", "frames"),
    combinations_of(TORCHVISION, ("textures", "kitti"), short=[("large", "textures"), ("small", "kitti")]),
)
def test_every_iteration_in_float32(arch: str, frames: str) -> None:
    """Both networks compute the same sums in a different order, so they differ only by rounding."""
    theirs, ours = make_pair(arch)
    image1, image2 = textures(128, 144) if frames == "textures" else real_frames()
    with torch.no_grad():
        expected = run_theirs(theirs.eval(), image1, image2, 4)
        flows = ours.eval()(image1, image2, num_updates=4).flows
    assert len(flows) == len(expected) == 4
    assert expected[0].abs().max() > 8  # More than one feature pixel, so the lookup matters.
    for flow, flow_expected in zip(flows, expected, strict=True):
        assert relative(flow, flow_expected) < 1e-4


@pytest.mark.extended
@pytest.mark.parametrize("arch", ["small", pytest.param("large", marks=pytest.mark.slow)])
def test_every_iteration_and_gradient_in_float64(arch: str, in_float64: None) -> None:
    theirs, ours = make_pair(arch)
    image1, image2 = (image.double() for image in textures(128, 136))
    expected = run_theirs(theirs.train(), image1, image2, 2)
    flows = ours.train()(image1, image2, num_updates=2).flows
    weights = [torch.randn(flow.shape, generator=torch.Generator().manual_seed(1)) for flow in flows]
    for flow, flow_expected in zip(flows, expected, strict=True):
        assert relative(flow, flow_expected) < 1e-9

    for predicted in (expected, flows):
        sum((weight * flow).sum() for weight, flow in zip(weights, predicted, strict=True)).backward()
    gradients = {name: value.grad for name, value in ours.named_parameters()}
    compared = dict(theirs.named_parameters())
    buffers = {name: value for name, value in ours.named_buffers()}
    renamed = revert(buffers | gradients, "torchvision", arch)
    assert renamed.keys() == theirs.state_dict().keys()
    largest = max(float(value.grad.abs().max()) for value in compared.values())
    for name, value in compared.items():
        # A bias before a normalization has no effect, so its gradient is rounding noise of about 1e-15 times
        # the largest gradient. The floor raises its tolerance to 1e-13 times that gradient.
        scale = max(float(value.grad.abs().max()), 1e-4 * largest)
        assert float((renamed[name] - value.grad).abs().max()) < 1e-9 * scale, name
    for name, value in theirs.named_buffers():
        torch.testing.assert_close(renamed[name], value, rtol=1e-12, atol=1e-12)


def test_weights_in_half_precision_load_everywhere(tmp_path: Path) -> None:
    state = make_pair("small")[1].state_dict()
    rounded = {name: value.half().float() for name, value in state.items()}
    for layout in ("semraft", "princeton", "torchvision"):
        path = tmp_path / f"{layout}.safetensors"
        path.write_bytes(half_precision(state, layout, "small"))
        assert path.stat().st_size < 2.1e6
        found = load_model(path, arch="small").state_dict()
        assert all(torch.equal(found[name], value) for name, value in rounded.items())
    theirs = TORCHVISION["small"](weights=None)
    theirs.load_state_dict(safetensors.torch.load_file(tmp_path / "torchvision.safetensors"))
    assert all(torch.equal(value, rounded[name]) for name, value in convert(theirs.state_dict())[1].items())
    with pytest.raises(ValueError, match=r"flow_head\.2\.weight$"):
        half_precision(
            {name: 1e7 * value if "flow_head.2.w" in name else value for name, value in state.items()},
            "semraft",
            "small",
        )


@pytest.mark.extended
def test_the_flop_counter_gives_torchvisions_counts() -> None:
    def count(model: nn.Module) -> tuple[int, int]:
        with FlopCounterMode(display=False) as counter:
            result = model(*textures(128, 128, batch=1), 2)
            forward = counter.get_total_flops()
            sum(getattr(result, "flows", result)).sum().backward()
        return forward, counter.get_total_flops()

    theirs, ours = make_pair("small")
    assert count(ours) == count(theirs)
