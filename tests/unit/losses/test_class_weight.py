"""The term `class-weight` against loops, and what its strength and its control mean."""

from dataclasses import replace

import pytest
import torch

from semraft import losses
from semraft.config import LossConfig, parse_term
from semraft.config.class_names import parse_class_weights
from semraft.losses.class_weight import MIN_FRAC
from semraft.losses.objective import objective
from semraft.sample import FlowBatch, NamedClass, Prediction

ROAD, PERSON, CAR, LARGE_VEHICLE = 0, 8, 10, 11
SHAPE = (2, 40, 50)


def make_batch(generator, labels=None):
    if labels is None:
        labels = torch.tensor([ROAD, ROAD, ROAD, PERSON, CAR, 255])[
            torch.randint(6, SHAPE, generator=generator)
        ]
    valid = torch.rand(SHAPE, generator=generator) < 0.7
    flow = torch.randn(2, 2, 40, 50, generator=generator, dtype=torch.float64)
    images = torch.zeros(2, 3, 40, 50)
    return FlowBatch(
        ids=("a", "b"),
        image1=images,
        image2=images,
        flow=torch.where(valid[:, None], flow, torch.nan),
        valid=valid,
        labels1=labels,
        occluded1=torch.rand(SHAPE, generator=generator) < 0.2,
    )


def make_prediction(generator, with_mixtures=False):
    flows = torch.randn(2, 2, 2, 40, 50, generator=generator, dtype=torch.float64)
    mixtures = torch.randn(2, 2, 4, 40, 50, generator=generator, dtype=torch.float64)
    return Prediction(
        flows=[flow.requires_grad_() for flow in flows],
        mixtures=[mixture.requires_grad_() for mixture in mixtures] if with_mixtures else None,
    )


def value_of(term, prediction, batch, **loss):
    config = LossConfig(terms=(parse_term(f"class-weight:1{term}"),), **loss)
    return objective(prediction, batch, config).values["class_weight_loss"]


def weight_of_pixels(term, prediction, batch):
    """The L1 loss has a slope of 1, so its gradient is each pixel's weight."""
    (gradient,) = torch.autograd.grad(value_of(term, prediction, batch)[-1], prediction.flow)
    return gradient[:, 0].abs()


def test_the_function_equals_a_loop(generator):
    batch = make_batch(generator)
    flows = make_prediction(generator).flows
    factors = {PERSON: 3.0, CAR: 0.5}
    expected = 0.0
    for decay, flow in zip((0.5, 1.0), flows, strict=True):
        errors = (flow - batch.flow).abs().sum(dim=1)[batch.valid].tolist()
        pixels = zip(batch.labels1[batch.valid].tolist(), errors, strict=True)
        weighted = [factors[label] * error for label, error in pixels if label in factors]
        expected += decay * sum(weighted) / len(weighted)
    found = losses.class_weight(flows, batch.flow, batch.labels1, batch.valid, factors, gamma=0.5)
    assert found.item() == pytest.approx(expected)
    term = value_of(",classes=person:3+car:0.5", Prediction(flows=flows), batch)
    assert (0.5 * term[0] + term[1]).item() == pytest.approx(expected)


@pytest.mark.parametrize("with_mixtures", [False, True])
@pytest.mark.parametrize("loss", [{}, {"normalize": "all"}, {"occluded": "leave-out"}, {"max_flow_px": 1.0}])
def test_on_objects_alone_it_is_the_flow_loss_of_the_run(generator, with_mixtures, loss):
    batch = make_batch(generator, torch.full(SHAPE, CAR))
    prediction = make_prediction(generator, with_mixtures)
    config = LossConfig(terms=(parse_term("class-weight:1"),), **loss)
    values = objective(prediction, batch, config).values
    outputs = [*prediction.flows, *(prediction.mixtures or ())]
    torch.testing.assert_close(values["class_weight_loss"], values["flow_loss"])
    torch.testing.assert_close(
        torch.autograd.grad(values["class_weight_loss"].sum(), outputs),
        torch.autograd.grad(values["flow_loss"].sum(), outputs),
    )


def test_the_function_takes_mixtures(generator):
    batch = make_batch(generator)
    prediction = make_prediction(generator, with_mixtures=True)
    found = losses.class_weight(
        prediction, batch.flow, batch.labels1, batch.valid, [CAR], prediction.mixtures, gamma=0.85
    )
    on_cars = batch.valid & (batch.labels1 == CAR)
    torch.testing.assert_close(found, losses.laplace_mixture(prediction, prediction, batch.flow, on_cars))


@pytest.mark.parametrize("columns", [3, 10, 45])
def test_few_and_many_objects_get_the_same_total_weight(generator, columns):
    labels = torch.zeros(SHAPE, dtype=torch.int64)
    labels[..., :columns] = CAR
    weights = weight_of_pixels("", make_prediction(generator), make_batch(generator, labels))
    assert weights.sum().item() == pytest.approx(1)
    assert not weights[..., columns:].any()


@pytest.mark.parametrize("pixels", [0, 3])
def test_a_few_pixels_do_not_dominate(generator, pixels):
    batch = make_batch(generator, torch.zeros(SHAPE, dtype=torch.int64))
    batch.labels1[tuple(batch.valid.nonzero()[:pixels].T)] = PERSON
    weights = weight_of_pixels("", make_prediction(generator), batch)
    assert weights.sum().item() == pytest.approx(pixels / (MIN_FRAC * batch.valid.sum().item()))
    assert weights.sum() < 0.15


def test_the_control_moves_each_pairs_weights_to_its_largest_errors(generator):
    batch = make_batch(generator)
    prediction = make_prediction(generator)
    labeled = weight_of_pixels(",classes=person:3+car", prediction, batch)
    control = weight_of_pixels(",classes=person:3+car,labels=none", prediction, batch)
    errors = (prediction.flow - batch.flow).abs().sum(dim=1).nan_to_num(-1)
    for pair in range(2):
        by_error = control[pair].flatten()[errors[pair].flatten().argsort()]
        torch.testing.assert_close(by_error, labeled[pair].flatten().sort().values)


def test_a_native_class_takes_precedence_over_its_common_class(generator):
    classes = (
        NamedClass("truck", (1, 0, 0), LARGE_VEHICLE),
        NamedClass("bus", (2, 0, 0), LARGE_VEHICLE),
        NamedClass("Pothole, deep", (3, 0, 0)),
        NamedClass("cone", (4, 0, 0)),
    )
    ids = torch.randint(4, SHAPE, generator=generator)
    batch = make_batch(generator, torch.tensor([LARGE_VEHICLE, LARGE_VEHICLE, 255, 255])[ids])
    batch = replace(batch, class_ids1=ids, classes=classes)
    weights = weight_of_pixels(",classes=things+bus:2+pothole-deep:4", make_prediction(generator), batch)
    expected = torch.tensor([1.0, 2, 4, 0], dtype=torch.float64)[ids] * batch.valid
    torch.testing.assert_close(weights, expected / (expected > 0).sum())


@pytest.mark.parametrize("text", ["car+", "car+car", "car:much", "car:-1", "car:nan", ":2"])
def test_a_wrong_list_of_classes_shows_the_right_form(text):
    with pytest.raises(ValueError, match="NAME:WEIGHT"):
        parse_class_weights(text)
