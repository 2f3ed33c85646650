"""A hooked layer runs as it is written in every precision, and the backward flow calls the network."""

import pytest
import torch

import semraft
from semraft.config import ModelConfig
from semraft.models.custom import as_network
from semraft.models.kernel_choice import use_kernels
from semraft.models.weights import build_model
from tests.helpers import combinations_of

IMAGES = 255 * torch.rand(2, 2, 3, 64, 72, generator=torch.Generator().manual_seed(0))


def shapes_of(values):
    values = values if isinstance(values, tuple) else (values,)
    return [tuple(value.shape) for value in values]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arch", "precision"),
    combinations_of(
        ["tiny", "sea-raft-s"],
        [torch.float32, torch.bfloat16, torch.float16],
        short=[("tiny", torch.bfloat16), ("tiny", torch.float16), ("sea-raft-s", torch.float32)],
    ),
)
@torch.no_grad()
def test_a_hook_sees_the_arguments_and_the_result_of_the_equations(arch, precision):
    model = build_model(ModelConfig(arch=arch), 0).eval()
    seen = []

    def record(layer, inputs, keywords, output):
        seen.append((shapes_of(inputs), list(keywords), shapes_of(output)))

    names = [name for name, _ in model.named_modules() if name.startswith(("update_block", "mask_head"))]
    for name in (name for name in names if name.count(".") < 2):
        layer = model.get_submodule(name)
        autocast = torch.autocast("cpu", precision, enabled=precision != torch.float32)
        with layer.register_forward_hook(record, with_kwargs=True), autocast:
            for kernels in ("auto", "plain"):
                with use_kernels(kernels):
                    model(*IMAGES[:, :1], 1)
        assert seen[: len(seen) // 2] == seen[len(seen) // 2 :], name
        assert seen or isinstance(layer, torch.nn.ModuleList)
        seen.clear()


class Difference(torch.nn.Module):
    def forward(self, image1, image2, num_updates):
        return [(image1 - image2 / 2)[:, :2]]


def darken_first(network, inputs):
    return inputs[0] / 2, *inputs[1:]


def double(network, inputs, prediction):
    prediction.flows = [2 * flow for flow in prediction.flows]


@pytest.mark.parametrize("build", [semraft.raft_tiny, lambda: as_network(Difference())])
@pytest.mark.parametrize("hook", [darken_first, double])
@torch.no_grad()
def test_the_backward_flow_runs_the_hooks_of_the_network(build, hook):
    model = build().eval()
    image1, image2 = IMAGES
    unhooked = model(image2, image1, 2).flow
    (model.register_forward_hook if hook is double else model.register_forward_pre_hook)(hook)
    backward = model.backward_flow(image2, model(image1, image2, 2), 2, image1=image1)
    torch.testing.assert_close(backward, model(image2, image1, 2).flow)
    assert not torch.allclose(backward, unhooked, atol=1e-3)
