"""Special values and shapes in `semraft.flow_to_image` and `semraft.warp`."""

import numpy as np
import pytest
import torch

import semraft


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
