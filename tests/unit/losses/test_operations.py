"""The ways in which the losses save operations, and the number of their collective operations."""

import pydoc
import re
from dataclasses import fields, replace

import pytest
import torch
import torch.distributed
from torch import Tensor

from semraft.config import LossConfig, TermConfig
from semraft.losses.auxiliary_term import Term, TermInputs, option_values
from semraft.losses.objective import objective, term_inputs
from semraft.losses.reduction import Flows, iterate_flows
from tests.property.loss_inputs import UPDATES, VARIANTS, make, value


@pytest.mark.parametrize("term", VARIANTS, ids=lambda term: f"{term.name}-{term.where}")
def test_sequential_and_batched_iterations_give_the_same_loss(term: TermConfig) -> None:
    prediction, batch = make(7)
    prediction.flows = [flow.detach().double().requires_grad_() for flow in prediction.flows]
    trusted = batch.valid
    batch = replace(batch, flow=torch.where(trusted[:, None], batch.flow, torch.nan))

    inputs = term_inputs(term, prediction, batch, trusted)

    def judged(flows: Flows) -> tuple[Tensor, tuple[Tensor | None, ...]]:
        object.__setattr__(inputs, "flows", flows)  # A stack takes the path of a GPU.
        values = inputs.term.values(inputs, **option_values(inputs.term, term))
        assert values.isfinite().all()
        weights = torch.arange(1, 1 + len(values))
        gradients = torch.autograd.grad((weights * values).sum(), prediction.flows, allow_unused=True)
        return values, gradients

    in_turn, at_once = judged(prediction.flows), judged(torch.stack(prediction.flows))
    torch.testing.assert_close(at_once[0], in_turn[0], rtol=1e-9, atol=0)
    for found, expected in zip(at_once[1], in_turn[1], strict=True):
        assert (found is None) == (expected is None)
        if found is not None and expected is not None:
            torch.testing.assert_close(found, expected, rtol=1e-7, atol=1e-12)
            assert found.isfinite().all()


@pytest.mark.parametrize(("device", "calls"), [("cpu", UPDATES), ("meta", 1)])
def test_a_term_gets_a_list_on_every_device_and_only_a_cpu_reduces_it_in_turn(device, calls):
    prediction, batch = make(7)
    prediction.flows = [flow.to(device) for flow in prediction.flows]
    flows = term_inputs(TermConfig(name="smoothness"), prediction, batch, batch.valid).flows
    assert isinstance(flows, list)
    assert len(list(iterate_flows(flows))) == calls


@pytest.mark.parametrize("kind", [Term, TermInputs])
def test_help_describes_every_field(kind):
    assert re.findall(r"(?m)^    (\w+): ", pydoc.getdoc(kind)) == [field.name for field in fields(kind)]


@pytest.fixture
def exchanges(monkeypatch: pytest.MonkeyPatch) -> list[Tensor]:
    """Record the collective operations of two simulated processes with the same batch."""
    sent: list[Tensor] = []

    def all_reduce(tensor: Tensor) -> None:
        sent.append(tensor.clone())
        tensor.mul_(2)

    monkeypatch.setattr(torch.distributed, "is_initialized", lambda: True)
    monkeypatch.setattr(torch.distributed, "get_world_size", lambda: 2)
    monkeypatch.setattr(torch.distributed, "all_reduce", all_reduce)
    return sent


@pytest.mark.parametrize("term", VARIANTS, ids=lambda term: f"{term.name}-{term.where}")
def test_a_mask_s_count_is_exchanged_once(
    term: TermConfig, exchanges: list[Tensor], monkeypatch: pytest.MonkeyPatch
) -> None:
    prediction, batch = make(7)
    config = LossConfig(terms=(term,))
    together = objective(prediction, batch, config)
    assert len(exchanges) <= 2, [tensor.shape for tensor in exchanges]
    assert all(tensor.numel() in (1, 3, UPDATES) for tensor in exchanges)  # class-weight has three counts.
    monkeypatch.undo()
    alone = objective(prediction, batch, config)
    torch.testing.assert_close(value(together, term), value(alone, term))
