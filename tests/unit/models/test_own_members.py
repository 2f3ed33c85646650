"""A program may override RAFT's members and add its own, but no layer may be hidden by a member."""

from functools import partialmethod

import numpy as np
import pytest
import torch
from torch import nn

import semraft
from semraft.models.raft import RAFT
from semraft.models.weights import load_model
from semraft.plugins.registry import use_plugins
from tests.unit.plugins.made import plugin_of


@pytest.fixture
def frames(rng):
    return rng.integers(0, 256, (2, 64, 72, 3), np.uint8)


def streamed(model, frames):
    _, result = map(semraft.Stream(model, finish="none", num_updates=1).push, frames)
    return result.flow


def test_a_subclass_may_rename_the_classes(frames):
    class Renamed(RAFT):
        @property
        def class_list(self):
            return tuple(entry._replace(name=entry.name.upper()) for entry in super().class_list)

    model = semraft.raft_tiny().add_heads(["segmentation"], seed=0).eval()
    model.__class__ = Renamed
    found = semraft.estimate(model, *frames, finish="none", num_updates=1)
    assert found.classes[0].name == model.class_names[0] == "ROAD"


def shifted(model, encoded, shift=1):
    for result in RAFT.refine(model, encoded):
        yield semraft.Refinement(result.flow + shift)


def with_refine(model, method):
    model.__class__ = type("Mine", (RAFT,), {"refine": method})
    return model


@pytest.mark.parametrize(
    "method",
    [
        shifted,
        lambda self, x: shifted(self, x),
        lambda *given: [*shifted(*given)],
        partialmethod(shifted, shift=1),
    ],
    ids=["generator", "function", "list", "partial"],
)
def test_an_override_of_refine_runs(method, frames):
    model = semraft.raft_tiny().eval()
    expected = streamed(model, frames) + 1
    np.testing.assert_array_equal(streamed(with_refine(model, method), frames), expected)


@pytest.mark.parametrize(
    ("method", "cause"),
    [
        (lambda self, x: x.misspelled, "misspelled"),
        (lambda self, x: x.lookup(), "levels"),
        (lambda self, x: [semraft.Refinement(torch.zeros(1, device=x.device)) for _ in "ab"], "device"),
        (lambda self, x: x.shape and list(shifted(self, x)), "shape"),
        (lambda self, x: list(shifted(self, x)) and x.flow, "flow"),
        (lambda self, x: [x.initial_flow() + x], "operand"),
    ],
)
def test_a_mistake_in_an_override_is_raised(method, cause, frames):
    with pytest.raises((AttributeError, TypeError), match=cause):
        streamed(with_refine(semraft.raft_tiny(), method), frames)


@pytest.mark.parametrize(
    "name", ["backbone", "features", "heads", "levels", "refine", "encode", "class_list"]
)
def test_a_layer_that_would_be_hidden_is_rejected_when_it_is_assigned(name):
    with pytest.raises(ValueError, match=f"`{name}`"):
        setattr(semraft.IterativeNetwork(), name, nn.Identity())


def with_own_decoder():
    model = semraft.raft_tiny()
    model.decoder = nn.Sequential(nn.Conv2d(64, 12, 1), nn.Upsample(scale_factor=8))
    return model


def test_a_raft_may_have_a_decoder_of_another_class_also_in_a_plugin():
    model = with_own_decoder()
    images = 255 * torch.rand(2, 1, 3, 64, 72)
    expected = model(*images, 1).segmentation1
    assert expected.shape == (1, len(model.class_names), 64, 72)
    with use_plugins([plugin_of(ARCHITECTURES={"mine": with_own_decoder})]):
        loaded = load_model({"semraft": 1, "arch": "mine", "model": model.state_dict()})
    torch.testing.assert_close(loaded(*images, 1).segmentation1, expected)
