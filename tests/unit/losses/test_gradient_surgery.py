"""Gating, projecting and capping a term's gradient relative to the gradient of the flow loss."""

import math
from collections.abc import Sequence
from typing import Literal

import hypothesis.strategies as st
import numpy as np
import pytest
import torch
from hypothesis import given, settings
from hypothesis.extra.numpy import arrays
from torch import Tensor, nn

from semraft.config import LossConfig, TermConfig
from semraft.losses import gradient_surgery as module
from semraft.losses.gradient_surgery import batch_gradients, combine, constrain
from semraft.losses.objective import Objective
from semraft.losses.shares import loss_of
from semraft.sample import required

VECTORS = arrays(np.float64, 7, elements=st.floats(-1e3, 1e3).map(lambda value: round(value, 3)))
Combining = Literal["sum", "gate", "project"]
GATE, PROJECT, CAP = LossConfig(combine="gate"), LossConfig(combine="project"), LossConfig(share_cap=0.5)
CLOSE = 1e-9
"""The float64 tolerance, relative to the product of the norms."""


def reference(flow: Sequence[float], term: Sequence[float], config: LossConfig) -> list[float]:
    """Compute the result element by element from the definitions."""
    dot = math.fsum(f * t for f, t in zip(flow, term, strict=True))
    squared = math.fsum(f * f for f in flow)
    kept = list(term)
    if dot < 0 and config.combine == "gate":
        kept = [0.0] * len(kept)
    if dot < 0 and config.combine == "project":
        kept = [t - dot / squared * f for f, t in zip(flow, term, strict=True)]
    norm = math.sqrt(math.fsum(t * t for t in kept))
    largest = config.share_cap * math.sqrt(squared)
    if config.share_cap > 0 and norm > largest:
        kept = [t * largest / norm for t in kept]
    return kept


@pytest.mark.extended
@settings(deadline=None)
@given(VECTORS, VECTORS, st.sampled_from(["sum", "gate", "project"]), st.sampled_from([0.0, 0.3, 2.0]))
def test_laws(flow: np.ndarray, term: np.ndarray, combining: Combining, cap: float) -> None:
    config = LossConfig(combine=combining, share_cap=cap)
    given_flow, given_term = torch.from_numpy(flow), torch.from_numpy(term)
    left = constrain(given_flow, given_term, config)
    size = float(np.linalg.norm(flow)) * max(float(np.linalg.norm(term)), 1.0)
    expected = torch.tensor(reference(flow.tolist(), term.tolist(), config), dtype=torch.float64)
    # Where the two gradients are nearly orthogonal, rounding decides the gate.
    if config.combine != "gate" or abs(float(flow @ term)) > CLOSE * size:
        torch.testing.assert_close(left, expected, rtol=1e-6, atol=1e-7)
    if config.combine != "sum":
        assert float(given_flow @ left) >= -CLOSE * size
    if config.share_cap > 0:
        assert float(left.norm()) <= config.share_cap * float(given_flow.norm()) * (1 + CLOSE)
    elif float(given_flow @ given_term) >= 0:
        assert torch.equal(left, given_term)
    assert float(left.norm()) <= float(given_term.norm()) * (1 + CLOSE)
    assert np.array_equal(flow, given_flow.numpy())
    assert np.array_equal(term, given_term.numpy())


def test_non_finite_gradients_are_passed_on() -> None:
    """The gradient scaler must see the value in order to lower the loss scale."""
    flow, term = torch.tensor([1.0, 2.0]), torch.tensor([1.0, math.inf])
    for left in (constrain(flow, -term, GATE), constrain(flow, -term, PROJECT), constrain(flow, term, CAP)):
        assert not left.isfinite().all()
    _, kept_frac = combine([flow], {"any": [term]}, CAP)
    assert float(kept_frac["any"]) == 0  # This value is averaged over steps.


def test_without_a_flow_gradient() -> None:
    flow, term = torch.zeros(2), torch.tensor([1.0, -3.0])
    assert torch.equal(constrain(flow, term, GATE), term)
    assert torch.equal(constrain(flow, term, PROJECT), term)
    assert torch.equal(constrain(flow, term, CAP), torch.zeros(2))


def made() -> tuple[list[nn.Parameter], dict[str, Tensor]]:
    """Build three parameters, shared by all losses, by flow and warp, and by warp and matching."""
    shared = nn.Parameter(torch.tensor([[1.0, -2.0, 0.5], [3.0, 1.0, -1.0]]))
    with_flow, own = nn.Parameter(torch.tensor([2.0, 1.0])), nn.Parameter(torch.tensor([1.0, 4.0, 2.0]))
    losses = {
        "flow_loss": 2 * shared.sum() + 3 * with_flow[0],
        "label_warp_loss": -(shared[0].sum()) + 5 * with_flow[0] + 7 * own.sum(),
        "matching_loss": -4 * shared[1, 2] + 6 * own[0],
    }
    return [shared, with_flow, own], losses


def gradients_by(
    config: LossConfig, weights: dict[str, float]
) -> tuple[list[Tensor | None], dict[str, Tensor]]:
    """Return the gradients scaled by 8, as a gradient scaler would."""
    parameters, losses = made()
    values = {name: value[None] for name, value in losses.items()}
    objective = Objective(total=losses["flow_loss"], values=values)
    flow = batch_gradients(8 * losses["flow_loss"], parameters)
    terms = {
        name: batch_gradients(8 * weight * loss_of(name, objective, config), parameters)
        for name, weight in weights.items()
        if weight
    }
    return combine(flow, terms, config)


TERMS = (TermConfig(name="label-warp"), TermConfig(name="matching"))
BOTH = {"label-warp": 1.0, "matching": 0.5}


def test_one_cosine_for_all_that_flow_and_term_share() -> None:
    """Over both shared parameters the dot product is -2 * 3 + 3 * 5 = 9, although the first one conflicts."""
    total, kept_frac = gradients_by(LossConfig(terms=TERMS, combine="gate"), BOTH)
    shared, with_flow, own = map(required, total)
    assert (shared / 8).tolist() == [[1, 1, 1], [2, 2, 2]]
    assert (with_flow / 8).tolist() == [8, 0]
    assert (own / 8).tolist() == [7 + 3, 7, 7]
    assert {name: float(value) for name, value in kept_frac.items()} == {"label-warp": 1, "matching": 0}


def test_the_projection_skips_term_specific_parameters() -> None:
    total, kept_frac = gradients_by(
        LossConfig(terms=TERMS, combine="project"), {"label-warp": 0.0, "matching": 0.5}
    )
    shared, with_flow, own = map(required, total)
    torch.testing.assert_close(shared / 8, torch.tensor([[2, 2, 2], [2, 2, 0.0]]) + 2 / 6)
    assert (with_flow / 8).tolist() == [3, 0]
    assert (own / 8).tolist() == [3, 0, 0]
    assert kept_frac.keys() == {"matching"}
    assert float(kept_frac["matching"]) == pytest.approx(math.sqrt(5 / 6))


def test_the_cap_is_of_shared_parameters() -> None:
    total, _ = gradients_by(LossConfig(terms=TERMS, share_cap=0.1), BOTH)
    shared, with_flow, own = map(required, total)
    warp = 0.1 * math.sqrt(6 * 4 + 9) / math.sqrt(3 + 25)
    matching = 0.1 * math.sqrt(6 * 4) / 2
    expected = [[2 - warp] * 3, [2, 2, 2 - 2 * matching]]
    torch.testing.assert_close(shared / 8, torch.tensor(expected))
    torch.testing.assert_close(with_flow / 8, torch.tensor([3 + 5 * warp, 0]))
    assert (own / 8).tolist() == [10, 7, 7]


@pytest.mark.parametrize("config", [LossConfig(combine="gate"), LossConfig(combine="project", share_cap=0.2)])
def test_without_terms_that_weigh_the_flow_gradient_is_all(config: LossConfig) -> None:
    total, _ = combine([torch.ones(2), None], {}, config)
    assert required(total[0]).tolist() == [1, 1]
    assert total[1] is None
    config = LossConfig(terms=TERMS, combine=config.combine, share_cap=config.share_cap)
    (shared, with_flow, own), _ = gradients_by(config, {"label-warp": 0.0, "matching": 0.0})
    assert torch.equal(required(shared) / 8, torch.full((2, 3), 2.0))
    assert (required(with_flow) / 8).tolist() == [3, 0]
    assert own is None


def test_gradients_share_no_memory() -> None:
    """Gradient clipping writes in place, so it would scale shared memory twice."""
    first, second = nn.Parameter(torch.ones(2, 3)), nn.Parameter(torch.ones(2, 3))
    flow = batch_gradients((first + second).sum(), [first, second])
    for parts in ((flow, {}), ([None, None], {"any": flow})):
        total, _ = combine(*parts, LossConfig())
        gradients = list(map(required, total))
        for gradient in gradients:
            gradient.mul_(0.5)
        assert all((gradient == 0.5).all() for gradient in gradients)


def test_processes_agree_on_which_parameters_have_gradients(monkeypatch: pytest.MonkeyPatch) -> None:
    """A process that sent nothing for a parameter would leave the other process waiting."""
    first, second, third = (nn.Parameter(torch.ones(size)) for size in (2, 3, 1))

    def with_the_other(value: Tensor) -> Tensor:
        other = torch.cat([torch.zeros(2), torch.full((3,), 5.0), torch.zeros(1), torch.tensor([0.0, 1, 0])])
        return (value + other) / 2

    monkeypatch.setattr(module, "process_count", lambda: 2)
    monkeypatch.setattr(module, "mean_over_processes", with_the_other)
    found = batch_gradients(4 * first.sum(), [first, second, third])
    assert found[2] is None
    assert [None if value is None else value.tolist() for value in found[:2]] == [[2, 2], [2.5, 2.5, 2.5]]


def test_when_one_backward_pass_will_do() -> None:
    assert not LossConfig().has_surgery
    assert LossConfig(share_cap=0.5).has_surgery
    assert LossConfig(combine="gate").has_surgery


def test_a_cap_below_0_is_refused() -> None:
    with pytest.raises(ValueError, match=r"^loss.share_cap is -1.0: expected 0 or more"):
        LossConfig(share_cap=-1.0)
