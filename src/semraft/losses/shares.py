"""Measurement of the weight that gives a term a chosen gradient-norm ratio (`share`) to the flow loss."""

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
    """A `share` cannot be measured because the term or the flow loss has no gradient."""


def measure_shares(
    weights: TermWeights,
    losses: Objective,
    parameters: Sequence[nn.Parameter],
    config: LossConfig,
    step: int,
    loss_scale: float,
) -> dict[str, float]:
    """Measure the gradient norms of the terms that are scheduled for `step`. The autograd graph is retained.

    The weight is share * sum |flow gradient| / sum |term gradient| over MEASURED_STEPS batches. The gradients
    are averaged over all processes, and the norms cover the parameters that both losses depend on.

    Args:
        loss_scale: The factor of the gradient scaler, which keeps half-precision gradients from underflowing.
            It cancels out in the ratio.

    Returns:
        The weight of each term whose measurement ends with this step.

    Raises:
        NoGradient: The term had no finite, nonzero gradient during the whole measurement.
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
    """Return the terms that never get a weight, because the run ends before their `share` is measured."""
    shares = (chosen for chosen in config.terms if chosen.share is not None)
    return [chosen.name for chosen in shares if steps <= chosen.measure_after + MEASURED_STEPS]


def _completed(chosen: TermConfig, step: int, known: Float[Tensor, "4"]) -> Float[Tensor, "4"]:
    """Return the state after a complete measurement: zeroed sums and the resulting weight."""
    flow_norm, term_norm, batches, _ = known.tolist()
    if batches and not flow_norm:
        raise NoGradient(
            f"loss term {chosen.name!r} cannot be weighted by share: a share is relative to the flow loss, "
            f"and the {int(batches)} batches up to step {step} had no ground-truth flow. Give the term a "
            "fixed weight, or use the recipe files-unsupervised (frames and labels) or files-frames (frames "
            "only)"
        )
    if not batches or not term_norm:
        raise NoGradient(
            f"loss term {chosen.name!r} cannot be weighted by share: its gradient norm is {term_norm:g} and "
            f"the flow loss's is {flow_norm:g} over {int(batches)} batches up to step {step}; give it a "
            f"fixed weight, or measure later (measure-after=N)"
        )
    assert chosen.share is not None
    return torch.tensor([0, 0, 0, chosen.share * flow_norm / term_norm], dtype=torch.float64)


def _gradient_norms(
    flow_loss: Float[Tensor, ""], term_loss: Float[Tensor, ""], parameters: Sequence[nn.Parameter]
) -> Float[Tensor, "2"]:
    """Compute the gradient norms of two losses over the parameters that both depend on."""
    pairs = zip(*(gradients_of(loss, parameters) for loss in (flow_loss, term_loss)), strict=True)
    shared = [(flow, term) for flow, term in pairs if flow is not None and term is not None]
    # Average the gradients over processes first: the mean of the local norms is not the norm for the batch.
    squares = [
        torch.stack([mean_over_processes(gradient).square().sum() for gradient in pair]) for pair in shared
    ]
    return torch.stack(squares).sum(0).sqrt() if squares else flow_loss.new_zeros(2)


def gradients_of(loss: Float[Tensor, ""], parameters: Sequence[nn.Parameter]) -> Sequence[Tensor | None]:
    """Compute a loss's gradient for each parameter, or None for an unused one. The graph is retained."""
    if not loss.requires_grad:
        return [None] * len(parameters)
    return torch.autograd.grad(loss, list(parameters), retain_graph=True, allow_unused=True)
