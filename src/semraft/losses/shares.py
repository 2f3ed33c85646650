"""Measurement of the weight that gives a term a chosen gradient-norm ratio (`share`) to the flow loss."""

from collections.abc import Mapping, Sequence

import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.config import LossConfig, TermConfig
from semraft.config.loss_warmup import is_idle
from semraft.losses.objective import Objective
from semraft.losses.reduction import refinement_sum
from semraft.losses.schedules import ShareMeasurement, TermWeights, is_measured, measurement_of, to_stored
from semraft.losses.terms import TERMS

type Gradients = Sequence[Tensor | None]
"""The gradient of a loss for each parameter, or None for a parameter that the loss does not depend on."""
FLOW = "flow_loss"


class NoGradient(ValueError):
    """A `share` cannot be measured because the term or the flow loss has no gradient."""


def loss_of(name: str, losses: Objective, config: LossConfig) -> Float[Tensor, ""]:
    """Return the unweighted loss of a term, or of FLOW, summed over the iterations."""
    return refinement_sum(losses.values[FLOW if name == FLOW else TERMS[name].scalar], config.gamma)


def update_shares(
    weights: TermWeights, gradients: Mapping[str, Gradients], config: LossConfig, step: int
) -> dict[str, float]:
    """Add the gradient norms of a batch to the measurements of the terms that are scheduled for `step`.

    The weight is share * sum |flow gradient| / sum |term gradient| over MEASURED_STEPS batches. The norms
    cover the parameters that both losses depend on.

    Args:
        gradients: The unweighted gradients of FLOW and of those terms, for the batch of all processes.

    Returns:
        The weight of each term whose measurement ends with this step.

    Raises:
        NoGradient: The term had no finite, nonzero gradient during the whole measurement.
    """
    known_now = {}
    for chosen in config.terms:
        if not is_measured(chosen, step):
            continue
        name = chosen.name
        known = measurement_of(weights, name)
        norms = _gradient_norms(gradients[FLOW], gradients[name]).cpu().double()
        if norms.isfinite().all():
            flow_norm, term_norm = norms.tolist()
            known = known._replace(
                flow_norm=known.flow_norm + flow_norm,
                term_norm=known.term_norm + term_norm,
                batches=known.batches + 1,
            )
        if not is_measured(chosen, step + 1):
            if not known.flow_norm:
                _require_gradient(name, gradients[FLOW], gradients[name])
            known = _completed(chosen, step, known)
            known_now[name] = known.weight
        weights.shares[name] = to_stored(known)
    return known_now


def require_shared_parameters(name: str, of_flow: Gradients, of_term: Gradients) -> None:
    """Raise NoGradient if a term trains only parameters that the flow loss does not depend on."""
    of_trained = [flow for flow, term in zip(of_flow, of_term, strict=True) if term is not None]
    if of_trained and all(flow is None for flow in of_trained):
        raise NoGradient(
            f"loss term {name!r} cannot be weighted by share, because it shares no trained parameter with "
            f"the flow loss: give it a fixed weight, such as {name}:1"
        )


def never_acting(config: LossConfig, steps: int) -> list[str]:
    """Return the terms that never get a weight, because the run ends before their `share` is measured."""
    return [chosen.name for chosen in config.terms if is_idle(chosen, steps)]


def _require_gradient(name: str, of_flow: Gradients, of_term: Gradients) -> None:
    """Raise NoGradient if the norms cover no parameter, which says nothing about the ground truth."""
    require_shared_parameters(name, of_flow, of_term)
    if all(gradient is None for gradient in of_term):
        raise NoGradient(
            f"loss term {name!r} cannot be weighted by share, because it depends on no trained parameter: "
            "remove the term, or check that its inputs are neither frozen nor detached"
        )


def _completed(chosen: TermConfig, step: int, known: ShareMeasurement) -> ShareMeasurement:
    """Return the state after a complete measurement: zeroed sums and the resulting weight."""
    flow_norm = known.flow_norm
    term_norm = known.term_norm
    batches = known.batches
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
    return ShareMeasurement(weight=chosen.share * flow_norm / term_norm)


def _gradient_norms(of_flow: Gradients, of_term: Gradients) -> Float[Tensor, "2"]:
    """Compute the norms of two gradients over the parameters that both losses depend on."""
    pairs = zip(of_flow, of_term, strict=True)
    shared = [(flow, term) for flow, term in pairs if flow is not None and term is not None]
    squares = [torch.stack([gradient.square().sum() for gradient in pair]) for pair in shared]
    return torch.stack(squares).sum(0).sqrt() if squares else torch.zeros(2)


def gradients_of(loss: Float[Tensor, ""], parameters: Sequence[nn.Parameter]) -> Gradients:
    """Compute a loss's gradient for each parameter, or None for an unused one. The graph is retained."""
    if not loss.requires_grad:
        return [None] * len(parameters)
    return torch.autograd.grad(loss, list(parameters), retain_graph=True, allow_unused=True)
