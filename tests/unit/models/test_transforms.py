"""One contract for all built-in networks under traces, `torch.func` and second derivatives."""

import threading
import warnings

import jaxtyping
import pytest
import torch
from torch import nn
from torch.func import functional_call

import semraft
from semraft.models.kernel_choice import prefers_plain, use_kernels
from tests.helpers import needs_tracing
from tests.unit.models.networks import CPU, NETWORKS, assert_same, build, frames

pytestmark = pytest.mark.filterwarnings(
    "ignore:.*torch.jit.*(deprecated|not supported)", "ignore:There is a performance drop"
)


class Outputs(nn.Module):
    """Returns tensors, as torch's transforms require."""

    def __init__(self, arch):
        super().__init__()
        self.model = build(arch).eval()
        self.model.recompute = "everything"

    def forward(self, image1, image2):
        prediction = self.model(image1, image2, 1)
        return {name: getattr(prediction, name) for name in ("flow", "segmentation1", "occlusion")}


def loss_of(outputs):
    return outputs["flow"].square().mean() + outputs["segmentation1"].square().mean()


def second_derivative(loss, image):
    (slope,) = torch.autograd.grad(loss, image, create_graph=True)
    return torch.autograd.grad(slope.square().sum(), image)[0]


@NETWORKS
@needs_tracing
@pytest.mark.extended
def test_a_trace_runs_on_other_images_of_another_size(arch, monkeypatch):
    monkeypatch.setattr(jaxtyping.config, "jaxtyping_disable", True)  # It would compare the traced sizes.
    network = Outputs(arch)
    with warnings.catch_warnings():
        # torch ignores the warnings of its own layers too, but pytest has reset that filter.
        warnings.filterwarnings("ignore", category=torch.jit.TracerWarning, module="torch")
        traced = torch.jit.trace(network, frames(), strict=False)
    with torch.no_grad(), torch.jit.optimized_execution(False):
        assert_same(traced(*frames(2, 75, 67)), network(*frames(2, 75, 67)))


@pytest.mark.extended
@NETWORKS
def test_vmap_equals_a_batch(arch):
    network = Outputs(arch)
    with torch.no_grad():
        loaded = [images.contiguous(memory_format=torch.channels_last) for images in frames(2)]
        mapped = torch.vmap(network)(*(images[:, None] for images in loaded))
        assert_same({name: values[:, 0] for name, values in mapped.items()}, network(*frames(2)))


@NETWORKS
@pytest.mark.slow
def test_the_gradients_per_sample_equal_those_of_autograd(arch):
    network = Outputs(arch)
    weights = dict(network.named_parameters())

    def loss(weights, image1, image2):
        return loss_of(functional_call(network, weights, (image1[None], image2[None])))

    found = torch.vmap(torch.func.grad(loss), (None, 0, 0))(weights, *frames(2))
    of_last = loss_of(network(*(images[1:] for images in frames(2))))
    expected = torch.autograd.grad(of_last, list(weights.values()), materialize_grads=True)
    assert_same(
        {"gradient": torch.cat([values[1].flatten() for values in found.values()])},
        {"gradient": torch.cat([values.flatten() for values in expected])},
    )


@pytest.mark.extended
@pytest.mark.parametrize("arch", ["tiny", pytest.param("sea-raft-s", marks=pytest.mark.slow)])
def test_a_second_derivative_is_right_or_names_the_switch(arch):
    network = Outputs(arch)
    network.model.label_conditioning = None  # It reads only float32.
    image1, image2 = frames()
    image1.requires_grad_()
    with pytest.raises(RuntimeError, match="use_kernels"):
        second_derivative(loss_of(network(image1, image2)), image1)
    with use_kernels("plain"):
        loss = loss_of(network(image1, image2))
    found = second_derivative(loss, image1)
    expected = second_derivative(loss_of(network.double()(image1.double(), image2.double())), image1)
    assert expected.norm() > 0
    assert_same({"gradient": found}, {"gradient": expected})


@NETWORKS
@pytest.mark.parametrize("name", ["features", "refine"])
def test_an_error_in_an_override_reaches_the_caller(arch, name):
    model = build(arch)

    class Mine(type(model)):
        def features(self, image):
            return image.flow if name == "features" else super().features(image)

        def refine(self, pair):
            assert pair.device == CPU
            return list(super().refine(pair))

    model.__class__ = Mine
    with pytest.raises(AttributeError, match="flow" if name == "features" else "device"):
        model(*frames(), 1)


def test_a_second_derivative_never_omits_the_part_of_a_loss():
    flow = torch.full((1, 2, 64, 72), 0.3, requires_grad=True)
    loss = semraft.losses.census(flow, *frames(), torch.ones(1, 64, 72)) + flow.pow(3).mean()
    with pytest.raises(RuntimeError, match="no second derivative"):
        second_derivative(loss, flow)


def test_overlapping_choices_of_two_threads_do_not_mix():
    has_entered, may_leave = threading.Event(), threading.Event()
    inherited = []

    def other():
        inherited.append(prefers_plain(CPU))
        with use_kernels("auto"):
            has_entered.set()
            may_leave.wait()

    thread = threading.Thread(target=other, daemon=True)
    with use_kernels("plain"):
        thread.start()
        has_entered.wait()
        inside = prefers_plain(CPU)
    may_leave.set()
    thread.join()
    assert (inherited, inside, prefers_plain(CPU)) == ([True], True, False)
