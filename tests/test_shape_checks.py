"""The shapes in the signatures of the losses, the metrics and the networks are checked in every call."""

import numpy as np
import pytest
import torch
from jaxtyping import TypeCheckError

from semraft.losses.smoothness import _roughness
from semraft.metrics import evaluate_flow
from semraft.models.correlation import all_pairs


def call_loss(width):
    return _roughness(torch.ones(2, 6, 8).long(), torch.ones(2, 6, width).bool(), 1, "l1")


def call_metric(width):
    return evaluate_flow(np.ones((6, 8, 2)), np.ones((6, 8, 2)), np.ones((6, width), bool))


def call_network(width):
    return all_pairs(torch.ones(2, 4, 6, 8), torch.ones(2, 4, 6, width))


@pytest.mark.parametrize("call", [call_loss, call_metric, call_network])
def test_an_axis_that_would_broadcast_is_rejected_after_correct_calls(call):
    for _ in range(3):
        call(8)
    with pytest.raises(TypeCheckError):
        call(1)
