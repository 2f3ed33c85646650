"""The training objective: the sequence loss plus weighted auxiliary terms."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Literal

import torch
from jaxtyping import Bool, Float
from torch import Tensor
from torch.profiler import record_function

from semraft.config import LossConfig, TermConfig
from semraft.losses.arguments import checked_loss
from semraft.losses.auxiliary_term import TermInputs, option_values
from semraft.losses.flow_loss import supervised_pixels, uses_mixture
from semraft.losses.mixture import mixture_values
from semraft.losses.reduction import (
    Flows,
    Loss,
    PixelValues,
    distance_from,
    refinement_means,
    refinement_sum,
)
from semraft.losses.terms import TERMS
from semraft.ops.class_lists import common_lookup, has_other_ids
from semraft.ops.constants import constant
from semraft.ops.kernels.equations import is_built_in
from semraft.ops.kernels.regions import region
from semraft.sample import MAX_FLOW_PX, FlowBatch, Prediction, required, trusted_pixels

Normalize = Literal["valid", "all"]


@dataclass(frozen=True, kw_only=True, slots=True)
class Objective:
    """The total loss, and the unweighted value of each loss at each iteration."""

    total: Float[Tensor, ""]
    values: dict[str, Float[Tensor, " T"]]
    """The values by metric name, such as `flow_loss`. A term that is evaluated once has a single value."""

    def detached(self) -> "Objective":
        """Return a copy that is detached from the autograd graph."""
        values = {name: value.detach() for name, value in self.values.items()}
        return Objective(total=self.total.detach(), values=values)


@checked_loss
def sequence_loss(
    flows: Flows,
    flow_gt: Float[Tensor, "B 2 H W"],
    valid: Bool[Tensor, "B H W"],
    gamma: float | None = 0.8,
    normalize: Normalize = "valid",
    max_flow_px: float = MAX_FLOW_PX,
) -> Loss:
    """Compute RAFT's supervised loss: the L1 flow error in pixels, summed over iterations.

    This is equation 7 of Teed and Deng, ECCV 2020. The original code also averages over the two flow
    components, so it gives half of the value with `normalize="all"`.

    Args:
        flows: One flow (B, 2, H, W) in pixels, or a list or stack with one flow per iteration.
        flow_gt: The ground-truth flow (B, 2, H, W).
        valid: The pixels that have ground truth.
        gamma: The decay of the iteration weights. With None, one value per iteration is returned.
        normalize: Divide by the number of valid pixels, or by the number of all pixels.
        max_flow_px: Ground truth that is at least this long, or not finite, is ignored.

    Examples:
        >>> flow_gt, valid = torch.ones(1, 2, 4, 6), torch.ones(1, 4, 6)
        >>> flows = [torch.zeros(1, 2, 4, 6), flow_gt / 2]
        >>> semraft.losses.sequence_loss(flows, flow_gt, valid, gamma=0.5).item()  # 0.5 * 2 + 1
        2.0
    """
    trusted = trusted_pixels(flow_gt, valid, max_flow_px)
    values = sequence_values(flows, flow_gt, trusted, normalize)
    return values if gamma is None else refinement_sum(values, gamma)


def sequence_values(
    flows: Flows,
    flow_gt: Float[Tensor, "B 2 H W"],
    trusted: Bool[Tensor, "B H W"],
    normalize: Normalize = "valid",
) -> Float[Tensor, " T"]:
    """Compute the unweighted sequence loss of each iteration on the `trusted` pixels."""
    distance = distance_from(flow_gt, trusted)

    def pixel_loss(flows: Float[Tensor, "t B 2 H W"]) -> PixelValues:
        distances = distance(flows)
        if normalize == "all":
            return torch.where(trusted, distances, 0), torch.ones_like(trusted)
        return distances, trusted

    return refinement_means(pixel_loss, flows)


def objective(
    prediction: Prediction,
    batch: FlowBatch,
    config: LossConfig,
    weights: Mapping[str, float | Float[Tensor, ""]] | None = None,
    *,
    with_flow_loss: bool = True,
) -> Objective:
    """Compute the flow loss plus the weighted terms, each summed over iterations with the gamma weights.

    A term without a weight is computed and reported, but does not affect training.

    Args:
        weights: The weights of the terms that have one in this step. Default: the configured weights.
        with_flow_loss: If False, compute only the terms, as a run with frozen flow does.
    """
    trusted = batch.trusted(config.max_flow_px)
    total = batch.flow.new_zeros(())
    values = {}
    if with_flow_loss:
        with record_function("flow loss"):
            supervised = supervised_pixels(batch, config)
            target = batch.flow, supervised, config.normalize
            if uses_mixture(prediction, config):
                mixtures = required(prediction.mixtures)
                values["flow_loss"] = region(mixture_values)(prediction.flows, mixtures, *target)
            else:
                values["flow_loss"] = region(sequence_values)(prediction.flows, *target)
            total = refinement_sum(values["flow_loss"], config.gamma)
    for term_config in config.terms:
        term = TERMS[term_config.name]
        weight = (term_config.weight or None) if weights is None else weights.get(term_config.name)
        # A term with a `share` needs a gradient while its weight is still unknown, to measure that weight.
        has_gradient = torch.is_grad_enabled() and (weight is not None or term_config.share is not None)
        with record_function(term_config.name), torch.set_grad_enabled(has_gradient):
            values[term.scalar] = term_values(term_config, prediction, batch, trusted, config)
            if weight is not None:
                total = total + weighted(weight, refinement_sum(values[term.scalar], config.gamma))
    return Objective(total=total, values=values)


def weighted(weight: float | Float[Tensor, ""], loss: Float[Tensor, ""]) -> Float[Tensor, ""]:
    """Multiply a loss by its weight, in the type of the loss."""
    return (weight.to(loss.dtype) if isinstance(weight, Tensor) else weight) * loss


def term_values(
    config: TermConfig,
    prediction: Prediction,
    batch: FlowBatch,
    trusted: Bool[Tensor, "B H W"],
    loss: LossConfig | None = None,
) -> Float[Tensor, " N"]:
    """Compute the unweighted values of a term, one per iteration or a single one. See `term_inputs`."""
    inputs = term_inputs(config, prediction, batch, trusted, loss)
    options = option_values(inputs.term, config) if config.options else {}
    compute = inputs.term.values
    return (region(compute) if is_built_in(compute) else compute)(inputs, **options)


def term_inputs(
    config: TermConfig,
    prediction: Prediction,
    batch: FlowBatch,
    trusted: Bool[Tensor, "B H W"],
    loss: LossConfig | None = None,
) -> TermInputs:
    """Collect the inputs of a term, with the labels that the option `labels` selects.

    Args:
        loss: The settings of the run's flow loss. Default: those of `LossConfig()`.
    """
    term = TERMS[config.name]
    if config.labels == "decoder":  # The decoder receives no gradient from this.
        logits = required(prediction.segmentation1), required(prediction.segmentation2)
        labels1, labels2 = (frame_logits.detach().argmax(dim=1) for frame_logits in logits)
        if has_other_ids(prediction.classes):
            batch = replace(batch, class_ids1=labels1, class_ids2=labels2, classes=prediction.classes)
            lookup = constant(tuple(common_lookup(prediction.classes).tolist()), labels1.device)
            labels1, labels2 = lookup[labels1], lookup[labels2]
        batch = replace(batch, labels1=labels1, labels2=labels2, instances1=None, instances2=None)
    elif config.labels == "none" and not term.weights_flow_loss:
        zeros = torch.zeros_like(batch.valid, dtype=torch.int64)
        batch = replace(batch, labels1=zeros, labels2=zeros, instances1=zeros, instances2=zeros)
        batch = replace(batch, class_ids1=None, class_ids2=None)
    return TermInputs(
        prediction=prediction,
        batch=batch,
        config=config,
        term=term,
        trusted=trusted,
        flows=list(prediction.flows),
        loss=loss or LossConfig(),
    )
