"""Whatever observes torch sees the whole network, and no kernel gets a tensor that it cannot read."""

import pytest
import torch
from torch._subclasses.fake_tensor import FakeTensorMode
from torch.fx.experimental.proxy_tensor import make_fx
from torch.overrides import TorchFunctionMode

import semraft
from semraft.models.kernel_choice import prefers_plain
from tests.unit.models.networks import CPU, NETWORKS, build, count_flops, frames


def unaligned(values):
    content = bytearray(b"\0" + values.numpy().tobytes())
    return torch.frombuffer(content, dtype=values.dtype, offset=1).view(values.shape)


@pytest.mark.slow
@NETWORKS
def test_the_count_on_a_cpu_equals_the_count_on_the_meta_device(arch):
    def count(device):
        model = build(arch).to(device)
        model.correlation = "on-demand"
        return count_flops(lambda: model(*(image.to(device) for image in frames()), 1).flow.sum().backward())

    assert count("cpu") == count("meta") > 0


@pytest.mark.extended
def test_a_counter_may_begin_between_the_forward_and_the_backward_pass():
    model = semraft.raft_tiny()
    model.recompute = "everything"
    forward = count_flops(lambda: model(*frames(), 1))
    assert count_flops(model(*frames(), 1).flow.sum().backward) > forward


def test_a_function_mode_sees_each_convolution_once_and_a_default_device_keeps_the_kernels():
    class Recorder(TorchFunctionMode):
        def __torch_function__(self, function, types, args=(), kwargs=None):
            called.append(function)
            return function(*args, **(kwargs or {}))

    called = []
    model = semraft.raft_tiny()
    with Recorder():
        model(*frames(), 1)
    layers = [*model.modules(), *model.feature_encoder.modules()]
    assert called.count(torch.conv2d) == sum(isinstance(layer, torch.nn.Conv2d) for layer in layers)
    with CPU:
        assert not prefers_plain(CPU)


@pytest.mark.extended
def test_a_graph_of_make_fx_runs_on_other_images():
    encoder = semraft.raft_tiny().feature_encoder.requires_grad_(False)
    first, second = frames()
    graph = make_fx(lambda image: encoder(image))(first)
    torch.testing.assert_close(graph(second), encoder(second), rtol=0, atol=1e-3)


@pytest.mark.extended
def test_fake_tensors_pass_through_the_network_also_outside_their_mode():
    with FakeTensorMode():
        model = semraft.raft_tiny().add_heads(["occlusion"], 0)
        image = torch.empty(2, 3, 64, 72)
        assert model(image, image, 1).flow.shape == (2, 2, 64, 72)
    assert model.feature_encoder(image).shape[2:] == (8, 9)


def test_a_vectorized_jacobian_names_the_switch():
    model = semraft.raft_tiny()
    first, second = frames()
    with pytest.raises(RuntimeError, match="use_kernels"):
        torch.autograd.functional.jacobian(
            lambda image: model(image, second, 1).flow.mean((0, 2, 3)), first, vectorize=True
        )


@NETWORKS
@torch.no_grad()
def test_unaligned_weights_and_inputs_give_the_same_results(arch):
    model = build(arch).eval()
    pixels = torch.randn(2, 16, 24, 3)
    expected = model(*frames(), 1).flow, model.feature_encoder(pixels.permute(0, 3, 1, 2))
    model.load_state_dict({name: unaligned(value) for name, value in model.state_dict().items()}, assign=True)
    found = model(*frames(), 1).flow, model.feature_encoder(unaligned(pixels).permute(0, 3, 1, 2))
    torch.testing.assert_close(found, expected, rtol=0, atol=1e-3)


def test_an_empty_batch_is_rejected_by_the_network_and_passes_its_encoder():
    model = semraft.raft_tiny()
    with pytest.raises(ValueError, match="empty"):
        model(*frames(0), 1)
    assert len(model.feature_encoder(frames(0)[0])) == 0
