"""The study `viper` weights V1 against the flow loss as the original study's code did."""

from dataclasses import replace

import pytest
import torch

from semraft.losses.objective import objective
from semraft.sample import FlowBatch, Prediction
from semraft.studies.built_in.original import VIPER
from semraft.training.faults.as_it_was import objective_as_it_was

SHAPE = (2, 40, 56)


@pytest.fixture
def inputs():
    """Return three flows and a batch, in which many pixels are invalid or change their class."""
    generator = torch.Generator().manual_seed(0)
    truth, *flows = torch.randn(4, 2, 2, *SHAPE[1:], generator=generator, dtype=torch.float64)
    labels = torch.randint(3, (2, 5, 7), generator=generator).repeat_interleave(8, 1).repeat_interleave(8, 2)
    image = torch.zeros(2, 3, *SHAPE[1:])
    batch = FlowBatch(
        ids=("a", "b"),
        image1=image,
        image2=image,
        flow=truth,
        valid=torch.rand(SHAPE, generator=generator) > 1 / 3,
        labels1=labels,
        labels2=torch.stack([labels[0].roll(1, 1), labels[1].roll(6, 1)]),
    )
    return Prediction(flows=flows), batch


def original_ratio(prediction, batch, same_class):
    """Compute 0.5 V1 over the flow loss. Both are means over all pixels, the flow loss also over u and v."""
    flow_loss = v1 = 0
    for age, flow in enumerate(reversed(prediction.flows)):
        flow_loss += 0.85**age * (batch.valid[:, None] * (flow - batch.flow).abs()).mean()
        roughness = sum(
            (flow - flow.roll(1, axis)).abs().sum(1) * (batch.labels1 == batch.labels1.roll(1, axis))
            for axis in (-1, -2)
        )
        roughness[:, 0] = roughness[:, :, 0] = 0
        v1 += 0.85**age * (roughness * batch.valid * same_class).mean()
    return float(0.5 * v1 / flow_loss)


def test_v1_has_the_original_ratio_to_the_flow_loss(inputs):
    base, with_v1 = (objective(*inputs, VIPER.variants[name].loss).total for name in ("base", "v1"))
    expected = original_ratio(*inputs, inputs[1].labels1 == inputs[1].labels2)
    assert float(with_v1 / base - 1) == pytest.approx(expected, rel=1e-6)


def test_the_control_is_v1_with_one_class(inputs):
    prediction, batch = inputs
    base, control = (objective(*inputs, VIPER.variants[name].loss).total for name in ("base", "v1-no-labels"))
    expected = original_ratio(prediction, replace(batch, labels1=torch.ones_like(batch.labels1)), True)
    assert float(control / base - 1) == pytest.approx(expected, rel=1e-6)


def test_the_variant_with_the_bugs_applies_every_mask_to_every_sample(inputs):
    base, with_v1 = (
        objective_as_it_was(
            frozenset(c.altered), *inputs, c.loss, {t.name: t.weight for t in c.loss.terms}
        ).total
        for c in (VIPER.variants["as-it-was-base"], VIPER.variants["as-it-was"])
    )
    expected = original_ratio(*inputs, (inputs[1].labels1 == inputs[1].labels2)[:, None])
    inner_frac = 39 * 55 / (40 * 56)  # Its mean leaves out the first row and column.
    assert float(with_v1 / base - 1) == pytest.approx(expected / inner_frac, rel=1e-6)
