"""The nine gradients of a pixel's logits sum to zero, so that nothing drives the logits up together."""

import pytest
import torch

from semraft.models.kernel_choice import use_kernels
from semraft.models.layouts import build_empty_model
from semraft.ops.kernels.backends import autocast
from semraft.training.faults.half_softmax import upsample_with_half_softmax, upsampling_with

FAST_PX = 300.0


def unbalanced_frac(model, precision):
    """Return the size of the nine gradients' sum, as a fraction of their own size, under a fast motion."""
    gradients = []

    def watch(head, inputs, mask):
        mask.register_hook(gradients.append)

    model.mask_head.register_forward_hook(watch)
    model.requires_grad_(False).mask_head.requires_grad_(True)
    images = 255 * torch.rand(2, 2, 3, 64, 72)
    flow_init = (FAST_PX + torch.rand(2, 2, 8, 9)) / 8
    with autocast(torch.device("cpu"), precision):
        flow = model(*images, num_updates=1, flow_init=flow_init, keep="last").flow
    (flow * torch.randn_like(flow))[..., 8:-8, 8:-8].sum().backward()
    (gradient,) = gradients
    nine = gradient.double().unflatten(1, (9, 64))
    return (nine.sum(dim=1).abs().sum() / nine.abs().sum()).item()


def build(arch):
    torch.manual_seed(0)
    model = build_empty_model(arch).eval()
    model.recompute = "nothing"
    return model


@pytest.mark.parametrize("kernels", ["auto", "plain"])
@pytest.mark.parametrize("precision", ["float32", "bfloat16", "float16"])
@pytest.mark.parametrize("arch", ["tiny", pytest.param("sea-raft-s", marks=pytest.mark.slow)])
def test_the_nine_gradients_sum_to_zero(arch, precision, kernels):
    """Each gradient is rounded once to the network's precision, and float32 rounds the fast flow."""
    tolerance = torch.finfo(getattr(torch, precision)).eps / 2 + 10 * FAST_PX * torch.finfo(torch.float32).eps
    with use_kernels(kernels):
        assert unbalanced_frac(build(arch), precision) < tolerance


@pytest.mark.parametrize("arch", ["tiny", "sea-raft-s"])
def test_they_do_not_with_a_softmax_in_float16(arch):
    model = build(arch)
    with upsampling_with(model, upsample_with_half_softmax):
        assert unbalanced_frac(model, "float32") > 0.01
