"""Properties that hold for every loss term on any scene, checked through the training objective."""

from collections.abc import Callable
from dataclasses import fields, replace
from functools import partial

import pytest
import torch
from hypothesis import Phase, given, settings
from hypothesis import strategies as st
from torch import Tensor

from semraft.config import LossConfig, TermConfig
from semraft.losses.objective import Objective, objective
from semraft.losses.terms import TERMS
from semraft.ops.classes import PLANAR, THINGS
from semraft.sample import FlowBatch, Prediction, Viewed
from tests.property.loss_inputs import CLASSES, UPDATES, VARIANTS, make, value

NEED_TRUTH = {"semantic-v1", "gradient-matching", "boundary-weight", "matching", "class-weight"}
seeds = st.integers(0, 2**32 - 1)


def each_term(holds_of: Callable[[TermConfig], bool] = lambda term: True) -> pytest.MarkDecorator:
    """Parametrize a test over all term variants, or over those that `holds_of` selects."""
    variants = [term for term in VARIANTS if holds_of(term)]
    return pytest.mark.parametrize("term", variants, ids=lambda term: f"{term.name}-{term.where}")


every_term = each_term()
examples = settings(
    max_examples=1 if settings.default.derandomize else 3,
    deadline=None,
    phases=(Phase.explicit, Phase.generate),
)
"""`make test` uses one scene, and `make test-all` others. Shrinking a seed would not simplify its scene."""


def inputs(prediction: Prediction) -> list[Tensor]:
    heads = (prediction.occlusion, prediction.segmentation1, prediction.segmentation2)
    assert prediction.still is not None
    assert prediction.viewed is not None
    return [
        *prediction.flows,
        prediction.features1,
        prediction.features2,
        *(h for h in heads if h is not None),
        *prediction.viewed.flows,
        *prediction.still.flows,
    ]


def learn(prediction: Prediction, batch: FlowBatch, *terms: TermConfig) -> tuple[Objective, list[Tensor]]:
    """Return the objective and its gradient with respect to each network output, with zeros if unused."""
    result = objective(prediction, batch, LossConfig(terms=terms))
    given = inputs(prediction)
    gradients = torch.autograd.grad(result.total, given, allow_unused=True)
    return result, [
        torch.zeros_like(tensor) if gradient is None else gradient
        for tensor, gradient in zip(given, gradients, strict=True)
    ]


def assert_same(found: list[Tensor], expected: list[Tensor], tolerance: float = 0.0) -> None:
    for one, other in zip(found, expected, strict=True):
        if tolerance:
            scale = float(other.abs().max()) or 1.0
            torch.testing.assert_close(one, other, atol=tolerance * scale, rtol=0)
        else:
            assert torch.equal(one, other)


@every_term
@given(seed=seeds)
@examples
def test_weight_zero_equals_no_term(term: TermConfig, seed: int) -> None:
    prediction, batch = make(seed)
    without, expected = learn(prediction, batch)
    idle, found = learn(prediction, batch, replace(term, weight=0.0))
    assert torch.equal(idle.total, without.total)
    assert_same(found, expected)
    assert not idle.values[TERMS[term.name].scalar].requires_grad
    active, _ = learn(prediction, batch, term)
    assert torch.equal(value(active, term), value(idle, term))


@every_term
@given(seed=seeds)
@examples
def test_invalid_ground_truth_has_no_effect(term: TermConfig, seed: int) -> None:
    prediction, batch = make(seed)
    result, expected = learn(prediction, batch, term)
    poison = torch.where(batch.valid, 0, torch.nan)
    poisoned, found = learn(prediction, replace(batch, flow=batch.flow + poison[:, None]), term)
    assert result.total.isfinite()
    assert torch.equal(poisoned.total, result.total)
    assert_same(found, expected)


@each_term(lambda term: "labels1" in TERMS[term.name].needs)
@given(seed=seeds)
@examples
def test_ignored_pixels_give_no_flow_gradient(term: TermConfig, seed: int) -> None:
    """The census loss is excluded, because its patches also cover ignored pixels."""
    prediction, batch = make(seed)
    batch = replace(batch, valid=torch.zeros_like(batch.valid))  # This disables the flow loss.
    _, gradients = learn(prediction, batch, term)
    assert batch.labels1 is not None
    ignored = (batch.labels1 == 255)[:, None].expand(-1, 2, -1, -1)
    assert all(not gradient[ignored].any() for gradient in gradients[:UPDATES])


@each_term(lambda term: term.where in ("all", "things", "static", "unsupervised"))
@given(seed=seeds)
@examples
def test_classes_may_change_names(term: TermConfig, seed: int) -> None:
    prediction, batch = make(seed)
    names = torch.arange(256)
    for group in (PLANAR, THINGS):
        names[torch.tensor(group)] = torch.tensor(group).roll(1)
    assert batch.labels1 is not None
    assert batch.labels2 is not None
    renamed = replace(batch, labels1=names[batch.labels1], labels2=names[batch.labels2])
    result, expected = learn(prediction, batch, term)
    heads = {
        name: getattr(prediction, name)[:, names[:CLASSES].argsort()]
        for name in ("segmentation1", "segmentation2")
    }
    other, found = learn(replace(prediction, **heads), renamed, term)
    torch.testing.assert_close(value(other, term), value(result, term), rtol=1e-5, atol=1e-7)
    assert_same(found[:UPDATES], expected[:UPDATES], 1e-4)


def changed[Whole: (Prediction, FlowBatch)](whole: Whole, change: Callable[[str, Tensor], Tensor]) -> Whole:
    """Apply a function to each tensor field, and keep tensors that require gradients as leaves."""

    def part(name: str, value: object) -> object:
        if isinstance(value, list):
            return [part(name, entry) for entry in value]
        if isinstance(value, Prediction):
            return changed(value, change)
        if isinstance(value, Viewed):
            return value._replace(flows=part("flows", value.flows))
        if not isinstance(value, Tensor):
            return value
        return change(name, value.detach()).requires_grad_(value.requires_grad)

    return replace(
        whole,
        **{field.name: part(field.name, getattr(whole, field.name)) for field in fields(whole) if field.init},
    )


def mirror(name: str, tensor: Tensor, axis: int) -> Tensor:
    """Mirror a field, and negate the flow component along the mirrored axis."""
    turn = torch.ones(1, 2, 1, 1)
    turn[:, 0 if axis == -1 else 1] = -1
    return tensor.flip(axis) * turn if "flow" in name else tensor.flip(axis)


@pytest.mark.extended
@each_term(
    lambda term: (
        not (
            term.name in ("matching", "transform-consistency")
            or term.mask in ("forward-backward", "predicted")
            or term.where == "unsupervised"
        )
    )
)
@pytest.mark.parametrize("axis", [-1, -2])
@given(seed=seeds)
@examples
def test_a_mirrored_scene_has_the_mirrored_gradient(term: TermConfig, axis: int, seed: int) -> None:
    prediction, batch = make(seed)
    assert batch.labels1 is not None
    ring = torch.ones_like(batch.valid)
    ring[:, 3:-3, 3:-3] = False
    labels1 = batch.labels1.masked_fill(ring, 255)
    # The result must not depend on whether a pixel or its neighbor is valid.
    batch = replace(batch, labels1=labels1, labels2=labels1, valid=~ring, occluded1=torch.zeros_like(ring))
    _, expected = learn(prediction, batch, term)
    mirrored = partial(mirror, axis=axis)
    _, found = learn(changed(prediction, mirrored), changed(batch, mirrored), term)
    for one, other in zip(found[:UPDATES], expected[:UPDATES], strict=True):
        apart = (mirrored("flow", one) - other).abs() > 1e-3 * other.abs().max()
        # |x| has no derivative at 0, so rounding decides the sign at about one pixel in thousands.
        assert apart.float().mean() < 1e-3


@every_term
@given(seed=seeds)
@examples
def test_samples_may_change_places(term: TermConfig, seed: int) -> None:
    prediction, batch = make(seed)
    result, expected = learn(prediction, batch, term)
    other, found = learn(
        *(changed(whole, lambda _, tensor: tensor.flip(0)) for whole in (prediction, batch)), term
    )
    torch.testing.assert_close(value(other, term), value(result, term), rtol=1e-5, atol=1e-7)
    assert_same([gradient.flip(0) for gradient in found], expected, 1e-4)


@every_term
@given(seed=seeds)
@examples
def test_arithmetic_is_float32_under_autocast(term: TermConfig, seed: int) -> None:
    prediction, batch = make(seed)
    rounded = changed(prediction, lambda _, tensor: tensor.bfloat16())
    half = replace(rounded, backward_flow=prediction.backward_flow)
    full = changed(half, lambda _, tensor: tensor.float())
    with torch.autocast("cpu", torch.bfloat16):
        found = objective(half, batch, LossConfig(terms=(term,)))
    expected = objective(full, batch, LossConfig(terms=(term,)))
    assert value(found, term).dtype == torch.float32
    assert torch.equal(value(found, term), value(expected, term))
    assert found.total.dtype == torch.float32


@every_term
def test_unsupervised_terms_have_a_gradient_without_ground_truth(term: TermConfig) -> None:
    prediction, batch = make(3)
    batch = replace(batch, valid=torch.zeros_like(batch.valid), flow=torch.zeros_like(batch.flow))
    result, gradients = learn(prediction, batch, term)
    assert all(tensor.isfinite().all() for tensor in (result.total, *gradients))
    taught = any(gradient.any() for gradient in gradients)
    assert taught == (term.name not in NEED_TRUTH)
    assert bool((value(result, term) > 0).all()) == (term.name not in NEED_TRUTH)
