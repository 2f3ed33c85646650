"""The head `warp-occlusion` and its balanced loss."""

import math
from dataclasses import replace

import pytest
import torch

import semraft
from semraft.config import parse_term
from semraft.losses.objective import term_values
from semraft.losses.occlusion_head import balanced_occlusion
from semraft.models.occlusion_head import WarpOcclusionHead
from semraft.sample import Prediction
from tests.unit.data.occluding_box import moving_box


@pytest.fixture
def head():
    torch.manual_seed(0)
    return WarpOcclusionHead()


@pytest.fixture
def batch():
    return semraft.collate([moving_box(), moving_box(is_behind=True)])


def test_odd_sizes_agree_with_float64_on_single_pairs_and_under_autocast(head, batch):
    inputs = [tensor[..., :67, :85] for tensor in (batch.image1, batch.image2, batch.flow + 0.3)]
    logits = head(*inputs)
    assert logits.shape == (2, 67, 85)
    with torch.autocast("cpu", torch.bfloat16):
        torch.testing.assert_close(head(*inputs), logits, atol=0.2, rtol=0)
    single = head.double()(*(tensor[1:].double() for tensor in inputs))
    torch.testing.assert_close(single.float(), logits[1:], atol=0.01, rtol=0)


def test_leaving_pixels_are_marked_and_the_flow_gets_no_gradient(head, batch):
    flow = torch.full_like(batch.flow, 30.0).requires_grad_()
    logits = head(batch.image1, batch.image2, flow)
    assert (logits[..., -10:] > 0).all()
    logits.sum().backward()
    assert flow.grad is None
    assert all(parameter.grad.isfinite().all() for parameter in head.parameters())


def test_a_diverged_flow_does_not_affect_the_other_pair(head, batch):
    batch.flow[0, :, 5, 7] = torch.tensor([math.nan, math.inf])
    assert head(batch.image1, batch.image2, batch.flow)[1].isfinite().all()


@pytest.mark.extended
def test_the_head_learns_which_surface_is_covered(head, batch):
    image1, image2, flow, occluded, valid = (
        tensor[..., 12:36, 44:76]
        for tensor in (batch.image1, batch.image2, batch.flow, batch.occluded1, batch.valid)
    )
    optimizer = torch.optim.Adam(head.parameters(), 3e-3)
    for _ in range(40):
        optimizer.zero_grad()
        logits = head(image1, image2, flow)
        balanced_occlusion(logits, occluded, valid, valid).backward()
        optimizer.step()
    assert ((logits > 0) != occluded).sum() < 0.3 * occluded.sum()


def test_the_balanced_loss_has_its_defined_value():
    # The pixels are covered, visible, leaving and unknown.
    occluded, known, inside = torch.tensor([[1, 0, 1, 1], [1, 1, 1, 0], [1, 1, 0, 1]]).bool()[:, None, None]
    loss = balanced_occlusion(torch.zeros(1, 1, 4), occluded, known, inside, prior=0.0)
    assert loss.item() == pytest.approx((8 + 1 + 1) / 3 * math.log(2) + 1 - 2 / 3)


@pytest.mark.parametrize("balanced", ["true", "false"])
def test_pixels_without_ground_truth_get_no_gradient(batch, balanced):
    batch.valid[0, :15] = False
    batch.valid[1] = False
    batch = replace(batch, occluded_by_flow=batch.occluded1 & batch.valid, occluded1=None)
    logits = torch.zeros(batch.valid.shape, requires_grad=True)
    term = parse_term(f"occlusion:1,mask=flow,balanced={balanced}")
    term_values(term, Prediction(flows=[batch.flow], occlusion=logits), batch, batch.trusted()).backward()
    assert torch.equal(logits.grad != 0, batch.valid)
    assert torch.equal(logits.grad < 0, batch.occluded_by_flow)
