"""The features that two pairs share."""

import numpy as np
import pytest
import torch
from torch.testing._internal.two_tensor import TwoTensor

import semraft
from semraft.models.running.shared_features import _describe_encoder, shared_features
from semraft.sample.geometry.derived import enable_cache


@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16])
def test_a_write_that_torch_does_not_count_changes_the_description(dtype):
    model = semraft.raft_tiny().to(dtype, memory_format=torch.channels_last)
    before = _describe_encoder(model)
    assert _describe_encoder(model) == before
    model.feature_encoder.stem.weight.data[1, 2, 3, 4] += 1
    assert _describe_encoder(model) != before


def test_a_network_whose_weights_wrap_other_tensors_encodes_its_frames_itself():
    """The int8 weights of optimum-quanto are such tensors."""
    model = semraft.raft_tiny()
    stem = model.feature_encoder.stem
    stem.weight = torch.nn.Parameter(TwoTensor(stem.weight.data, stem.weight.data))
    frames = tuple(np.zeros((2, 64, 72, 3), np.uint8))
    enable_cache(*frames)
    with torch.inference_mode():
        assert shared_features(model, frames, list(torch.zeros(2, 1, 3, 64, 72)), ()) is None
