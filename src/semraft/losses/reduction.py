"""Reduction of every loss: the masked mean at each refinement, and the weighted sum over refinements.

On a CPU the flows of the refinements come as a list and are reduced one after another: the tensors made from
one flow are still in the cache when they are read, and freed before the next. On a GPU the flows come
stacked, for a twelfth of the launches. `stack_unless_cpu` chooses.
"""

from collections.abc import Callable, Iterator, Sequence

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft import distributed
from semraft.distributed import mean_over_processes, process_count

Flows = Sequence[Float[Tensor, "B 2 H W"]] | Float[Tensor, "T B 2 H W"] | Float[Tensor, "B 2 H W"]
"""The flow after each refinement, in pixels."""
Loss = Float[Tensor, ""] | Float[Tensor, " T"]
"""The sum over refinements, weighted by gamma; without a gamma (None) the value after each refinement."""
PixelValues = tuple[Float[Tensor, " t *pixels"], Bool[Tensor, "*pixels"] | Bool[Tensor, " t *pixels"]]
"""The loss of every pixel at some refinements, and the mask of the pixels that count: one for all of these
refinements, or one for each."""
PixelLoss = Callable[[Float[Tensor, "t B 2 H W"]], PixelValues]
"""A loss before its reduction, as a function of the flow at some refinements, at least in float32."""


def stack_unless_cpu(flows: Sequence[Float[Tensor, "B 2 H W"]]) -> Flows:
    """The flows as a list on the CPU, else stacked: see the module's description."""
    return flows if flows[0].device.type == "cpu" else torch.stack(list(flows))


def iterate_flows(flows: Flows) -> Iterator[Float[Tensor, "t B 2 H W"]]:
    """Stacked flows at once, flows of a list one by one; at least in float32."""
    if isinstance(flows, Tensor) and flows.ndim == 4:  # A single flow, not a stack.
        flows = [flows]
    together = [flows] if isinstance(flows, Tensor) else (flow[None] for flow in flows)
    return (at_least_float32(some) for some in together)


def refinement_means(pixel_loss: PixelLoss, flows: Flows) -> Float[Tensor, " T"]:
    """`masked_mean` of a loss at each refinement; processes exchange all counts at once."""
    sums, counts = [], []
    for some in iterate_flows(flows):
        values, mask = pixel_loss(some)
        sums.append(torch.where(mask, values, 0).flatten(1).sum(dim=1))
        if mask.ndim == values.ndim:
            counts.append(mask.flatten(1).sum(dim=1))
        elif not counts:
            counts.append(mask.sum())
    return over_counts(torch.cat(sums), torch.cat([count.view(-1) for count in counts]))


def over_refinements(pixel_loss: PixelLoss, flows: Flows, gamma: float | None) -> Loss:
    """sum_t gamma^(N-t) of the masked mean of a loss at refinement t."""
    means = refinement_means(pixel_loss, flows)
    return means if gamma is None else refinement_sum(means, gamma)


def distance_from(
    target: Float[Tensor, "B 2 H W"], known: Bool[Tensor, "B H W"]
) -> Callable[[Float[Tensor, "t B 2 H W"]], Float[Tensor, "t B H W"]]:
    """A function that gives |F_t - F|_1 in pixels; what is not `known` of the target F is not read."""
    read = at_least_float32(torch.where(known[:, None], target, 0))
    return lambda flows: (flows - read).abs().sum(dim=2)


def masked_mean(values: Float[Tensor, "*shape"], mask: Bool[Tensor, "*shape"]) -> Float[Tensor, ""]:
    """Mean of `values` where `mask` is True, over the whole batch and over all processes.

    An empty mask gives 0 with a zero gradient; values outside the mask, NaN included, change nothing. Each
    process returns its own sum divided by the mean count per process: the average over processes, which DDP
    makes of gradients, is then the masked mean of the global batch.
    """
    return over_counts(torch.where(mask, values, 0).sum(), mask.sum())


def over_counts(
    sums: Float[Tensor, "*shape"], counts: Int64[Tensor, "*shape"] | Int64[Tensor, "1"]
) -> Float[Tensor, "*shape"]:
    """Sums divided by the mean of the counts over all processes."""
    return sums / mean_over_processes(counts.to(sums.dtype)).clamp(min=1 / process_count())


def at_least_float32(values: Float[Tensor, "*shape"]) -> Float[Tensor, "*shape"]:
    """Values as float32, the precision of every loss, whatever that of the network; float64 stays."""
    return values if values.dtype == torch.float64 else values.float()


def refinement_sum(values: Float[Tensor, " T"], gamma: float) -> Float[Tensor, ""]:
    """Sum of one value per refinement, weighted by gamma^(N-t): the last has weight 1 (RAFT, equation 7)."""
    weights = gamma ** torch.arange(len(values) - 1, -1, -1, dtype=torch.float32, device=values.device)
    return (values * weights).sum()


# Names of release 0.1.0.
Item, gathered = distributed.Item, distributed.gathered
largest_over_processes = distributed.largest_over_processes
quickest = stack_unless_cpu
in_turn = iterate_flows
