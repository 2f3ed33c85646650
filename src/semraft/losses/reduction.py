"""Reductions shared by all losses: the masked mean at each iteration, and the weighted sum over iterations.

On a CPU a list of flows is reduced one flow at a time, so that intermediate tensors stay in the cache and are
freed before the next flow. On a GPU it is stacked, which needs a twelfth of the kernel launches for 12
iterations. `iterate_flows` chooses between the two.
"""

from collections.abc import Callable, Iterator, Sequence

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.distributed import is_computed_by_all, mean_over_processes, process_count
from semraft.losses import known_flow, pixel_counts

type Flows = Sequence[Float[Tensor, "B 2 H W"]] | Float[Tensor, "T B 2 H W"] | Float[Tensor, "B 2 H W"]
"""The flow of each iteration in pixels, as a sequence or a stack. A single flow counts as one iteration."""
type Loss = Float[Tensor, ""] | Float[Tensor, " T"]
"""The gamma-weighted sum over iterations, or one value per iteration if gamma is None."""
type PixelValues = tuple[Float[Tensor, " t *pixels"], Bool[Tensor, "*pixels"] | Bool[Tensor, " t *pixels"]]
"""The loss of every pixel for some iterations, and the mask of the pixels that count. The mask is either
shared by these iterations or given for each of them."""
type PixelLoss = Callable[[Float[Tensor, "t B 2 H W"]], PixelValues]
"""A function from the flows of some iterations, in float32 or float64, to their unreduced loss."""


def iterate_flows(flows: Flows) -> Iterator[Float[Tensor, "t B 2 H W"]]:
    """Yield the flows in at least float32: a list on a CPU one flow at a time, and others all at once."""
    if isinstance(flows, Tensor):
        together = [flows[None] if flows.ndim == 4 else flows]  # Four axes are a single flow.
    elif len(flows) > 1 and flows[0].device.type != "cpu":
        together = [torch.stack(list(flows))]
    else:
        together = [flow[None] for flow in flows]
    return (at_least_float32(some) for some in together)


def refinement_means(pixel_loss: PixelLoss, flows: Flows) -> Float[Tensor, " T"]:
    """Compute the masked mean of a per-pixel loss at each iteration.

    In distributed training the mean is over all processes, which exchange the pixel counts of all iterations
    at once. In your own loop, a loss without gradients covers only its own process.
    """
    sums, counts = [], []
    for some in iterate_flows(flows):
        values, mask = pixel_loss(some)
        if restriction := known_flow.CURRENT.get():
            mask = restriction.restrict(mask, values.shape[1:])
        sums.append(torch.where(mask, values, 0).flatten(1).sum(dim=1))
        if mask.ndim == values.ndim:
            counts.append(mask.flatten(1).sum(dim=1))
        elif not counts:
            counts.append(mask.sum())
    return over_counts(torch.cat(sums), torch.cat([count.view(-1) for count in counts]))


def over_refinements(pixel_loss: PixelLoss, flows: Flows, gamma: float | None) -> Loss:
    """Sum the masked means of a per-pixel loss over iterations t with the weights gamma^(N-t)."""
    means = refinement_means(pixel_loss, flows)
    return means if gamma is None else refinement_sum(means, gamma)


def distance_from(
    target: Float[Tensor, "B 2 H W"], known: Bool[Tensor, "B H W"]
) -> Callable[[Float[Tensor, "t B 2 H W"]], Float[Tensor, "t B H W"]]:
    """Return a function that computes the L1 distance of flows from `target`, in pixels.

    Values of `target` outside the mask `known` are not read.
    """
    read = at_least_float32(torch.where(known[:, None], target, 0))
    return lambda flows: (flows - read).abs().sum(dim=2)


def masked_mean(values: Float[Tensor, "*shape"], mask: Bool[Tensor, "*shape"]) -> Float[Tensor, ""]:
    """Compute the mean of `values` where `mask` is true, over the whole batch and all processes.

    An empty mask gives 0 with a zero gradient. Values outside the mask have no effect, even if they are NaN.
    Each process returns its local sum divided by the mean count per process. DDP averages gradients over
    processes, so the result is the gradient of the masked mean of the global batch.
    """
    if restriction := known_flow.CURRENT.get():
        mask = restriction.restrict(mask, values.shape)
    return over_counts(torch.where(mask, values, 0).sum(), mask.sum())


def over_counts(
    sums: Float[Tensor, "*shape"],
    counts: Int64[Tensor, "*shape"] | Int64[Tensor, "1"],
    loss: Tensor | None = None,
) -> Float[Tensor, "*shape"]:
    """Divide sums by their pixel counts, averaged over all processes that compute the loss.

    A micro-batch divides by its fraction of the whole batch's counts. Weighted by that fraction, the results
    of all micro-batches add up to the batch's mean, as plain means over pairs do.

    Args:
        loss: The tensor that has the gradient, if the sums are only factors for it.
    """
    if micro_batch := pixel_counts.CURRENT.get():
        counts = micro_batch.exchange(counts)
        sums = sums / micro_batch.batch_frac
    if not is_computed_by_all(sums if loss is None else loss):
        return sums / counts.to(sums.dtype).clamp(min=1)
    return sums / mean_over_processes(counts.to(sums.dtype)).clamp(min=1 / process_count())


def at_least_float32(values: Float[Tensor, "*shape"]) -> Float[Tensor, "*shape"]:
    """Convert values to float32 unless they are float64. Losses are never computed in half precision."""
    return values if values.dtype == torch.float64 else values.float()


def refinement_sum(values: Float[Tensor, " T"], gamma: float) -> Float[Tensor, ""]:
    """Sum one value per iteration with the weights gamma^(N-t), as in equation 7 of the RAFT paper."""
    weights = gamma ** torch.arange(len(values) - 1, -1, -1, dtype=torch.float32, device=values.device)
    return (values * weights).sum()
