"""Every trained output of every network receives a gradient from the loss that is meant to train it."""

import numpy as np
import pytest
import torch

from semraft.config import RunConfig, changed, parse_term
from semraft.losses.objective import objective
from semraft.plugins.registry import use_plugins
from semraft.training.state import initial_state
from semraft.training.step import predict
from tests.helpers import collate, make_sample
from tests.unit.plugins import networks

extended = pytest.mark.extended
HEAD_TERMS = {"occlusion": "occlusion:1", "warp-occlusion": "occlusion:1"}
CASES = [
    ("tiny", ("decoder", "occlusion"), "decoder"),
    ("tiny", ("decoder-down", "warp-occlusion"), "truth"),
    ("tiny", ("segmentation",), "none"),
    ("random", ("segmentation", "warp-occlusion"), "none"),
    ("pretrained-plain", ("warp-occlusion",), "none"),
    pytest.param("small", ("segmentation", "occlusion"), "truth", marks=extended),
    pytest.param("large", ("decoder", "warp-occlusion"), "decoder", marks=extended),
    pytest.param("sea-raft-s", ("segmentation", "occlusion"), "decoder", marks=extended),
    pytest.param("sea-raft-m", ("decoder-down", "warp-occlusion"), "truth", marks=pytest.mark.slow),
]


def outputs_of(prediction):
    """Name each map of a prediction that a loss should train."""
    outputs = {name: getattr(prediction, name) for name in ("occlusion", "segmentation1", "segmentation2")}
    outputs |= {f"flow {number}": flow for number, flow in enumerate(prediction.flows)}
    outputs |= {f"mixture {number}": mixture for number, mixture in enumerate(prediction.mixtures or ())}
    return {name: output for name, output in outputs.items() if output is not None}


@pytest.mark.extended
@pytest.mark.parametrize(("arch", "heads", "conditioning"), CASES)
def test_every_output_and_every_layer_receives_a_gradient(arch, heads, conditioning):
    terms = tuple(parse_term(HEAD_TERMS.get(head, "segmentation:1")) for head in heads)
    model = {"arch": arch, "heads": heads, "conditioning": conditioning}
    config = changed(RunConfig(), model=model, loss={"terms": terms}, num_updates=2, precision="float32")
    with use_plugins([networks]):
        state = initial_state(config, torch.device("cpu"))
    batch = collate([make_sample(np.random.default_rng(seed), 64, 96) for seed in (0, 1)])
    prediction = predict(state, batch, config)
    outputs = outputs_of(prediction)
    assert ("mixture 0" in outputs) == arch.startswith("sea-raft")
    for output in outputs.values():
        output.retain_grad()

    objective(prediction, batch, config.loss).total.backward()

    assert [name for name, output in outputs.items() if output.grad is None or not output.grad.any()] == []
    # A bias before a normalization has no effect, so only the weights must have a gradient.
    weights = {name: value for name, value in state.model.named_parameters() if value.ndim > 1}
    assert [name for name, value in weights.items() if value.grad is None or not value.grad.any()] == []
