"""One image of an overlay: a frame in the colors of its flow."""

from collections.abc import Iterable
from functools import cache
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.tracking.tracker import MIN_REGION_FRAC
from semraft.inference.writers.captions import LEGEND_PARTS, Caption, Captions, draw_captions
from semraft.inference.writers.planes import GRAY, Planes
from semraft.ops.color import color_wheel_legend
from semraft.sample import Flow, Image, Mask
from semraft.sample.geometry.derived import to_gray
from semraft.sample.geometry.sizes import interpolate, reduced_size

FLOW_FRAC = 0.6
"""The strength of the flow's colors. They tint the grayscale frame and leave its brightness as it is."""
COLOR_PIXELS = 640 * 360
"""The colors have about this size, but between a third and a half of the sides. A video stores only half."""
SCALE_QUANTILE = 0.7
"""The quantile of the sampled pairs that sets the scale. It is below the top, where cuts and jumps are."""
WHEEL_RADIUS = 256
"""The colors are looked up in a color wheel of this radius, which is faster than computing them."""

type Outlines = tuple[list[int], ...]
"""The x and y of each corner of some polygons."""


class Marks(NamedTuple):
    """What an overlay shows of a pair besides its frame and its flow."""

    outlines: Outlines
    captions: Captions = ()
    is_repeated: bool = False


def draw_flow(frame: Image, flow: Flow, fastest_px: float, moving: Mask | None = None) -> Image:
    """Return the result of `draw_planes` in RGB."""
    return draw_planes(frame, flow, fastest_px, find_outlines(moving)).to_rgb()


def draw_planes(frame: Image, flow: Flow, fastest_px: float, outlines: Outlines = ()) -> Planes:
    """Give a frame's brightness the colors of its flow, and draw the outlines and the legend.

    The flow is in the frame's pixels, on a grid of any size.
    """
    height, width = size = frame.shape[:2]
    pixels = min(np.clip(COLOR_PIXELS, height * width / 9, height * width / 4), flow[..., 0].size)
    colors = _look_up_colors(interpolate(flow, reduced_size(size, pixels)), fastest_px)
    planes = Planes.join(to_gray(frame).copy(), colors)
    line_px = max(round(min(size) / 400), 1)
    lines = [np.array(outline, np.int32).reshape(-1, 2) for outline in outlines]
    planes.draw_lines(lines, 0, 2 * line_px)
    planes.draw_lines(lines, 255, line_px)
    side = min(size) // LEGEND_PARTS
    legend = planes.crop((width - side, height - side, width, height))
    for plane, wheel in zip(legend, _wheel(), strict=True):
        plane[:] = interpolate(wheel, plane.shape)
    draw_captions(planes, (Caption(f"{fastest_px:.1f} px", width, height - side),))
    return planes


def find_outlines(moving: Mask | None, zoom: float = 1.0) -> Outlines:
    """Return the outlines of the moving regions that are large enough for an object, enlarged by `zoom`."""
    if moving is None:
        return ()
    contours, _ = cv2.findContours(moving.view(np.uint8), cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_SIMPLE)
    tolerance_px = 0 if zoom == 1 else 1  # Enlarged corners would show the steps of the pixels.
    # A contour runs through the centers of its pixels, so it encloses only half of them.
    return tuple(
        (zoom * (cv2.approxPolyDP(contour, tolerance_px, closed=True) + 0.5)).ravel().astype(int).tolist()
        for contour in contours
        if cv2.contourArea(contour) + cv2.arcLength(contour, True) / 2 >= MIN_REGION_FRAC * moving.size
    )


def choose_scale(flows: Iterable[Flow]) -> float:
    """Return the flow magnitude for full saturation from the flows of some pairs. It is at least 1 px."""
    fastest = [np.percentile(np.hypot(*flow[::4, ::4].T), 99) for flow in flows]
    return max(float(np.quantile(fastest or [0], SCALE_QUANTILE, method="lower")), 1.0)


def _look_up_colors(flow: Flow, fastest_px: float) -> list[np.ndarray]:
    # Faster flow keeps the full color. Darkening it would draw a false edge on the near road.
    x, y = cv2.split(flow)
    scale = np.float32(WHEEL_RADIUS - 1) / np.maximum(cv2.magnitude(x, y), np.float32(fastest_px))
    with np.errstate(invalid="ignore"):  # An infinite flow has a scale of 0.
        places = x * scale + WHEEL_RADIUS, y * scale + WHEEL_RADIUS
    # An unknown flow lies outside the wheel, and gets no color.
    return [cv2.remap(plane, *places, cv2.INTER_NEAREST, borderValue=(GRAY,)) for plane in _wheel()[1:]]


@cache
def _wheel() -> list[np.ndarray]:
    """Return the three planes of the color wheel, with the brightness of a middle gray everywhere."""
    luma, *colors = cv2.split(cv2.cvtColor(color_wheel_legend(2 * WHEEL_RADIUS + 1), cv2.COLOR_RGB2YCrCb))
    tints = [cv2.convertScaleAbs(color, alpha=FLOW_FRAC, beta=(1 - FLOW_FRAC) * GRAY) for color in colors]
    return [np.full_like(luma, GRAY), *tints]
