"""Detection of images that were normalized although RGB values in 0..255 are expected."""

from typing import Literal

import torch
from torch import Tensor

MAX_NORMALIZED = 3.0
"""Upper bound on the magnitude of normalized values. ImageNet's mean and deviation give up to 2.64."""
MAX_OVERSHOOT = 1.5
"""The largest value of an image in 0..1. A generator's output and bicubic resizing can exceed 1."""
MIN_LEVELS = 20
"""Interpolating a dark image gives fewer distinct multiples of 1/255 than this."""


@torch.no_grad()
def normalized_range(image: Tensor) -> Literal["", "-1..1", "0..1"]:
    """Return the range that an image seems to be normalized to, or an empty string for 0..255.

    A nearly black image with whole values counts as 0..255. This function waits for the device.
    """
    if not image.is_floating_point() or not image.numel():
        return ""
    lowest, highest = (float(value) for value in torch.aminmax(image))
    if not -MAX_NORMALIZED <= lowest <= highest <= MAX_NORMALIZED:
        return ""
    if lowest < 0:
        return "-1..1"
    return "0..1" if highest <= MAX_OVERSHOOT and bool(image.frac().any()) else ""


@torch.no_grad()
def has_scaled_levels(image: Tensor) -> bool:
    """Return whether an image consists of many gray levels divided by 255, as `ToTensor` returns them."""
    levels = 255 * image.float()
    return (
        bool((levels - levels.round()).abs().max() < 1e-3) and len(torch.unique(levels.round())) >= MIN_LEVELS
    )


def describe_range(name: str, value_range: str) -> str:
    """Return the message for an argument whose `normalized_range` is `value_range`."""
    fix = "(image + 1) * 127.5" if value_range == "-1..1" else "image * 255"
    return (
        f"{name} seems to be normalized to {value_range}: expected RGB values in 0..255, such as {fix}; "
        "if it is an almost black image, pass image.clamp(min=0).round()"
    )
