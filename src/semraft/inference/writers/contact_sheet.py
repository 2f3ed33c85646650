"""The sheets of a pair: the contact sheet with all its results, and the comparison of two networks."""

import cv2
import numpy as np
import torch
from jaxtyping import Integer, UInt8

from semraft.data.frames import FramePair
from semraft.inference.writers.comparison import Comparison
from semraft.inference.writers.lettering import LINE_PX
from semraft.inference.writers.panels import (
    OCCLUDED_COLOR,
    arrange,
    draw_class_legend,
    draw_classes,
    draw_difference,
    draw_title,
    tint,
)
from semraft.ops.class_lists import COMMON_LIST
from semraft.ops.color import color_wheel_legend, flow_to_color
from semraft.ops.occlusion import forward_backward, out_of_frame
from semraft.ops.warp import snap_to_border
from semraft.sample import Estimate, Flow, Mask, required

SHEET_WIDTH_PX = 960
"""The largest width of one panel of a sheet."""
MIN_DIFFERENCE_PX = 0.5
"""The smallest difference with the brightest color, so that rounding errors stay dark."""
_RED = (225, 0, 0)
_BLUE = (0, 90, 255)
_ORANGE = (255, 140, 0)
_CYAN = (0, 255, 255)


def untrusted(flow: Flow, backward: Flow) -> Mask:
    """Return True where a flow leaves the frame, or fails the forward-backward consistency check."""
    forward = snap_to_border(_to_batch(flow))
    return np.asarray((forward_backward(forward, _to_batch(backward)) | out_of_frame(forward))[0])


def _to_batch(flow: Flow) -> torch.Tensor:
    return torch.from_numpy(np.ascontiguousarray(flow)).permute(2, 0, 1)[None]


def contact_sheet(
    pair: FramePair,
    flow: Flow,
    doubtful: Mask,
    objects: Integer[np.ndarray, "H W"] | None = None,
    moving: Mask | None = None,
) -> UInt8[np.ndarray, "S T 3"]:
    """Draw four captioned images: frame 1 with its objects, frame 2, the flow, and the unreliable pixels.

    Args:
        doubtful: The result of `untrusted`. Pixels that leave the frame get a separate color.
        objects: The objects of frame 1, which are outlined.
        moving: The independently moving pixels, which are tinted.
    """
    leaves = np.asarray(out_of_frame(snap_to_border(_to_batch(flow)))[0])
    inconsistent = doubtful & ~leaves
    first = pair.image1
    first_caption = "frame 1"
    if moving is not None:
        first = tint(first, moving, _ORANGE)
        first_caption += "; orange: moving objects"
    if objects is not None:
        outlines = cv2.morphologyEx(objects.astype(np.float32), cv2.MORPH_GRADIENT, np.ones((3, 3), np.uint8))
        first = np.where(outlines[..., None] > 0, np.array(_CYAN, np.uint8), first)
        first_caption += "; outlined: objects"
    unreliable = tint(tint(pair.image1, inconsistent, _RED), leaves, _BLUE)
    shares = f"red: inconsistent ({inconsistent.mean():.0%}); blue: leaves the frame ({leaves.mean():.0%})"
    tiles = [
        _tile(first_caption, first),
        _tile("frame 2", pair.image2),
        _flow_tile("flow", flow, _full_color_px(flow)),
        _tile(shares, unreliable),
    ]
    return arrange(tiles, 2)


def draw_head_rows(pair: FramePair, estimate: Estimate) -> list[np.ndarray]:
    """Draw the rows that the outputs of heads add below a contact sheet."""
    rows = []
    if estimate.labels1 is not None and estimate.labels2 is not None:
        first = _tile("classes of frame 1", draw_classes(pair.image1, estimate.labels1, estimate.classes))
        second = _tile("classes of frame 2", draw_classes(pair.image2, estimate.labels2, estimate.classes))
        present = np.union1d(estimate.labels1, estimate.labels2).tolist()
        rows += [
            np.hstack([first, second]),
            draw_class_legend(present, 2 * first.shape[1], classes=estimate.classes),
        ]
    if (occluded := estimate.occluded1) is not None:
        caption = f"occlusion head; magenta: hidden in frame 2 ({occluded.mean():.1%})"
        first = _tile(caption, tint(pair.image1, occluded, OCCLUDED_COLOR))
        second = _tile("the same mask", cv2.cvtColor(occluded * np.uint8(255), cv2.COLOR_GRAY2RGB))
        rows.append(np.hstack([first, second]))
    return rows


def draw_comparison(pair: FramePair, estimate: Estimate, comparison: Comparison) -> np.ndarray:
    """Draw the flows of two networks with one color scale, their difference, and their classes."""
    flow = estimate.flows[-1]
    full_color_px = max(_full_color_px(flow), _full_color_px(comparison.flow))
    largest_px = max(_finite_percentile(comparison.difference_px, 99), MIN_DIFFERENCE_PX)
    tiles = [
        _flow_tile(comparison.captions[0], flow, full_color_px),
        _flow_tile(comparison.captions[1], comparison.flow, full_color_px),
        _tile(comparison.describe(largest_px), draw_difference(comparison.difference_px, largest_px)),
    ]
    if comparison.decoded is None:
        return arrange([*tiles, _tile("frame 1", pair.image1)], 2)
    tiles += [
        _tile(*comparison.decoded.draw_difference(pair.image1)),
        _tile("classes of A", draw_classes(pair.image1, required(estimate.labels1), estimate.classes)),
        _tile(*comparison.decoded.draw_second(pair.image1)),
    ]
    grid = arrange(tiles, 2)
    classes = (estimate.classes or COMMON_LIST) + comparison.further_classes(estimate)
    return np.vstack([grid, draw_class_legend(range(len(classes)), grid.shape[1], classes=classes)])


def _full_color_px(flow: Flow) -> float:
    # With a higher percentile, the nearest road would set the scale, and the rest would look white.
    return max(_finite_percentile(np.hypot(flow[..., 0], flow[..., 1]), 95), 1.0)


def _finite_percentile(values: np.ndarray, percent: float) -> float:
    finite = values[np.isfinite(values)]
    return float(np.percentile(finite, percent)) if finite.size else 0.0


def _tile(caption: str, image: np.ndarray) -> np.ndarray:
    height, width = image.shape[:2]
    if width > SHEET_WIDTH_PX:
        height, width = round(height * SHEET_WIDTH_PX / width), SHEET_WIDTH_PX
    reduced = cv2.resize(image, (width, height), interpolation=cv2.INTER_AREA)
    return np.vstack([draw_title(caption, width), reduced])


def _flow_tile(name: str, flow: Flow, full_color_px: float) -> np.ndarray:
    tile = _tile(f"{name}, full color = {full_color_px:.1f} px", flow_to_color(flow, max_px=full_color_px))
    side = min(tile.shape[0] - LINE_PX, tile.shape[1]) // 5
    tile[-side:, -side:] = color_wheel_legend(side)
    return tile
