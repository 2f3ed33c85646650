"""Gradient surgery, which limits the gradients of auxiliary terms so that they cannot undo the flow loss.

A term can only do harm on the parameters that it shares with the flow loss (encoders, update block and
upsampler). These are treated as one vector. Parameters that only the term depends on, such as its head,
receive the full gradient. The gradient of the flow loss is never changed, and terms do not affect each other.

`--loss.combine sum` without `--loss.share-cap` needs no surgery, and takes one backward pass of the total
loss.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.linalg import vector_norm

from semraft.config import LossConfig
from semraft.distributed import mean_over_processes, process_count
from semraft.losses.objective import Objective
from semraft.losses.reduction import refinement_sum
from semraft.losses.shares import Gradients, gradients_of
from semraft.losses.terms import TERMS

TINY = torch.finfo(torch.float32).tiny
"""The lower bound on denominators, which avoids a division by a norm of 0."""
SEPARABLE = 1e-4
"""The relative size below which a difference of two gradients counts as rounding error. That error is up to
8e-6 of the first gradient's norm in float32, and 1.4e-2 in bfloat16."""


@dataclass(frozen=True, kw_only=True, slots=True)
class StepGradients:
    """The components of a step's gradient. The gradients of the losses include the loss scale."""

    flow: Gradients = ()
    """The flow loss's gradient for each trained parameter. It is empty if the losses were not separated."""
    terms: Mapping[str, Gradients] = field(default_factory=dict)
    """The weighted gradient before surgery of each term with a nonzero weight."""
    kept_frac: Mapping[str, Float[Tensor, ""]] = field(default_factory=dict)
    """The fraction of each term's gradient norm on the shared parameters that surgery kept, or 0 if the
    gradient is not finite. It is empty without surgery."""
    loss_scale: Float[Tensor, ""] | None = None
    """The factor of the gradient scaler, or None if the losses were not separated."""
    norm: Float[Tensor, ""]
    """The norm of the total gradient before clipping, without the loss scale."""


def constrain(
    flow: Float[Tensor, " N"], term: Float[Tensor, " N"], config: LossConfig
) -> Float[Tensor, " N"]:
    """Apply the configured surgery to a term's gradient on the shared parameters.

    `combine="gate"` keeps the gradient if its cosine with the flow gradient is not negative, and otherwise
    sets it to 0. This is the unweighted version of Du et al., "Adapting Auxiliary Losses Using Gradient
    Similarity", arXiv 1812.02224, 2018, except that a cosine of 0 keeps the whole gradient instead of half.

    `combine="project"` removes the component that opposes the flow gradient, as in PCGrad (Yu et al.,
    "Gradient Surgery for Multi-Task Learning", NeurIPS 2020). Unlike in the paper, only the auxiliary
    gradient is projected, and only onto the flow gradient.

    `share_cap` then limits the norm to that multiple of the flow gradient's norm. In a batch without ground
    truth the flow gradient is 0, so the term's gradient becomes 0 too.
    """
    if config.combine == "gate":
        # Multiply instead of using `where`, so that a NaN stops the run or lowers the loss scale.
        term = term * (torch.dot(flow, term) >= 0)
    if config.combine == "project":
        direction: Tensor = flow / vector_norm(flow).clamp(min=TINY)
        term = term - torch.dot(direction, term).clamp(max=0) * direction
    if config.share_cap > 0:
        largest = config.share_cap * vector_norm(flow)
        term = term * torch.clamp(largest / vector_norm(term).clamp(min=TINY), max=1)
    return term


def combine(
    flow: Gradients, terms: Mapping[str, Gradients], config: LossConfig
) -> tuple[list[Tensor | None], dict[str, Float[Tensor, ""]]]:
    """Add each term's gradient after surgery to the flow gradient. Also return `StepGradients.kept_frac`.

    The returned tensors share no memory with each other or with the arguments.
    """
    total = [None if gradient is None else gradient.clone() for gradient in flow]
    kept_frac = {}
    for name, term in terms.items():
        both = [(f, t) for f, t in zip(flow, term, strict=True) if f is not None and t is not None]
        parts: Iterator[Tensor] = iter(())
        if both:
            of_flow, of_term = (
                torch.cat([gradient.flatten() for gradient in of_loss]) for of_loss in zip(*both, strict=True)
            )
            left = constrain(of_flow, of_term, config)
            kept_frac[name] = (vector_norm(left) / vector_norm(of_term).clamp(min=TINY)).nan_to_num(0)
            parts = iter(torch.split(left, [t.numel() for _, t in both]))
        for number, (f, t) in enumerate(zip(flow, term, strict=True)):
            so_far = total[number]
            if t is not None:
                counting = t if f is None else next(parts).view_as(t)
                total[number] = counting.clone() if so_far is None else so_far + counting
    return total, kept_frac


def flow_gradient(total: Gradients, terms: Mapping[str, Gradients]) -> Gradients:
    """Recover the flow gradient of a plain sum by subtracting the terms' gradients from a copy of the total.

    A result below SEPARABLE times the total is set to 0, so that a batch without ground truth has no flow
    gradient.
    """
    flow = [None if gradient is None else gradient.clone() for gradient in total]
    for term in terms.values():
        both = zip(flow, term, strict=True)
        flow = [rest if rest is None or part is None else rest - part for rest, part in both]
    if terms:
        is_rounding = _length(flow) < SEPARABLE * _length(total)  # Kept as a tensor to avoid a device sync.
        flow = [None if rest is None else torch.where(is_rounding, 0, rest) for rest in flow]
    return flow


def term_gradients(
    losses: Objective,
    weights: Mapping[str, float],
    parameters: Sequence[nn.Parameter],
    config: LossConfig,
    scale: Callable[[Tensor], Tensor],
) -> dict[str, Gradients]:
    """Compute the weighted gradient of each term with a nonzero weight. The autograd graph is retained.

    Args:
        scale: The `scale` method of the gradient scaler. The returned gradients include its factor.
    """
    gradients_by_term = {}
    for name in (chosen.name for chosen in config.terms if weights[chosen.name] != 0):
        loss = weights[name] * refinement_sum(losses.values[TERMS[name].scalar], config.gamma)
        gradients_by_term[name] = batch_gradients(scale(loss), parameters)
    return gradients_by_term


def batch_gradients(loss: Float[Tensor, ""], parameters: Sequence[nn.Parameter]) -> Gradients:
    """Compute the gradients of a loss for the global batch, by averaging `gradients_of` over all processes.

    Averaging comes before any surgery, so all processes make the decision that a single process would make.
    """
    local_gradients = gradients_of(loss, parameters)
    if process_count() == 1:
        return local_gradients
    # A term may be unused in one process. Every process therefore sends tensors of the same shapes, and a
    # flag for each parameter that has a gradient.
    reached = torch.tensor([float(gradient is not None) for gradient in local_gradients], device=loss.device)
    sent = [
        torch.zeros_like(parameter).flatten() if gradient is None else gradient.flatten()
        for parameter, gradient in zip(parameters, local_gradients, strict=True)
    ]
    mean = mean_over_processes(torch.cat([*sent, reached]))
    sizes = [*(parameter.numel() for parameter in parameters), len(parameters)]
    *parts, reached = torch.split(mean, sizes)
    return [
        part.view_as(parameter) if somewhere else None
        for part, parameter, somewhere in zip(parts, parameters, reached.tolist(), strict=True)
    ]


def _length(gradients: Gradients) -> Float[Tensor, ""]:
    return torch.nn.utils.get_total_norm([gradient for gradient in gradients if gradient is not None])
