"""What the base class gives every family of networks."""

import runpy
import subprocess
import sys
import warnings
from pathlib import Path
from unittest.mock import Mock, PropertyMock, patch

import numpy as np
import pytest
import torch

import semraft
from semraft.config import ModelConfig
from semraft.config.architectures import ARCHITECTURES
from semraft.models.custom import CustomNetwork
from semraft.models.inputs import check_range
from semraft.models.layouts import build_empty_model
from semraft.models.raft import RAFT
from semraft.models.weights import build_model
from semraft.plugins.registry import use_plugins
from tests.patience import PATIENCE_S
from tests.unit.plugins import networks
from tests.unit.plugins.networks import WithBatchNorm

SmallNetwork = runpy.run_path(str(Path(__file__).parents[3] / "examples/small_network.py"))["SmallNetwork"]
SEA_RAFT = pytest.param(semraft.sea_raft_s, marks=pytest.mark.extended)
FAMILIES = pytest.mark.parametrize("build", [semraft.raft_tiny, SmallNetwork, SEA_RAFT])


@pytest.fixture
def frames(rng):
    torch.manual_seed(0)
    return rng.integers(0, 256, (4, 66, 75, 3), np.uint8)


def tensors(frames):
    return torch.from_numpy(frames[:2]).permute(0, 3, 1, 2)[:, None].float()


@FAMILIES
@torch.no_grad()
def test_kept_and_backward_flows_are_those_of_whole_passes(build, frames):
    model = build().eval()
    first, second = tensors(frames)
    whole = model(first, second, 3)
    for keep, places in (("last", [-1]), (1, [-3, -1]), (6, [-1])):
        torch.testing.assert_close(
            model(first, second, 3, keep=keep).flows, [whole.flows[at] for at in places]
        )
    torch.testing.assert_close(
        model.backward_flow(second, whole, 1, image1=first), model(second, first, 1).flow
    )
    moved = model(first, second, 3, torch.full((1, 2, 9, 10), 5.0))
    assert (moved.flow - whole.flow).mean() > 20


@FAMILIES
def test_a_stream_encodes_each_frame_once_and_gives_the_flow_of_single_pairs(build, frames, monkeypatch):
    model = build().eval()
    encoder = Mock(wraps=model.feature_encoder.forward)
    monkeypatch.setattr(model.feature_encoder, "forward", encoder)
    stream = semraft.Stream(model, finish="none", num_updates=1)
    *_, last = map(stream.push, frames)
    assert encoder.call_count == len(frames)
    alone = semraft.estimate(model, *frames[-2:], 1)
    np.testing.assert_array_equal([last.flow], alone.flows)
    np.testing.assert_array_equal(last.uncertainty, alone.uncertainty)


def fused_step(model):
    for parameter in model.parameters():
        parameter.grad = torch.ones_like(parameter)
    torch.optim.AdamW(model.parameters(), lr=0.01, fused=True).step()


def exchange_channels(model):
    weight = next(model.feature_encoder.parameters())
    weight.data.copy_(weight.data.flip(1))


def reversed_colors(_, given):
    return given[0].flip(1), *given[1:]


def own_forward(model):
    def forward(image1, *arguments, features=None, **options):
        return type(model).forward(model, image1.flip(1), *arguments, features=features, **options)

    model.forward = forward


@pytest.mark.parametrize(
    ("build", "change"),
    [
        (semraft.raft_tiny, fused_step),
        (semraft.raft_tiny, exchange_channels),
        (semraft.raft_tiny, own_forward),
        (semraft.raft_tiny, lambda model: setattr(model, "unit_features", False)),
        (semraft.raft_tiny, lambda model: model.register_forward_pre_hook(reversed_colors)),
        (semraft.raft_tiny, lambda model: model.feature_encoder.register_forward_pre_hook(reversed_colors)),
        (WithBatchNorm, lambda model: model.feature_encoder[0][1].running_mean.data.add_(0.1)),
    ],
    ids=["fused step", "data", "forward", "attribute", "hook", "inner hook", "statistics"],
)
def test_a_stream_sees_a_change_of_its_network(build, change, frames):
    model = build().eval()
    stream = semraft.Stream(model, finish="none", num_updates=1)
    for frame in frames[:2]:
        stream.push(frame)
    change(model)
    np.testing.assert_array_equal(stream.push(frames[2]).flow, semraft.predict(model, *frames[1:3], 1))


def test_the_range_of_the_first_images_is_checked_on_any_accelerator():
    model = semraft.raft_tiny()
    normalized = torch.linspace(-1, 1, 9)
    with patch.object(torch.Tensor, "device", PropertyMock(return_value=torch.device("mps"))):
        with pytest.raises(ValueError, match=r"-1\.\.1"):
            check_range(model, image1=normalized)
        check_range(model, image1=255 * normalized.abs())
        check_range(model, image1=normalized)  # Later calls do not wait for the device.


def test_a_plugins_network_can_recompute_its_features(frames):
    with use_plugins([networks]):
        model = build_model(ModelConfig(arch="random", recompute="ends"), 0)
    model(*tensors(frames), 1).flow.sum().backward()
    assert model.feature_encoder[0][0].weight.grad.any()


COMPILE = """
import semraft, torch
images = 255 * torch.rand(2, 1, 3, 66, 75)
for model in semraft.raft_tiny().eval(), semraft.sea_raft_s().eval():
    with torch.no_grad():
        compiled = torch.compile(model, backend="eager", fullgraph=True)(*images, 1)
        torch.testing.assert_close(compiled.flow, model(*images, 1).flow, atol=1e-3, rtol=0)
"""


@pytest.mark.slow
def test_the_built_in_networks_compile_to_one_graph_on_a_cpu():
    """It runs in its own process, because torch cannot compile the tests' checks of types."""
    subprocess.run([sys.executable, "-c", COMPILE], check=True, timeout=PATIENCE_S)


@pytest.mark.extended
def test_sea_rafts_uncertainty_is_in_pixels_of_the_given_images(frames):
    model = semraft.sea_raft_s().eval()
    small = semraft.estimate(model, *frames[:2], top_padding="none")
    assert len(small.flows) == 4
    with torch.no_grad():
        direct = model(*tensors(frames))
    np.testing.assert_allclose(small.flows[-1], direct.flow[0].permute(1, 2, 0), atol=1e-4)
    np.testing.assert_allclose(small.uncertainty, direct.uncertainty[0], atol=1e-4)
    large = semraft.estimate(model, *frames[:2].repeat(2, 1).repeat(2, 2), max_side=75)
    assert large.uncertainty.shape == (132, 150)
    assert large.uncertainty.mean() == pytest.approx(2 * small.uncertainty.mean(), rel=0.01)


@pytest.mark.parametrize("arch", ARCHITECTURES)
def test_a_record_describes_its_network(arch):
    with torch.device("meta"):
        model = build_empty_model(arch)
    known = ARCHITECTURES[arch]
    assert (model.arch, model.flow_loss) == (arch, known.flow_loss)
    assert known.has_batch_norm == any(isinstance(part, torch.nn.BatchNorm2d) for part in model.modules())


@pytest.mark.parametrize("dtype", [torch.float16, torch.bfloat16])
def test_a_network_that_was_cast_to_half_precision_names_the_option(dtype, frames):
    model = semraft.raft_tiny().add_heads(["segmentation"], 0).to(dtype)
    for call in (
        lambda: semraft.predict(model, *frames[:2]),
        lambda: semraft.segment(model, frames[0]),
        lambda: model(*tensors(frames).to(dtype)),
    ):
        with pytest.raises(ValueError, match="precision"):
            call()


def test_a_call_in_the_style_of_rafts_code_shows_the_right_one(frames):
    model, images = semraft.raft_tiny(), tensors(frames)
    with pytest.raises(TypeError, match="iters"):
        model(*images, iters=4, test_mode=True)
    for call in (
        lambda: model(*images, 1)[-1],
        lambda: [*model(*images, 1)],
    ):
        with pytest.raises(TypeError, match=r"num_updates=N\)\.flow"):
            call()


def test_a_subclass_gets_only_the_keywords_that_its_forward_names(frames):
    class Older(RAFT):
        def forward(
            self, image1, image2, num_updates=12, flow_init=None, labels1=None, labels2=None, keep="all"
        ):
            return super().forward(image1, image2, num_updates, flow_init, labels1, labels2, keep)

    model = semraft.raft_tiny().add_heads(["decoder"], 0)
    expected = semraft.predict(model, *frames[:2], 1)
    model.__class__ = Older
    np.testing.assert_array_equal(semraft.predict(model, *frames[:2], 1), expected)
    _, result = map(semraft.Stream(model, finish="none", num_updates=1).push, frames[:2])
    np.testing.assert_array_equal(result.flow, expected)


@pytest.mark.parametrize(
    ("name", "scale", "shift"), [("image2", 1, 0), ("image2", 2, -1), ("image1", 1.02, 0)]
)
def test_a_normalized_image_is_refused_also_after_a_correct_call(name, scale, shift, generator):
    model = semraft.raft_tiny().eval()
    image = torch.rand(1, 3, 64, 72, generator=generator)
    right = {"image1": 255 * image, "image2": 255 * image, "num_updates": 1}
    model(**right)
    with pytest.raises(ValueError, match=f"^{name} .*255"):
        model(**right | {name: scale * image + shift})


class Difference(torch.nn.Module):
    def forward(self, image1, image2, num_updates):
        return [(image2 - image1)[:, :2]]


@pytest.mark.parametrize("build", [semraft.raft_tiny, lambda: CustomNetwork(Difference())])
def test_training_stops_at_images_of_to_tensor_but_not_at_dark_crops(build, generator):
    model = build().train()
    image = torch.randint(256, (2, 3, 64, 72), generator=generator)
    dark = torch.nn.functional.interpolate((image[..., :22, :24] > 200).float(), (64, 72), mode="bilinear")
    model(image.float(), image.float(), 1)
    with warnings.catch_warnings(action="error"):
        model(dark, 0.7 * dark, 1)
    with pytest.raises(ValueError, match="255"):
        model(image / 255, image / 255, 1)
