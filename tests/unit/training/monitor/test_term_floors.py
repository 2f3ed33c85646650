"""The floors of the loss terms, and the law that thinning the ground truth changes no statistic."""

import math
from dataclasses import replace

import pytest
import torch

from semraft.config import LossConfig, parse_term
from semraft.losses.auxiliary_term import Term
from semraft.losses.objective import objective
from semraft.losses.reduction import masked_mean, refinement_means
from semraft.losses.terms import TERMS
from semraft.sample import FlowBatch, Prediction
from semraft.training.monitor.term_floors import floors

SHAPE = (2, 64, 96)
ON_FLOW = [name for name, term in TERMS.items() if term.acts_on == "flow" and not term.weights_flow_loss]
SAMPLING_FRAC = 0.15
"""Three standard errors of a mean over 500 pixels whose deviation is about as large as their mean."""


def noise(seed, channels=2):
    return torch.rand(SHAPE[0], channels, *SHAPE[1:], generator=torch.Generator().manual_seed(seed))


@pytest.fixture(scope="module")
def dense():
    labels = (10 * (torch.arange(SHAPE[2]) // 6 % 2)).expand(SHAPE)  # These are stripes of road and cars.
    return FlowBatch(
        ids=("a", "b"),
        image1=255 * noise(0, 3),
        image2=255 * noise(0, 3).roll(2, -1),
        flow=torch.tensor([2.0, 0.0]).view(1, 2, 1, 1) + noise(1) / 4,
        valid=torch.ones(SHAPE, dtype=torch.bool),
        labels1=labels,
        labels2=labels.roll(-1, -1),
        occluded1=torch.zeros(SHAPE, dtype=torch.bool),
    )


@pytest.fixture(scope="module")
def prediction(dense):
    return Prediction(flows=[dense.flow + 9 * noise(2), dense.flow + 2 + noise(3)])


def thinned(batch, kept_frac):
    kept = noise(4, 1) < kept_frac
    return replace(batch, valid=kept[:, 0], flow=batch.flow * kept)


def measured(term, prediction, batch):
    found = floors(prediction, batch, LossConfig(terms=(parse_term(term),)))
    return {name: float(value) for name, value in found.items() if not math.isnan(value)}


def assert_thinning_law(name, prediction, dense, options=""):
    term = f"{name}:1{options}"
    whole = measured(term, prediction, dense)
    for kept_frac in (0.98, 0.6, 0.2):
        thin = measured(term, prediction, thinned(dense, kept_frac))
        if thin or kept_frac > 0.9:
            assert thin.pop(f"pixels_{name}") < whole[f"pixels_{name}"]
            assert thin == pytest.approx({key: whole[key] for key in thin}, rel=SAMPLING_FRAC)
    assert measured(term, prediction, thinned(dense, 0)) == {}


def test_floors_are_the_terms_on_the_true_flow(prediction, dense):
    def v1(flow, valid):
        config = LossConfig(terms=(parse_term("semantic-v1:1"),))
        losses = objective(Prediction(flows=[flow]), replace(dense, valid=valid), config)
        return pytest.approx(float(losses.values["semantic_loss"]))

    found = measured("semantic-v1:1", prediction, dense)
    assert found["floor_semantic-v1"] == v1(dense.flow, dense.valid)
    assert found["value_semantic-v1"] == v1(prediction.flow, dense.valid)
    assert found["pixels_semantic-v1"] == (dense.labels1 == dense.labels2)[:, 1:, 1:].sum()


@pytest.mark.extended
@pytest.mark.parametrize("name", [name for name in ON_FLOW if not TERMS[name].heads])
def test_thinning_changes_no_floor_of_a_built_in_term(name, prediction, dense):
    assert_thinning_law(name, prediction, dense)


def test_thinning_changes_no_floor_of_a_term_that_pads_its_differences(prediction, dense):
    assert_thinning_law("semantic-v1", prediction, dense, ",normalize=valid")


def along_rows(inputs):
    same = inputs.labels1.diff(dim=-1) == 0
    return refinement_means(lambda flows: (flows.diff(dim=-1).abs().sum(dim=2), same), inputs.flows)


def of_last_flow(inputs):
    values = inputs.prediction.flow.diff(n=2, dim=-2).abs()
    return masked_mean(values, torch.ones_like(values, dtype=torch.bool))[None]


@pytest.mark.parametrize("values", [along_rows, of_last_flow])
def test_thinning_changes_no_floor_of_a_custom_term(values, prediction, dense, monkeypatch):
    monkeypatch.setitem(TERMS, "mine", Term(values=values))
    assert_thinning_law("mine", prediction, dense)


def test_a_term_that_reads_the_gaps_has_no_floor(prediction, dense, monkeypatch):
    term = Term(values=lambda inputs: inputs.prediction.flow.diff().abs().mean()[None])
    monkeypatch.setitem(TERMS, "mine", term)
    assert "floor_mine" in measured("mine:1", prediction, dense)
    assert measured("mine:1", prediction, thinned(dense, 0.9)) == {}
    assert measured("smoothness:1,where=unsupervised", prediction, thinned(dense, 0.9)) == {}
