"""Backward warping: sampling frame 2's colors, labels or flow at the positions that the flow points to.

The results are exact for integer flow and for images that are one pixel wide.
"""

import numpy as np
import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.bounds import in_frame
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.cpu import warp_numba
from semraft.ops.kernels.equations import has_fast_path, is_edited
from semraft.ops.kernels.switch import fixed_shape

BORDER_TOLERANCE_PX = 1e-3
"""A match that leaves the frame by at most this distance is a rounding error of a stationary border."""


def warp(
    image: Float[Tensor, "B C H W"], flow: Float[Tensor, "*T B 2 H W"]
) -> tuple[Float[Tensor, "*T B C H W"], Bool[Tensor, "*T B H W"]]:
    """Warp frame 2 to frame 1's grid by sampling `image` at p + flow(p), for one flow or a stack of flows.

    The sampling is bilinear and differentiable with respect to the image and the flow. The result is 0 where
    p + flow(p) is outside the frame.

    Returns:
        The warped image, and the mask of pixels whose match is inside the frame (see `in_frame`).
    """
    x, y, seen = _seen_target(flow)
    height, several = flow.shape[-2], flow.ndim > 4
    if several:  # Stack the flows vertically, so that frame 2 need not be repeated.
        x, y = (positions.transpose(0, 1).flatten(1, 2) for positions in (x, y))
    has_kernel = has_cpu_kernel(image) and has_cpu_kernel(x) and not is_edited(_blend)
    warped: Tensor = warp_numba.blend(image, x, y) if has_kernel else _blend(image, x, y)
    if several:
        warped = warped.view(*warped.shape[:2], -1, height, warped.shape[-1]).movedim(2, 0)
    return warped.masked_fill(~seen.unsqueeze(-3), 0), seen


def warp_channel(
    image: Float[Tensor, "B C H W"], channel: Int64[Tensor, "B H W"], flow: Float[Tensor, "*T B 2 H W"]
) -> tuple[Float[Tensor, "*T B H W"], Bool[Tensor, "*T B H W"]]:
    """Warp only the channel that `channel` selects for each pixel, with gradients for the flow."""
    batch, channels, height, width = image.shape
    x, y, seen = _seen_target(flow)
    left, top = x.floor().detach(), y.floor().detach()
    samples = torch.arange(batch, device=image.device).view(-1, 1, 1)
    place = (samples * channels + channel) * (height * width) + top.long() * width + left.long()
    # A neighbor beyond the edge has weight 0, so the edge pixel is read instead.
    right, below = (left < width - 1).long(), (top < height - 1).long() * width
    pixels = image.flatten()
    upper_left, upper_right, lower_left, lower_right = (
        pixels.index_select(0, index.flatten()).view_as(x)
        for index in (place, place + right, place + below, place + right + below)
    )
    upper = torch.lerp(upper_left, upper_right, x - left)
    lower = torch.lerp(lower_left, lower_right, x - left)
    return torch.lerp(upper, lower, y - top).masked_fill(~seen, 0), seen


def target(flow: Float[Tensor, "*T B 2 H W"]) -> tuple[Float[Tensor, "*T B H W"], Float[Tensor, "*T B H W"]]:
    """Return the column and row of each pixel's match in frame 2, in pixels."""
    height, width = flow.shape[-2:]
    columns = torch.arange(width, device=flow.device, dtype=flow.dtype)
    rows = torch.arange(height, device=flow.device, dtype=flow.dtype).unsqueeze(-1)
    return flow[..., 0, :, :] + columns, flow[..., 1, :, :] + rows


def snap_to_border(flow: Float[Tensor, "B 2 H W"]) -> Float[Tensor, "B 2 H W"]:
    """Move the matches that leave the frame by only a rounding error onto its border."""
    x, y = target(torch.zeros_like(flow[:1]))
    positions = torch.stack([x, y], dim=1)
    inside = flow.detach().clamp(-positions, positions[..., -1:, -1:] - positions)
    overshoot = (flow.detach() - inside).abs()
    return torch.where((overshoot > 0) & (overshoot <= BORDER_TOLERANCE_PX), inside, flow)


def match_positions(
    flow: Float[np.ndarray, "H W 2"], origin: tuple[int, int] = (0, 0)
) -> tuple[Float[np.ndarray, "H W"], Float[np.ndarray, "H W"]]:
    """Return the column and row of each pixel's match for a NumPy flow, in the flow's dtype.

    Args:
        origin: The row and column in the frame of the array's first pixel.
    """
    (height, width), (top, left) = flow.shape[:2], origin
    x: np.ndarray = flow[..., 0] + np.arange(left, left + width, dtype=flow.dtype)
    y: np.ndarray = flow[..., 1] + np.arange(top, top + height, dtype=flow.dtype)[:, None]
    return x, y


def _seen_target(
    flow: Float[Tensor, "*T B 2 H W"],
) -> tuple[Float[Tensor, "*T B H W"], Float[Tensor, "*T B H W"], Bool[Tensor, "*T B H W"]]:
    """Return the column and row of each match and the in-frame mask. Matches outside are set to (0, 0)."""
    x, y = target(flow)
    seen = in_frame(x, y)
    # Replace NaN before sampling, because masking the result would not remove a NaN gradient.
    return x.masked_fill(~seen, 0), y.masked_fill(~seen, 0), seen


@has_fast_path
def _blend(
    image: Float[Tensor, "B C H W"], x: Float[Tensor, "B R W"], y: Float[Tensor, "B R W"]
) -> Float[Tensor, "B C R W"]:
    """Sample an image bilinearly at points inside the frame, saving only the points for the backward pass.

    `grid_sample` takes normalized coordinates. Padding the image to a power of two makes integer points exact
    and limits the error of other points to 1e-7 of the image size.
    """
    height, width = fixed_shape(image)[-2:]
    rows, columns = (1 << size.bit_length() for size in (height, width))
    grid = torch.stack([(2 * x + 1) / columns - 1, (2 * y + 1) / rows - 1], dim=-1)
    padded = F.pad(image, (0, columns - width, 0, rows - height))
    return F.grid_sample(padded, grid, align_corners=False)
