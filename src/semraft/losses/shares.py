"""Measurement of the weight that gives a term its share of the flow loss's gradient norm."""

from collections.abc import Sequence

import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.config import LossConfig, TermConfig
from semraft.distributed import mean_over_processes
from semraft.losses.objective import MEASURED_STEPS, Objective, TermWeights, is_measured
from semraft.losses.reduction import refinement_sum
from semraft.losses.terms import TERMS


class NoGradient(ValueError):
    """A share can't be measured because the term has no gradient; the message gives the way out."""


def measure_shares(
    weights: TermWeights,
    losses: Objective,
    parameters: Sequence[nn.Parameter],
    config: LossConfig,
    step: int,
    loss_scale: float,
) -> dict[str, float]:
    """Measures the shares that are due at `step`; no gradient is kept, and the graph stays.

    The weight is share x sum |flow gradient| / sum |term gradient| over MEASURED_STEPS batches, norms
    over the parameters that both act on, of the gradients of the whole batch of all processes.

    Args:
        loss_scale: The gradient scaler's factor: half-precision gradients of a term do not vanish. It
            cancels out.

    Returns:
        Term name -> weight, of the terms whose window is complete with this step.

    Raises:
        NoGradient: After a whole window no finite gradient of the term was seen.
    """
    known_now = {}
    for chosen in config.terms:
        if not is_measured(chosen, step):
            continue
        name, known = chosen.name, weights.shares.get(chosen.name, torch.zeros(4, dtype=torch.float64))
        flow_loss, term_loss = (
            loss_scale * refinement_sum(losses.values[scalar], config.gamma)
            for scalar in ("flow_loss", TERMS[name].scalar)
        )
        norms = _gradient_norms(flow_loss, term_loss, parameters).cpu().double()
        if norms.isfinite().all():
            known = known + torch.cat([norms, torch.tensor([1.0, 0.0], dtype=torch.float64)])
        if not is_measured(chosen, step + 1):
            known = _completed(chosen, step, known)
            known_now[name] = float(known[3])
        weights.shares[name] = known
    return known_now


def never_acting(config: LossConfig, steps: int) -> list[str]:
    """The terms that a run of so many steps ends before: their weight is a share that is measured first."""
    shares = (chosen for chosen in config.terms if chosen.share is not None)
    return [chosen.name for chosen in shares if steps <= chosen.measure_after + MEASURED_STEPS]


def _completed(chosen: TermConfig, step: int, known: Float[Tensor, "4"]) -> Float[Tensor, "4"]:
    """The state after a whole window: an empty window, and the weight."""
    flow_norm, term_norm, batches, _ = known.tolist()
    if batches and not flow_norm:
        raise NoGradient(
            f"loss term {chosen.name!r} has no share of the gradient: a share is relative to the flow loss, "
            f"and the {int(batches)} batches up to step {step} had no ground-truth flow. Give the term a "
            "fixed weight, or use the recipe files-unsupervised (frames and labels) or files-frames (frames "
            "only)"
        )
    if not batches or not term_norm:
        raise NoGradient(
            f"loss term {chosen.name!r} has no share of the gradient: that of the flow loss and its own are "
            f"{flow_norm:g} and {term_norm:g} over {int(batches)} batches up to step {step}; give it a "
            f"weight, or measure later (measure-after=N)"
        )
    assert chosen.share is not None
    return torch.tensor([0, 0, 0, chosen.share * flow_norm / term_norm], dtype=torch.float64)


def _gradient_norms(
    flow_loss: Float[Tensor, ""], term_loss: Float[Tensor, ""], parameters: Sequence[nn.Parameter]
) -> Float[Tensor, "2"]:
    """Gradient norms of both losses over the parameters that both depend on."""
    pairs = zip(*(gradients_of(loss, parameters) for loss in (flow_loss, term_loss)), strict=True)
    shared = [(flow, term) for flow, term in pairs if flow is not None and term is not None]
    # Each process has the gradient of its part: the mean of those is the batch's, the mean of norms is not.
    squares = [
        torch.stack([mean_over_processes(gradient).square().sum() for gradient in pair]) for pair in shared
    ]
    return torch.stack(squares).sum(0).sqrt() if squares else flow_loss.new_zeros(2)


def gradients_of(loss: Float[Tensor, ""], parameters: Sequence[nn.Parameter]) -> Sequence[Tensor | None]:
    """The gradient of a loss in each parameter, None where it does not depend on it. The graph stays."""
    if not loss.requires_grad:
        return [None] * len(parameters)
    return torch.autograd.grad(loss, list(parameters), retain_graph=True, allow_unused=True)
