"""Gradient surgery, which limits the gradients of auxiliary terms so that they cannot undo the flow loss.

A term can only do harm on the parameters that it shares with the flow loss (encoders, update block and
upsampler). These are treated as one vector. Parameters that only the term depends on, such as its head,
receive the full gradient. The gradient of the flow loss is never changed, and terms do not affect each other.

`--loss.combine sum` without `--loss.share-cap` needs no surgery, and takes one backward pass of the total
loss.
"""

from collections.abc import Iterator, Mapping, Sequence

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.linalg import vector_norm

from semraft.config import LossConfig
from semraft.distributed import mean_over_processes, process_count
from semraft.losses.shares import Gradients, gradients_of

TINY = torch.finfo(torch.float32).tiny
"""The lower bound on denominators, which avoids a division by a norm of 0."""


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
    """Add each term's gradient after surgery to the flow gradient.

    Returns:
        The sums, which share no memory with each other or with the arguments, and the fraction of each term's
        norm on the shared parameters that remains. That fraction is 0 for a gradient that is not finite.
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


def add_gradients(earlier: Gradients, gradients: Gradients) -> Gradients:
    """Add the gradients of a loss for two micro-batches. `earlier` is empty for the first one."""
    if not earlier:
        return gradients
    pairs = zip(earlier, gradients, strict=True)
    return [new if old is None else old if new is None else old + new for old, new in pairs]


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
