"""One image of an overlay: a frame in the colors of its flow."""

from collections.abc import Iterable
from functools import lru_cache

import cv2
import numpy as np

from semraft.geometry.derived import to_gray
from semraft.geometry.sizes import interpolate, reduced_size
from semraft.labels import moving_regions
from semraft.ops.color import color_wheel_legend
from semraft.sample import Flow, Image, Mask
from semraft.video.sequence.writers.captions import LEGEND_PARTS, Caption, draw_captions

FLOW_FRAC = 0.6
"""The strength of the flow's colors. They tint the grayscale frame and leave its brightness as it is."""
COLOR_PIXELS = 640 * 360
"""The colors have about this size, but between a third and a half of the sides. A video stores only half."""
SCALE_QUANTILE = 0.7
"""The quantile of the sampled pairs that sets the scale. It is below the top, where cuts and jumps are."""
WHEEL_RADIUS = 256
"""The colors are looked up in a color wheel of this radius, which is faster than computing them."""


def draw_flow(frame: Image, flow: Flow, fastest_px: float, moving: Mask | None = None) -> Image:
    """Tint the grayscale frame with the flow colors, outline moving objects, and draw the legend."""
    size = frame.shape[:2]
    pixels = size[0] * size[1]
    small = reduced_size(size, np.clip(COLOR_PIXELS, pixels / 9, pixels / 4))
    colors = interpolate(_look_up_colors(interpolate(flow, small), fastest_px), size)
    gray = cv2.cvtColor(to_gray(frame), cv2.COLOR_GRAY2RGB)
    image = np.asarray(cv2.addWeighted(colors, 1, gray, 1, -128))
    short_side = min(size)
    line_px = max(round(short_side / 400), 1)
    if moving is not None and moving.any():
        regions = (moving_regions(moving).ids > 0).view(np.uint8)
        outlines, _ = cv2.findContours(regions, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_SIMPLE)
        for color, width_px in (((0, 0, 0), 2 * line_px), ((255, 255, 255), line_px)):
            cv2.drawContours(image, outlines, -1, color, width_px, cv2.LINE_AA)
    side = short_side // LEGEND_PARTS
    height, width = size
    image[-side:, -side:] = _wheel(side)
    draw_captions(image, (Caption(f"{fastest_px:.1f} px", width, height - side),))
    return image


def choose_scale(flows: Iterable[Flow]) -> float:
    """Return the flow magnitude for full saturation from the flows of some pairs. It is at least 1 px."""
    fastest = [np.percentile(np.hypot(*flow[::4, ::4].T), 99) for flow in flows]
    return max(float(np.quantile(fastest or [0], SCALE_QUANTILE, method="lower")), 1.0)


def _look_up_colors(flow: Flow, fastest_px: float) -> Image:
    # Faster flow keeps the full color. Darkening it would draw a false edge on the near road.
    x, y = cv2.split(flow)
    scale = np.float32(WHEEL_RADIUS - 1) / np.maximum(cv2.magnitude(x, y), np.float32(fastest_px))
    places = x * scale + WHEEL_RADIUS, y * scale + WHEEL_RADIUS
    return np.asarray(cv2.remap(_wheel(2 * WHEEL_RADIUS + 1), *places, cv2.INTER_NEAREST))


@lru_cache(maxsize=4)
def _wheel(side: int) -> Image:
    """Return the color wheel with the brightness of a middle gray everywhere."""
    colors = color_wheel_legend(side).astype(np.float32)
    tints = FLOW_FRAC * (colors - cv2.cvtColor(colors, cv2.COLOR_RGB2GRAY)[..., None])
    return np.asarray((128 + tints).round().clip(0, 255), np.uint8)
