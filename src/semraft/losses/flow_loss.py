"""Which flow loss a run uses, on which pixels, and its value at each of them."""

from collections.abc import Iterator, Sequence

import torch
from jaxtyping import Bool, Float
from torch import Tensor

from semraft.config import LossConfig
from semraft.losses.reduction import Flows, at_least_float32, distance_from, iterate_flows
from semraft.ops.mixture import negative_log_likelihood
from semraft.sample import FlowBatch, Prediction, required


def supervised_pixels(batch: FlowBatch, config: LossConfig) -> Bool[Tensor, "B H W"]:
    """Return the pixels of the flow loss: all trusted pixels, or only those that are visible in frame 2."""
    trusted = batch.trusted(config.max_flow_px)
    if config.occluded == "keep":
        return trusted
    if batch.occluded1 is not None:
        return trusted & ~batch.occluded1
    return trusted & required(batch.valid_noc)  # `check_terms` has checked that one of the fields exists.


def uses_mixture(prediction: Prediction, config: LossConfig) -> bool:
    """Return whether the flow loss of a prediction is `laplace-mixture`, and not `l1`."""
    return config.flow == "laplace-mixture" or (config.flow == "auto" and prediction.mixtures is not None)


def pixel_losses(
    flows: Flows,
    mixtures: Sequence[Tensor] | Tensor | None,
    flow_gt: Float[Tensor, "B 2 H W"],
    known: Bool[Tensor, "B H W"],
) -> Iterator[Float[Tensor, "t B H W"]]:
    """Yield each pixel's L1 error, or its loss under the `mixtures`, for some iterations at a time.

    The ground truth outside the mask `known` is not read, and the values there have no meaning.
    """
    if mixtures is None:
        yield from map(distance_from(flow_gt, known), iterate_flows(flows))
        return
    if len(mixtures) != len(flows):
        raise ValueError(f"mixtures: expected one for each of the {len(flows)} flows, got {len(mixtures)}")
    target = at_least_float32(torch.where(known[:, None], flow_gt, 0))
    for flow, mixture in zip(flows, mixtures, strict=True):
        yield negative_log_likelihood(flow - target, at_least_float32(mixture))[None]
