"""What the base class gives every family of networks."""

import runpy
from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.config.architectures import ARCHITECTURES
from semraft.models.layouts import build_empty_model
from semraft.models.raft import RAFT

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
def test_a_stream_encodes_each_frame_once_and_gives_the_flow_of_single_pairs(build, frames):
    model = build().eval()
    calls = []
    model.feature_encoder.register_forward_hook(lambda *_: calls.append(1))
    stream = semraft.Stream(model, finish="none", num_updates=1)
    *_, last = map(stream.push, frames)
    assert len(calls) == len(frames)
    alone = semraft.estimate(model, *frames[-2:], 1)
    np.testing.assert_array_equal([last.flow], alone.flows)
    np.testing.assert_array_equal(last.uncertainty, alone.uncertainty)
    next(model.parameters()).detach().neg_()
    np.testing.assert_array_equal(
        stream.push(frames[0]).flow, semraft.predict(model, frames[-1], frames[0], 1)
    )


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
    for call in (
        lambda: model(*images, iters=4, test_mode=True),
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
