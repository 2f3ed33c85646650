"""The loss of the mask head, and a faster way to its gradient."""

from functools import partial
from typing import NamedTuple

import numpy as np
import torch
from benchmarks.results.mask_head import kernels
from benchmarks.results.mask_head.crops import Crop
from torch import Tensor
from torch.nn import functional as F

from semraft.losses import semantic_smoothness_v1
from semraft.models.encoder import STRIDE
from semraft.models.update import MaskHead, upsample_convex
from semraft.ops.kernels.conv2d import convolve_once
from semraft.sample import IGNORE_LABEL
from semraft.system.threads import thread_pool
from semraft.training.faults.half_softmax import SCALED_GRADIENT, upsample_with_half_softmax


class Objective(NamedTuple):
    """What a run minimizes. The defaults follow the original study's runs that diverged."""

    v1_weight: float = 1.0
    is_half: bool = True
    factor: float = 1.0


def compute_loss(head: MaskHead, crop: Crop, objective: Objective) -> Tensor:
    """Return the flow loss plus V1. As in the original study, both are averaged over all pixels."""
    upsample = upsample_with_half_softmax if objective.is_half else upsample_convex
    flow = upsample(crop.cells, objective.factor * head.layers(crop.hidden))
    flow_loss = ((flow - crop.truth).abs().sum(dim=1) * crop.valid).mean()
    labels = crop.labels1.long()
    counted = select_v1_pixels(crop)
    v1 = counted.to(flow.dtype).mean() * semantic_smoothness_v1(flow, labels, labels, counted)
    return flow_loss + objective.v1_weight * v1


def select_v1_pixels(crop: Crop) -> Tensor:
    """Return the pixels that V1 counts."""
    return crop.valid & (crop.labels1 == crop.labels2) & (crop.labels1 != IGNORE_LABEL)


def set_gradient(head: MaskHead, batch: list[Crop], objective: Objective, threads: int = 1) -> None:
    """Give the head the gradient of the batch's mean `compute_loss`, faster than autograd does.

    The crops' gradients are added in their order, so the result does not depend on `threads`.
    """
    differentiate = partial(_differentiate_head, head, objective=objective, batch_size=len(batch))
    gradients = thread_pool(threads).map(differentiate, batch)
    for parameter, *parts in zip(head.parameters(), *gradients, strict=True):
        parameter.grad = sum(parts).view_as(parameter).contiguous()


def _differentiate_head(head: MaskHead, crop: Crop, objective: Objective, batch_size: int) -> list[Tensor]:
    """Return one crop's part of each parameter's gradient."""
    first, _, last = head.layers
    matrix = objective.factor * last.weight.detach().flatten(1).numpy()
    bias = objective.factor * last.bias.detach().numpy()
    features = convolve_once(crop.hidden, first.weight, first.bias.detach())
    pixels = features.detach().permute(0, 2, 3, 1).numpy().reshape(-1, last.in_channels)
    locations = _find_used_locations(crop.valid[0].numpy())
    rows = kernels.gather_rectified(pixels, locations)

    # NumPy multiplies matrices faster than torch on AMD's processors.
    logits_grad, bias_grad = _differentiate_logits(
        rows @ matrix.T, bias, locations, crop, objective, batch_size
    )
    matrix_grad = logits_grad.T @ rows

    pixels_grad = np.zeros_like(pixels)
    first_bias_grad = kernels.scatter_rectified(logits_grad @ matrix, rows, locations, pixels_grad)
    features_grad = torch.from_numpy(pixels_grad).view(1, *features.shape[2:], -1).permute(0, 3, 1, 2)
    (first_grad,) = torch.autograd.grad(features, first.weight, features_grad)
    others = (first_bias_grad, objective.factor * matrix_grad, objective.factor * bias_grad)
    return [first_grad, *map(torch.from_numpy, others)]


def _find_used_locations(valid: np.ndarray) -> np.ndarray:
    """Return the flat indices of the locations with a valid pixel, or with its left or upper neighbor."""
    is_used = valid.copy()
    is_used[:-1] |= valid[1:]
    is_used[:, :-1] |= valid[:, 1:]
    in_rows = is_used.reshape(-1, STRIDE, valid.shape[1]).any(axis=1)
    return np.flatnonzero(in_rows.reshape(-1, STRIDE).any(axis=1))


def _differentiate_logits(
    logits: np.ndarray,
    bias: np.ndarray,
    locations: np.ndarray,
    crop: Crop,
    objective: Objective,
    batch_size: int,
) -> tuple[np.ndarray, np.ndarray]:
    """Return the gradients of the logits and of their bias. `logits` lacks the bias, and is overwritten."""
    neighbors = F.unfold(crop.cells, 3, padding=1)[0].T.contiguous().view(-1, 2, 9).numpy()
    flow = np.zeros(crop.truth.shape[1:], np.float32)
    kernels.upsample(logits, bias, locations, neighbors, objective.is_half, flow)

    targets = (part[0].numpy() for part in (crop.truth, crop.valid, crop.labels1, select_v1_pixels(crop)))
    flow_grad = kernels.differentiate_loss(flow, *targets, np.float32(objective.v1_weight))

    # This power of two stands for the gradient scaler, and keeps the products in the range of float16.
    per_pixel = 1 / (crop.valid.numel() * batch_size)
    largest = per_pixel * (1 + 4 * objective.v1_weight) * crop.cells.abs().sum(dim=1).max().item()
    scale = 2.0 ** np.floor(np.log2(SCALED_GRADIENT / max(largest, 1e-20)))
    flow_grad *= np.float32(per_pixel * scale)
    bias_grad = kernels.differentiate_upsampling(
        logits, locations, neighbors, objective.is_half, flow_grad, 1 / scale
    )
    return logits, bias_grad
