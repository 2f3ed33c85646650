"""The calls that connect the heads, their losses and the loader pass the right frame, flow and mask."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from torch.nn import functional as F

import semraft
from semraft.config import changed, parse_term
from semraft.data.augment import resize
from semraft.data.loader import _augmented
from semraft.losses.objective import term_values
from semraft.losses.occlusion_head import balanced_occlusion
from semraft.ops.occlusion import out_of_frame
from semraft.sample import Prediction
from semraft.training.state import initial_state, resolve_config
from semraft.training.step import predict
from tests.helpers import collate, make_sample
from tests.unit.inference.decoders import random_network
from tests.unit.training.head_configs import ALONE, CPU, with_only


@pytest.fixture
def batch():
    rng = np.random.default_rng(0)
    return collate([make_sample(rng, 64, 75) for _ in range(2)])


def value_of(term, batch, **outputs):
    prediction = Prediction(flows=[torch.zeros_like(batch.flow)], **outputs)
    return term_values(parse_term(term), prediction, batch, batch.trusted()).item()


def logits_of(labels):
    return 30.0 * F.one_hot(labels % 12, 12).movedim(-1, 1)


def assert_segments_each_frame(prediction, model, batch):
    torch.testing.assert_close(prediction.segmentation1, model.segment(batch.image1), atol=1e-3, rtol=0)
    torch.testing.assert_close(prediction.segmentation2, model.segment(batch.image2), atol=1e-3, rtol=0)


@torch.no_grad()
def test_the_forward_pass_gives_each_head_its_inputs(batch):
    model = random_network("segmentation", "warp-occlusion")
    generator = torch.Generator().manual_seed(0)
    for parameter in model.occlusion_head.parameters():  # A new head may ignore its input.
        parameter.normal_(std=0.1, generator=generator)
    prediction = model(batch.image1, batch.image2, 2)
    direct = model.occlusion_head(batch.image1, batch.image2, prediction.flow)
    torch.testing.assert_close(prediction.occlusion, direct)
    assert_segments_each_frame(prediction, model, batch)


@pytest.mark.extended
@pytest.mark.parametrize("has_labels2", [True, False])
def test_a_step_without_flow_segments_frame_2_for_a_loss_that_reads_it(has_labels2, batch):
    terms = ["segmentation:1"] if has_labels2 else ["segmentation:1", "temporal-consistency:1,along=truth"]
    config = resolve_config(with_only(ALONE, *terms), CPU)
    state = initial_state(config, CPU)
    batch = batch if has_labels2 else replace(batch, labels2=None)
    with torch.no_grad():
        assert_segments_each_frame(predict(state, batch, config), state.model, batch)


def test_each_frame_is_compared_with_its_own_labels(batch):
    logits1, logits2 = logits_of(batch.labels1), logits_of(batch.labels2)
    assert value_of("segmentation:1", batch, segmentation1=logits1, segmentation2=logits2) < 1e-6
    assert value_of("segmentation:1", batch, segmentation1=logits1, segmentation2=logits1) > 1


def test_the_options_reach_the_segmentation_loss(batch):
    logits = logits_of(batch.labels1) / 10
    expected = semraft.losses.segmentation(
        logits, logits, batch.labels1, batch.labels2, balance=0.5, dice=2.0
    )
    found = value_of("segmentation:1,balance=0.5,dice=2", batch, segmentation1=logits, segmentation2=logits)
    assert found == pytest.approx(expected.item(), rel=1e-5)


def test_classes_that_follow_the_ground_truth_flow_are_consistent(batch):
    """The flow is wrong at invalid and at occluded pixels, so both must be left out."""
    is_right = batch.valid & ~batch.occluded1
    batch = replace(batch, flow=torch.tensor([3.0, -2.0]).view(2, 1, 1) * is_right[:, None])
    logits = logits_of(batch.labels1)
    term = "temporal-consistency:1,along=truth"
    assert value_of(term, batch, segmentation1=logits, segmentation2=logits.roll((-2, 3), (2, 3))) < 1e-4
    assert value_of(term, batch, segmentation1=logits, segmentation2=logits) > 0.1


def test_the_occlusion_loss_reads_the_derived_mask_and_the_ground_truth_flow(batch):
    batch = replace(batch, occluded_by_flow=batch.moving1)
    logits = batch.flow[:, 0]
    expected = balanced_occlusion(logits, batch.moving1, batch.valid, ~out_of_frame(batch.flow), 0.0)
    found = value_of("occlusion:1,mask=flow,balanced=true,prior=0", batch, occlusion=logits)
    assert found == pytest.approx(expected.item(), rel=1e-5)


@pytest.mark.parametrize("dtype", [torch.float16, torch.bfloat16])
def test_autocast_does_not_change_the_dice_loss(dtype):
    """One class covers more pixels than float16 can count."""
    labels = torch.zeros(1, 240, 320, dtype=torch.int64)
    logits = logits_of(labels) / 5
    expected = semraft.losses.segmentation(logits, logits, labels, labels, dice=1.0)
    with torch.autocast("cpu", dtype=dtype):
        found = semraft.losses.segmentation(logits, logits, labels, labels, dice=1.0)
    torch.testing.assert_close(found, expected)


def test_the_loader_moves_the_still_images_of_a_mixed_dataset():
    sample = make_sample(np.random.default_rng(0), 80, 112)
    still = replace(sample, image2=sample.image1, flow=0 * sample.flow, valid=np.zeros_like(sample.valid))
    pair = semraft.Pair(id="a", scene="a", files={}, still=True)
    dataset = semraft.FlowDataset(name="mixed", split="train", pairs=(pair,), read=lambda _: still)
    config = changed(ALONE, data={"augment": {"still_motion_px": 8.0}}).data
    moved = _augmented(dataset, pair, config, np.random.default_rng(0), resize)
    leaves = out_of_frame(collate([moved]).flow)[0].numpy()
    assert leaves.any()
    assert moved.occluded1[leaves].all()
