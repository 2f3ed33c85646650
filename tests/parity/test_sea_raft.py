"""SEA-RAFT and its loss against their plain definitions in float64."""

import pytest
import torch
from benchmarks.tools.sea_raft_worker import randomize

import semraft
from semraft.models.layouts import revert
from semraft.ops.mixture import expected_error
from tests.parity.plain_sea_raft import PlainSeaRAFT, error_distribution, plain_loss


def make(build=semraft.sea_raft_s, batch=1):
    torch.manual_seed(0)
    model = build().eval()
    randomize(model)
    return model, 255 * torch.rand(2, batch, 3, 67, 76)


def plain(model):
    state = revert(model.double().state_dict(keep_vars=True), "princeton", model.arch)
    return PlainSeaRAFT(state, model.training)


@pytest.mark.extended
@pytest.mark.parametrize(
    "build", [semraft.sea_raft_s, pytest.param(semraft.sea_raft_m, marks=pytest.mark.slow)]
)
def test_the_kernels_give_every_flow_and_mixture_of_the_definition(build):
    model, images = make(build, batch=2)
    with torch.no_grad():
        found = model(*images, 2)
        expected = torch.stack(list(plain(model)(*images.double(), 2))).float()
    torch.testing.assert_close(torch.stack(found.flows), expected[:, :, :2], atol=2e-4, rtol=0)
    torch.testing.assert_close(torch.stack(found.mixtures), expected[:, :, 2:], atol=2e-4, rtol=0)
    torch.testing.assert_close(found.uncertainty, expected_error(found.mixtures[-1]))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("trains_norms", "recompute"),
    [(True, "everything"), pytest.param(False, "nothing", marks=pytest.mark.slow)],
)
def test_the_gradients_are_those_of_the_definition(trains_norms, recompute):
    model, images = make()
    model.double().train(trains_norms).recompute = recompute
    truth, valid = 3 * torch.randn(1, 2, 67, 76).double(), torch.rand(1, 67, 76) > 0.3
    prediction = model(*images.double(), 2)
    found = semraft.losses.laplace_mixture(prediction.flows, prediction.mixtures, truth, valid)
    expected = plain_loss(plain(model)(*images.double(), 2), truth, valid)
    gradients = [torch.autograd.grad(loss, list(model.parameters())) for loss in (found, expected)]
    torch.testing.assert_close(*gradients, rtol=1e-5, atol=1e-6)  # The weights gamma^t are float32.


def test_the_loss_is_the_likelihood_also_beyond_the_limits_of_the_scales():
    torch.manual_seed(0)
    outputs = (8 * torch.randn(3, 2, 6, 5, 7).double()).requires_grad_()
    truth, valid = 5 * torch.randn(2, 2, 5, 7).double(), torch.rand(2, 5, 7) > 0.3
    holes = torch.where(valid[:, None], truth, torch.nan)
    found = semraft.losses.laplace_mixture(outputs[:, :, :2], outputs[:, :, 2:], holes, valid)
    expected = plain_loss(outputs, truth, valid)
    torch.testing.assert_close(found, expected)
    torch.testing.assert_close(*(torch.autograd.grad(loss, outputs) for loss in (found, expected)))
    with pytest.raises(ValueError, match="mixtures"):
        semraft.losses.laplace_mixture(outputs[:, :, :2], None, truth, valid)


def test_the_uncertainty_is_the_mean_error_of_the_distribution():
    torch.manual_seed(0)
    mixture = torch.tensor([[0.5, -0.5, 2.0, 3.0], [-1.0, 0.0, 1.0, -2.0]]).view(2, 4, 1, 1)
    sampled = error_distribution(mixture).sample([100_000]).abs().mean(0)[:, 0]
    torch.testing.assert_close(expected_error(mixture), sampled, rtol=0.03, atol=0)
