"""Masks of the pixels of frame 1 that are not visible in frame 2, from flow, labels or an occlusion head."""

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.ops.bounds import in_frame
from semraft.ops.warp import target, warp
from semraft.sample import IGNORE_LABEL

RELATIVE_TOLERANCE = 0.01
"""The coefficient a1: the allowed squared mismatch, relative to the squared magnitudes of the two flows."""
ABSOLUTE_TOLERANCE_PX2 = 0.5
"""The constant a2: the mismatch that is always allowed, in squared pixels."""
PREDICTED_LOGIT = 0.0
"""A pixel is occluded if its logit is above this value, which corresponds to a probability of 0.5."""


@torch.no_grad()
def forward_backward(
    flow: Float[Tensor, "B 2 H W"], backward_flow: Float[Tensor, "B 2 H W"]
) -> Bool[Tensor, "B H W"]:
    """Find the occluded pixels of frame 1 with the forward-backward consistency check.

    A pixel p is occluded if |F + B(p+F)|^2 > a1 (|F|^2 + |B(p+F)|^2) + a2, where the backward flow B is
    sampled bilinearly (Sundaram et al., ECCV 2010; UnFlow, AAAI 2018). Pixels that leave the frame are not
    included; combine the result with `out_of_frame` for the full occlusion mask. The result is not
    differentiable.
    """
    returned, seen = warp(backward_flow, flow)
    gap = (flow + returned).square().sum(1)
    lengths = flow.square().sum(1) + returned.square().sum(1)
    return seen & (gap > RELATIVE_TOLERANCE * lengths + ABSOLUTE_TOLERANCE_PX2)


@torch.no_grad()
def out_of_frame(flow: Float[Tensor, "B 2 H W"]) -> Bool[Tensor, "B H W"]:
    """Find the pixels whose match p + flow(p) is not finite or lies beyond frame 2's outer pixel centers."""
    return ~in_frame(*target(flow))


@torch.no_grad()
def occlusion_mask(logits: Float[Tensor, "B H W"]) -> Bool[Tensor, "B H W"]:
    """Threshold the logits of an occlusion head to a mask that is True for occluded pixels."""
    return logits > PREDICTED_LOGIT


@torch.no_grad()
def label_mismatch(labels1: Int64[Tensor, "B H W"], labels2: Int64[Tensor, "B H W"]) -> Bool[Tensor, "B H W"]:
    """Find the pixels whose label is ignored in frame 1, or differs at the same coordinates in frame 2.

    The original study used this mask as an occlusion mask. It is a poor one: 82 % of the occluded pixels have
    the same label in both frames.
    """
    return (labels1 != labels2) | (labels1 == IGNORE_LABEL)
