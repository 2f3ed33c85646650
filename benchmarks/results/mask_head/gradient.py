"""The loss of the mask head, and a faster way to its gradient."""

from typing import NamedTuple

import numpy as np
import torch
from benchmarks.results.mask_head import kernels
from benchmarks.results.mask_head.crops import Crop
from torch import Tensor
from torch.nn import functional as F

from semraft.losses import semantic_smoothness_v1
from semraft.models.update import MaskHead, upsample_convex
from semraft.ops.kernels.cpu import fused_winograd
from semraft.ops.kernels.cpu.panels import to_pixels
from semraft.sample import IGNORE_LABEL
from semraft.studies.experiments.faults.half_softmax import SCALED_GRADIENT, upsample_with_half_softmax


class Objective(NamedTuple):
    """What a run minimizes. The defaults follow the original study's runs that diverged."""

    v1_weight: float = 1.0
    has_labels: bool = True
    is_half: bool = True
    factor: float = 1.0


def compute_loss(head: MaskHead, crop: Crop, objective: Objective) -> Tensor:
    """Return the flow loss plus V1. As in the original study, both are averaged over all pixels."""
    upsample = upsample_with_half_softmax if objective.is_half else upsample_convex
    flow = upsample(crop.cells, objective.factor * head.layers(crop.hidden))
    flow_loss = ((flow - crop.truth).abs().sum(dim=1) * crop.valid).mean()
    labels, counted = select_v1_pixels(crop, objective)
    v1 = counted.to(flow.dtype).mean() * semantic_smoothness_v1(flow, labels.long(), labels.long(), counted)
    return flow_loss + objective.v1_weight * v1


def select_v1_pixels(crop: Crop, objective: Objective) -> tuple[Tensor, Tensor]:
    """Return V1's classes and the pixels that it counts. Its control sees a single class."""
    if not objective.has_labels:
        return torch.zeros_like(crop.labels1), crop.valid
    return crop.labels1, crop.valid & (crop.labels1 == crop.labels2) & (crop.labels1 != IGNORE_LABEL)


def set_gradient(head: MaskHead, batch: list[Crop], objective: Objective) -> None:
    """Give the head the gradient of the batch's mean `compute_loss`, faster than autograd does."""
    first, _, last = head.layers
    matrix = objective.factor * last.weight.detach().flatten(1).numpy()
    bias = objective.factor * last.bias.detach().numpy()
    of_matrix = np.zeros_like(matrix)
    of_bias = np.zeros_like(bias)
    head.zero_grad()
    for crop in batch:
        features = fused_winograd.convolve_with_gradients(crop.hidden, first.weight, first.bias).relu_()
        pixels = to_pixels(features)
        rows = pixels.reshape(-1, last.in_channels)
        # NumPy multiplies matrices faster than torch on AMD's processors.
        of_logits = _differentiate(rows @ matrix.T, bias, crop, objective, len(batch))
        of_matrix += of_logits.T @ rows
        of_bias += np.ones(len(rows), np.float32) @ of_logits
        features.backward(torch.from_numpy(of_logits @ matrix).view(pixels.shape).permute(0, 3, 1, 2))
    last.weight.grad = objective.factor * torch.from_numpy(of_matrix).view_as(last.weight)
    last.bias.grad = objective.factor * torch.from_numpy(of_bias)


def _differentiate(
    logits: np.ndarray, bias: np.ndarray, crop: Crop, objective: Objective, batch_size: int
) -> np.ndarray:
    """Overwrite the logits of a crop, which lack their bias, with their gradient."""
    neighbors = F.unfold(crop.cells, 3, padding=1)[0].T.contiguous().view(-1, 2, 9).numpy()
    flow = np.empty(crop.truth.shape[1:], np.float32)
    kernels.upsample(logits, bias, neighbors, objective.is_half, flow)

    labels, counted = select_v1_pixels(crop, objective)
    targets = (part[0].numpy() for part in (crop.truth, crop.valid, labels, counted))
    of_flow = kernels.differentiate_loss(flow, *targets, np.float32(objective.v1_weight))

    # This power of two stands for the gradient scaler, and keeps the products in the range of float16.
    per_pixel = 1 / (crop.valid.numel() * batch_size)
    largest = per_pixel * (1 + 4 * objective.v1_weight) * crop.cells.abs().sum(dim=1).max().item()
    scale = 2.0 ** np.floor(np.log2(SCALED_GRADIENT / max(largest, 1e-20)))
    of_flow *= np.float32(per_pixel * scale)
    kernels.differentiate_upsampling(logits, neighbors, objective.is_half, of_flow, 1 / scale)
    return logits
