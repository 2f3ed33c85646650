"""Visualization of flow and labels as RGB images. This module does not import torch."""

import numpy as np
from jaxtyping import Bool, Float, UInt8

UNKNOWN_FLOW_PX = 1e9
"""In Middlebury's format, a larger component marks the flow of a pixel as unknown."""
MIN_SCALE_PX = 1.0
"""The smallest automatic scale, which keeps the noise of a camera at rest pale."""

# The six colors of the wheel and the steps between them, chosen for perceptual uniformity. From Baker et al.,
# "A Database and Evaluation Methodology for Optical Flow" (2007).
_WHEEL_COLORS = ((1, 0, 0), (1, 1, 0), (0, 1, 0), (0, 1, 1), (0, 0, 1), (1, 0, 1), (1, 0, 0))
_WHEEL_STEPS = (15, 6, 4, 11, 13, 6)
_DIRECTIONS = 512 * sum(_WHEEL_STEPS)
_HUES = [
    np.interp(np.arange(_DIRECTIONS) / 512, np.cumsum((0, *_WHEEL_STEPS)), levels).astype(np.float32)
    for levels in zip(*_WHEEL_COLORS, strict=True)
]
"""Red, green and blue for each direction, clockwise from the right. Negative indices count the other way."""


def flow_to_color(
    flow: Float[np.ndarray, "H W 2"],
    valid: Bool[np.ndarray, "H W"] | None = None,
    max_px: float | None = None,
) -> UInt8[np.ndarray, "H W 3"]:
    """Convert flow to an RGB image with the Middlebury color code: hue is direction, saturation is magnitude.

    Right is red, down is yellow, left is light blue and up is violet. Zero flow is white, a magnitude of
    `max_px` is fully saturated, and larger magnitudes are darkened by a quarter. `max_px` defaults to the
    largest valid magnitude, and at least 1 px; set it to make images comparable. Invalid and non-finite
    pixels are black, and so are the pixels with Middlebury's mark for unknown flow.

    The wheel is continuous. In the published code, the 55 shades span 54/55 of a turn and jump at the right.
    """
    if max_px is not None and not max_px > 0:
        raise ValueError(f"max_px must be positive, got {max_px}")
    limit_px = np.float32(UNKNOWN_FLOW_PX)  # A Python float would overflow beside float16.
    seen = (np.abs(flow[..., 0]) <= limit_px) & (np.abs(flow[..., 1]) <= limit_px)
    if valid is not None:
        seen &= valid
    u, v = (np.where(seen, flow[..., axis], 0).astype(np.float32, copy=False) for axis in range(2))
    speed_px = np.hypot(u, v)
    speed = speed_px / (max_px or speed_px.max(initial=MIN_SCALE_PX))
    # Each channel is `white + gain * hue`, with the hue of the nearest of many directions.
    is_within = speed <= 1
    white, gain = (255 * np.where(is_within, *parts) * seen for parts in ((1 - speed, 0), (speed, 0.75)))
    direction = np.rint(np.arctan2(v, u) * (_DIRECTIONS / (2 * np.pi))).astype(np.intp)
    color = np.empty((*flow.shape[:2], 3), np.uint8)
    for channel, hues in enumerate(_HUES):
        color[..., channel] = np.rint(white + gain * hues[direction])
    return color


def color_wheel_legend(size_px: int) -> UInt8[np.ndarray, "S S 3"]:
    """Draw the color wheel on white. Each pixel has the color of the flow from the center to that pixel."""
    offset = np.linspace(-1, 1, size_px)
    flow = np.dstack(np.meshgrid(offset, offset))
    legend = flow_to_color(flow, max_px=1.0)
    legend[np.hypot(flow[..., 0], flow[..., 1]) > 1] = 255
    return legend


def labels_to_color(
    labels: UInt8[np.ndarray, "H W"], palette: UInt8[np.ndarray, "K 3"]
) -> UInt8[np.ndarray, "H W 3"]:
    """Convert labels to an RGB image, using row k of `palette` (such as `taxonomy.PALETTE`) for label k."""
    if labels.size and labels.max() >= len(palette):
        raise ValueError(f"labels go up to {labels.max()}, but the palette has only {len(palette)} colors")
    return palette.take(labels, axis=0)
