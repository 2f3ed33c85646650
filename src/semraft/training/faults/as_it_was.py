"""The resizing, masking and averaging of the original study's code, bugs included (docs/findings.md)."""

import dataclasses
from collections.abc import Mapping
from typing import Any

import cv2
import numpy as np
import torch
from jaxtyping import Bool, Float, Shaped
from torch import Tensor

from semraft.config import LossConfig
from semraft.data.augment import GREY, resize
from semraft.losses.flow_loss import supervised_pixels
from semraft.losses.objective import Objective, objective, term_inputs, weighted
from semraft.losses.reduction import distance_from, iterate_flows, refinement_sum
from semraft.losses.terms import TERMS
from semraft.ops.classes import CLASSES
from semraft.ops.kernels.regions import region
from semraft.sample import IGNORE_LABEL, FlowBatch, FlowSample, Prediction

NOTHING_PX = {"as-zero": 0.0, "as-65504": 65504.0}
"""The placeholder for unknown flow during a resize, by alteration. 65504 is the largest float16."""


def resize_as_it_was(altered: frozenset[str], sample: FlowSample, crop: tuple[int, int]) -> FlowSample:
    """Apply `resize` with the flow and label alterations in `altered`. Sparse flow is never interpolated."""
    changes: dict[str, Any] = {}
    for flow, valid, labels in (("flow", "valid", "labels1"), ("backward_flow", "backward_valid", "labels2")):
        for nothing_px in (px for name, px in NOTHING_PX.items() if name in altered and not sample.sparse):
            if getattr(sample, flow) is not None:
                blended = _blended(getattr(sample, flow), getattr(sample, valid), crop, nothing_px)
                changes[flow], changes[valid] = blended
        if "grey-labels" in altered and getattr(sample, labels) is not None:
            changes[labels] = LABEL_OF_GREY[bilinear(GREY_OF_LABEL[getattr(sample, labels)], crop)]
    return dataclasses.replace(resize(sample, crop), **changes)


def objective_as_it_was(
    altered: frozenset[str],
    prediction: Prediction,
    batch: FlowBatch,
    config: LossConfig,
    weights: Mapping[str, Tensor],
) -> Objective:
    """Compute `objective` with the masking and averaging alterations in `altered`."""
    values = objective(prediction, batch, config, weights).values
    if "broadcast-flow-mask" in altered:
        values["flow_loss"] = region(broadcast_flow_values)(prediction, batch, config)
    if altered & {"v1-broadcast-mask", "v1-mean-all"} and "semantic_loss" in values:
        values["semantic_loss"] = region(v1_values)(altered, prediction, batch, config)
    total = refinement_sum(values["flow_loss"], config.gamma)
    for name, weight in weights.items():
        total = total + weighted(weight, refinement_sum(values[TERMS[name].scalar], config.gamma))
    return Objective(total=total, values=values)


def broadcast_flow_values(
    prediction: Prediction, batch: FlowBatch, config: LossConfig
) -> Float[Tensor, " T"]:
    """Compute the flow loss per iteration, with a `B 1 H W` mask wrongly broadcast against `B H W` errors.

    Every sample is summed under every sample's mask and divided by the number of valid pixels, which gives
    about B times the flow loss. A pixel that is valid only in another sample gets the target 0.
    """
    supervised = supervised_pixels(batch, config)
    distance = distance_from(batch.flow, supervised)
    of_all = torch.cat([distance(flows).sum(dim=1) for flows in iterate_flows(prediction.flows)])
    masks = supervised.sum(dim=0)
    return (of_all * masks).sum(dim=(1, 2)) / masks.sum().clamp(min=1)


def v1_values(
    altered: frozenset[str], prediction: Prediction, batch: FlowBatch, config: LossConfig
) -> Float[Tensor, " T"]:
    """Compute the V1 loss per iteration, with the mask or the mean of the original code."""
    (chosen,) = (term for term in config.terms if term.name == "semantic-v1")
    trusted = batch.trusted(config.max_flow_px)
    inputs = term_inputs(chosen, prediction, batch, trusted)
    labels = inputs.labels1
    counted = trusted & (labels != IGNORE_LABEL)  # `B H W`, or `B B H W` after the wrong broadcast below.
    counted = counted & (inputs.acting[:, None] if "v1-broadcast-mask" in altered else inputs.acting)
    counted = counted[..., 1:, 1:]
    together = labels[:, 1:, 1:] == labels[:, :-1, 1:], labels[:, 1:, 1:] == labels[:, 1:, :-1]
    values = []
    for flows in iterate_flows(inputs.flows):
        here = flows[..., 1:, 1:]
        steps = here - flows[..., :-1, 1:], here - flows[..., 1:, :-1]
        sizes = [
            torch.where(same, step.abs().sum(dim=2), 0) for same, step in zip(together, steps, strict=True)
        ]
        roughness = (sizes[0] + sizes[1])[(slice(None), *(None,) * (counted.ndim - 3))]
        values.append(torch.where(counted, roughness, 0).flatten(1).sum(dim=1))
    if "v1-mean-all" in altered:
        return torch.cat(values) / counted.numel()
    if chosen.options.get("normalize") == "valid":  # The broadcast has counted every sample B times.
        return torch.cat(values) / (len(trusted) * trusted.sum()).clamp(min=1)
    return torch.cat(values) / counted.sum().clamp(min=1)


def _blended(
    flow: Float[np.ndarray, "h w 2"], valid: Bool[np.ndarray, "h w"], crop: tuple[int, int], nothing_px: float
) -> tuple[Float[np.ndarray, "H W 2"], Bool[np.ndarray, "H W"]]:
    """Resize flow bilinearly, filling unknown flow with `nothing_px`. A pixel is valid if any source is."""
    filled = np.where(valid[..., None], flow, np.float32(nothing_px))
    known = bilinear(valid.astype(np.float32), crop) > 0
    factors = np.array([crop[1] / valid.shape[1], crop[0] / valid.shape[0]], np.float32)
    return np.where(known[..., None], bilinear(filled, crop) * factors, np.float32(0)), known


def bilinear(
    array: Shaped[np.ndarray, "h w *channels"], crop: tuple[int, int]
) -> Shaped[np.ndarray, "H W *channels"]:
    """Resize an array to the size `crop` with bilinear interpolation."""
    return np.asarray(cv2.resize(array, crop[::-1], interpolation=cv2.INTER_LINEAR))


_GREYS = [round(float(GREY @ entry.color)) for entry in CLASSES]
GREY_OF_LABEL = np.array([*_GREYS, *(level for level in range(1, 256) if level not in _GREYS), 0], np.uint8)
LABEL_OF_GREY = GREY_OF_LABEL.argsort().astype(np.uint8)
"""Lookup tables between labels and the gray levels of their colors. Any other level is a separate label.

Ignored pixels map to black and back, as in the datasets' palettes. All common classes have distinct levels.
"""
