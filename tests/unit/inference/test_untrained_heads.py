"""A head with random weights gives no output."""

import numpy as np
import pytest

import semraft

FRAMES = np.random.default_rng(0).integers(0, 256, (2, 64, 72, 3), dtype=np.uint8)
HEADS = ("decoder", "warp-occlusion")


@pytest.mark.parametrize("untrained", [HEADS[:1], HEADS[1:], HEADS])
def test_an_estimate_has_only_the_outputs_of_trained_heads(untrained):
    model = semraft.raft_tiny().add_heads(HEADS, 0).eval()
    model.untrained_heads = untrained
    estimate = semraft.estimate(model, *FRAMES, num_updates=1, finish="none")
    assert [estimate.labels1 is None, estimate.occluded1 is None] == [head in untrained for head in HEADS]
