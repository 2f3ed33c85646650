"""Random views of tensors. A `View` is a crop with scaling and flips, which also transform the flow."""

import math
from collections.abc import Sequence

import numpy as np
import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.sample import View

SMALLEST_PX = 64
"""Minimum side of a view, equal to the network's minimum input size."""
LARGEST_LOG2_SCALE = 0.4
"""Views are scaled by at most 2^0.4 in either direction, so that bilinear sampling skips no pixel."""
MIRRORED_FRAC = (0.1, 0.5)
"""Probabilities of a vertical and of a horizontal flip, as in RAFT's augmentation."""


def view_size(frame: Sequence[int]) -> tuple[int, int]:
    """Return the height and width of a view: a third of the frame's, rounded to multiples of 8."""
    height, width = (max(SMALLEST_PX, 8 * round(side / 24)) for side in frame)
    return height, width


def draw_view(frame: Sequence[int], rng: np.random.Generator) -> View:
    """Sample a random view inside the frame.

    Args:
        frame: Height and width in pixels, at least 64 each.
    """
    height, width = view_size(frame)
    # A view as large as the frame cannot be scaled down.
    fits = max((height - 1) / (frame[0] - 1), (width - 1) / (frame[1] - 1))
    scale = 2 ** rng.uniform(max(-LARGEST_LOG2_SCALE, math.log2(fits)), LARGEST_LOG2_SCALE)
    top, left = (
        rng.uniform(0, side - 1 - (extent - 1) / scale)
        for side, extent in zip(frame, (height, width), strict=True)
    )
    upside_down, left_to_right = (bool(rng.random() < frac) for frac in MIRRORED_FRAC)
    return View(
        size=(height, width),
        top_px=top,
        left_px=left,
        scale=scale,
        upside_down=upside_down,
        left_to_right=left_to_right,
    )


def view_image(image: Float[Tensor, "B C H W"], view: View) -> Float[Tensor, "B C h w"]:
    """Sample a view of an image bilinearly. Use `view_flow` for values that change sign under a flip."""
    for axis, positions in zip((-2, -1), _positions(image, view), strict=True):
        first = positions.floor().clamp(max=image.shape[axis] - 2)
        share = (positions - first).to(image)
        before, after = (image.index_select(axis, first.long() + step) for step in (0, 1))
        image = torch.lerp(before, after, share[:, None] if axis == -2 else share)
    return image


def view_flow(flow: Float[Tensor, "B 2 H W"], view: View) -> Float[Tensor, "B 2 h w"]:
    """Transform flow to a view of both frames. The result is in pixels of the view."""
    u, v = view_image(flow, view).unbind(dim=1)
    factor_u, factor_v = (view.scale * (1 - 2 * flip) for flip in (view.left_to_right, view.upside_down))
    return torch.stack([u * factor_u, v * factor_v], dim=1)


def view_mask(mask: Bool[Tensor, "B H W"], view: View) -> Bool[Tensor, "B h w"]:
    """Transform a mask to a view. A pixel is True only if all pixels it is interpolated from are True."""
    return view_image(mask[:, None].float(), view)[:, 0] == 1


def view_labels(labels: Int64[Tensor, "B H W"], view: View) -> Int64[Tensor, "B h w"]:
    """Transform labels to a view with nearest-neighbor sampling."""
    rows, columns = (positions.round().long() for positions in _positions(labels, view))
    return labels[:, rows[:, None], columns]


def _positions(frame: Tensor, view: View) -> list[Float[Tensor, " _"]]:
    """Return the frame coordinates of the view's rows and columns, in pixels."""
    dtype = torch.float64 if frame.is_cpu else torch.float32
    starts, flips = (view.top_px, view.left_px), (view.upside_down, view.left_to_right)
    positions = []
    for start, flip, extent, side in zip(starts, flips, view.size, frame.shape[-2:], strict=True):
        steps = torch.arange(extent, dtype=dtype, device=frame.device)
        steps = steps + flip * (extent - 1 - 2 * steps)  # A branch would read the flip from the device.
        positions.append((start + steps / view.scale).clamp(max=side - 1))
    return positions
