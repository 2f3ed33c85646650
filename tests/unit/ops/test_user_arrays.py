"""Special values and shapes in `semraft.flow_to_image` and `semraft.warp`."""

import numpy as np
import pytest
import torch

import semraft
from semraft.imaging import sizes
from tests.helpers import needs_tracing


@pytest.mark.parametrize("mark", [(1e10, 1e10), (0, -1.67e9)])
def test_unknown_flow_is_black_and_does_not_set_the_scale(mark):
    flow = np.array([[(4, 0), mark]], np.float32)
    assert semraft.flow_to_image(flow).tolist() == [[[255, 0, 0], [0, 0, 0]]]


def test_a_batch_of_one_label_map_is_warped_like_a_larger_batch():
    labels = torch.arange(24).view(2, 3, 4)
    flow = torch.ones(2, 2, 3, 4)
    for single, batch in zip(semraft.warp(labels[:1], flow[:1]), semraft.warp(labels, flow), strict=True):
        assert torch.equal(single, batch[:1])
    assert semraft.warp(labels[:1], flow[0])[1].shape == (3, 4)


def test_warp_names_the_function_that_fits_a_flow_to_a_feature_map():
    features = torch.arange(240.0).view(12, 20).expand(2, 16, 12, 20)
    flow = torch.tensor([8.0, 8.0]).view(2, 1, 1).repeat(2, 1, 48, 160).requires_grad_()
    with pytest.raises(ValueError, match=r"resize_flow\(flow, \(12, 20\)\)"):
        semraft.warp(features, flow)
    warped, _ = semraft.warp(features, semraft.resize_flow(flow, (12, 20)))
    torch.testing.assert_close(warped[..., :-2, :-1], features[..., 2:, 1:])
    assert warped.requires_grad


@pytest.mark.parametrize("size", [(5, 9), (31, 40)])
def test_a_flow_is_resized_as_predictions_are(size, rng):
    flow = rng.normal(size=(12, 20, 2)).astype(np.float32)
    np.testing.assert_allclose(semraft.resize_flow(flow, size), sizes.resize_flow(flow, size), atol=1e-4)
    with pytest.raises(ValueError, match="size"):
        semraft.resize_flow(flow, flow.shape)


@needs_tracing
@pytest.mark.filterwarnings("ignore")
def test_a_traced_warp_follows_its_inputs():
    image, flow = torch.rand(2, 3, 5, 7), torch.rand(2, 2, 5, 7)
    traced = torch.jit.trace(semraft.warp, (image, flow))
    torch.testing.assert_close(traced(2 * image, -flow), semraft.warp(2 * image, -flow))
