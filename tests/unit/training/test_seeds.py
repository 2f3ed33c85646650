"""The seed of a run decides all of its random initial weights, so that a study's runs are independent."""

import pytest
import torch

from semraft.config import RunConfig, changed, parse_term
from semraft.sample import FlowDataset, NamedClass
from semraft.training.checks.decoder_classes import settle_classes
from semraft.training.state import initial_state

OWN_CLASSES = (NamedClass("cone", (255, 128, 0), None), NamedClass("bump", (0, 0, 255), None))


def initial_weights(heads, seed):
    terms = (parse_term("segmentation:1"), parse_term("occlusion:1"))
    model = {"arch": "tiny", "heads": heads}
    config = changed(RunConfig(), model=model, loss={"terms": terms}, seed=seed, precision="float32")
    state = initial_state(config, torch.device("cpu"))
    dataset = FlowDataset(
        name="own", split="train", pairs=(), read=pytest.fail, provides=frozenset(), classes=OWN_CLASSES
    )
    settle_classes(state, config, [dataset], resume=False, reports=False)
    assert state.model.class_names == ("cone", "bump")
    return {name: value for name, value in state.model.named_parameters() if value.ndim > 1 and value.any()}


@pytest.mark.parametrize("heads", [("segmentation", "warp-occlusion"), ("decoder", "occlusion")])
def test_every_random_layer_follows_the_seed(heads):
    first, again, other = (initial_weights(heads, seed) for seed in (1, 1, 2))
    assert [name for name in first if not first[name].equal(again[name])] == []
    assert [name for name in first if first[name].equal(other[name])] == []
