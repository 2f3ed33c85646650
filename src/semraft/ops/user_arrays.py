"""`semraft.flow_to_image`, `semraft.warp` and `semraft.resize_flow`, for both NumPy arrays and tensors."""

from collections.abc import Sequence
from typing import Any, Literal

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

from semraft.ops import warp as warping
from semraft.ops.bounds import in_frame
from semraft.ops.color import UNKNOWN_FLOW_PX, flow_to_color

MAX_FEW_VALUES = 32
"""A channel with at most this many values is a map of ids."""
MIN_FLAT_FRAC = 0.8
"""In a map of many ids, at least this fraction of the neighbors is equal. Compressed video reaches 0.93."""
MIN_RAMP_FRAC = 0.15
"""A camera blurs its edges, so a change of the value often continues in the next pixel. This holds for 0.3 to
0.6 of the changes in real frames, and for at most 0.04 in real labels, even at a quarter of their size."""


def flow_to_image(
    flow: np.ndarray | Tensor | tuple[np.ndarray, np.ndarray],
    valid: np.ndarray | Tensor | None = None,
    max_px: float | None = None,
) -> Any:
    """Convert a flow to an RGB image in the Middlebury color code.

    The hue shows the direction and the saturation shows the length. Zero flow is white.

    Args:
        flow: An array (H, W, 2), or a tensor (2, H, W) or (B, 2, H, W), in pixels, or the result of
            `read_flow`.
        valid: A mask (H, W) or (B, H, W). Invalid and non-finite pixels are black, and so are pixels with
            a component above 1e9, which is Middlebury's mark for unknown flow.
        max_px: The length that gets full saturation. Default: the largest in the batch, and at least 1 px.

    Returns:
        A uint8 array (H, W, 3), or a uint8 tensor (3, H, W) or (B, 3, H, W) on the device of `flow`.

    Raises:
        ValueError: An argument has a wrong shape, or `max_px` is not positive.

    Examples:
        >>> flow = torch.tensor([4.0, 0.0]).view(2, 1, 1).expand(2, 48, 64)  # To the right.
        >>> semraft.flow_to_image(flow)[:, 0, 0].tolist()
        [255, 0, 0]
    """
    if isinstance(flow, tuple):
        flow, stored_valid = flow
        valid = stored_valid if valid is None else valid
    flows = _to_batch("flow", flow, channels=2).detach().float().cpu()
    batch, _, height, width = flows.shape
    mask = None if valid is None else _to_masks(valid, flow).cpu().reshape(-1, width).numpy()
    # The batch is colored as one tall image, so that all flows share one scale.
    colors = flow_to_color(flows.permute(0, 2, 3, 1).reshape(-1, width, 2).numpy(), mask, max_px)
    return _from_batch(torch.from_numpy(colors).view(batch, height, width, 3).permute(0, 3, 1, 2), flow)


def warp(
    image: np.ndarray | Tensor,
    flow: np.ndarray | Tensor,
    mode: Literal["bilinear", "nearest"] | None = None,
    fill: float = 0,
) -> tuple[Any, Any]:
    """Sample an image, a mask or a map of labels at p + flow(p).

    Warping image 2 with the flow from image 1 to image 2 reconstructs image 1. For tensors the bilinear
    result is differentiable with respect to both arguments.

    Args:
        image: An array (H, W) or (H, W, C), or a tensor (H, W), (C, H, W) or (B, C, H, W), with any range of
            values. With a batch of flows, a tensor (B, H, W) is a batch of maps.
        flow: An array (H, W, 2), or a tensor (2, H, W) or (B, 2, H, W), in pixels.
        mode: "bilinear" interpolates, and "nearest" takes the value of the nearest pixel, which keeps labels
            from being mixed. Default: "nearest" for a mask or a map of ids, and otherwise "bilinear". A map
            of ids is one channel of integers with few values, or with flat regions that have sharp edges.
        fill: The value of the pixels whose target lies outside the image, such as 255 for labels or NaN for
            a depth.

    Returns:
        The warped image in the layout and data type of `image`, and a bool mask (H, W) or (B, H, W) of the
        pixels whose target lies inside the image. A target within 0.001 px of the border counts as inside.

    Raises:
        ValueError: An argument has a wrong shape, the image's data type cannot hold `fill`, or the image and
            the flow differ in size. `resize_flow` fits the flow to a feature map.

    Examples:
        >>> image = torch.arange(4.0).view(1, 1, 4)
        >>> flow = torch.tensor([1.0, 0.0]).view(2, 1, 1).expand(2, 1, 4)
        >>> warped, inside = semraft.warp(image, flow)
        >>> warped.tolist(), inside.tolist()
        ([[[1.0, 2.0, 3.0, 0.0]]], [[True, True, True, False]])
    """
    if mode not in (None, "bilinear", "nearest"):
        raise ValueError(f"mode is {mode!r}: expected bilinear or nearest")
    flows, axes = _to_batch("flow", flow, channels=2), getattr(image, "ndim", 0)
    has_batch_axis = isinstance(image, Tensor) and (axes, flow.ndim) == (3, 4)
    # With a batch of one flow, a tensor of several planes is one image (C, H, W).
    is_map = axes == 2 or (has_batch_axis and (len(flows) > 1 or len(image) == 1))
    planes = image if not is_map else image.unsqueeze(-3) if isinstance(image, Tensor) else image[..., None]
    images = _to_batch("image", planes)
    if (len(images), *images.shape[2:]) != (len(flows), *flows.shape[2:]):
        raise ValueError(
            f"image and flow differ in size: {tuple(image.shape)} and {tuple(flow.shape)}; "
            f"{_advise_on_sizes(images, flows)}"
        )
    fill = _check_fill(fill, images.dtype)
    # Half precision cannot represent the coordinates of large images.
    dtype = torch.promote_types(torch.promote_types(images.dtype, flows.dtype), torch.float32)
    flows = warping.snap_to_border(flows.to(images.device, dtype))
    if mode == "nearest" or (mode is None and _holds_ids(images)):
        warped, inside = _warp_nearest(images, flows)
    else:
        warped, inside = warping.warp(images.to(dtype), flows)
        warped = warped if images.is_floating_point() else warped.round().long()
    warped = warped.masked_fill(~inside[:, None], fill).to(images.dtype)
    inside = inside if planes.ndim == 4 else inside[0]
    result = _from_batch(warped, planes).reshape(image.shape)
    return result, inside if isinstance(image, Tensor) else inside.numpy()


def resize_flow(
    flow: np.ndarray | Tensor, size: Sequence[int], valid: np.ndarray | Tensor | None = None
) -> Any:
    """Resize a flow bilinearly, and scale its vectors to the new pixels.

    For tensors the result is differentiable.

    Args:
        flow: An array (H, W, 2), or a tensor (2, H, W) or (B, 2, H, W), in pixels.
        size: The new height and width.
        valid: The mask (H, W) or (B, H, W) of the known pixels, which a sparse ground truth needs. Only those
            are interpolated, and a new pixel is known if the nearest old one is. Non-finite pixels and those
            with a component above 1e9 then count as unknown too.

    Returns:
        The flow in the same layout, in at least float32. With `valid`, the result is the flow and its new
        bool mask, and the unknown pixels are 0.

    Raises:
        ValueError: `flow` or `valid` has a wrong shape, or `size` is not two positive integers.

    Examples:
        >>> flow, features = torch.full((1, 2, 96, 160), 8.0), torch.rand(1, 16, 12, 20)
        >>> small = semraft.resize_flow(flow, features.shape[-2:])
        >>> small[0, :, 0, 0].tolist()
        [1.0, 1.0]
        >>> warped, inside = semraft.warp(features, small)
    """
    flows = _to_batch("flow", flow, channels=2)
    if np.shape(size) != (2,) or not all(np.issubdtype(type(side), np.integer) and side > 0 for side in size):
        raise ValueError(f"size is {size!r}: expected (height, width) as two positive integers")
    height, width = map(int, size)
    flows = flows.to(torch.promote_types(flows.dtype, torch.float32))
    if valid is None:
        return _from_batch(_resize_dense(flows, height, width), flow)
    resized, known = _resize_sparse(flows, _to_masks(valid, flow).to(flows.device), height, width)
    known = known if flow.ndim == 4 else known[0]
    return _from_batch(resized, flow), known if isinstance(flow, Tensor) else known.numpy()


def _resize_dense(flows: Tensor, height: int, width: int) -> Tensor:
    x, y = F.interpolate(flows, (height, width), mode="bilinear").unbind(1)
    return torch.stack([x * (width / flows.shape[3]), y * (height / flows.shape[2])], dim=1)


def _resize_sparse(flows: Tensor, masks: Tensor, height: int, width: int) -> tuple[Tensor, Tensor]:
    """Interpolate only the known pixels, and return the flows with their new masks (B, H, W)."""
    known = masks[:, None] & (flows.abs() <= UNKNOWN_FLOW_PX).all(dim=1, keepdim=True)
    sums = _resize_dense(flows.masked_fill(~known, 0), height, width)
    weights = F.interpolate(known.to(flows.dtype), (height, width), mode="bilinear")
    # The nearest pixel has a weight of at least a quarter, so no known pixel is divided by zero.
    kept = F.interpolate(known.float(), (height, width), mode="nearest-exact").bool()
    return (sums / weights.masked_fill(~kept, 1)).masked_fill(~kept, 0), kept[:, 0]


def _check_fill(fill: object, dtype: torch.dtype) -> float:
    """Return `fill` as a Python number, or raise a ValueError if the data type cannot hold it."""
    value = fill.item() if isinstance(fill, np.generic) else fill
    if not isinstance(value, int | float):
        raise ValueError(f"fill is {fill!r}: expected one number")
    if dtype.is_floating_point:
        return value
    lowest, highest = (0, 1) if dtype == torch.bool else (torch.iinfo(dtype).min, torch.iinfo(dtype).max)
    if not lowest <= value <= highest or value % 1:
        raise ValueError(
            f"fill is {fill}, but an image of {str(dtype).removeprefix('torch.')} holds only integers from "
            f"{lowest} to {highest}: choose one of them, or convert the image"
        )
    return int(value)


def _advise_on_sizes(images: Tensor, flows: Tensor) -> str:
    """Return the remedy for batches of images and flows that do not match."""
    _, channels, height, width = images.shape
    if flows.shape[2:] in ((channels, height), (width, channels)):
        return "channels come first in tensors and last in arrays"
    if len(images) != len(flows):
        return "pass one flow for each image"
    return f"scale the flow to the image with semraft.resize_flow(flow, ({height}, {width}))"


def _holds_ids(images: Tensor) -> bool:
    """Distinguish masks and maps of ids from camera images."""
    if images.shape[1] > 1 or images.is_floating_point():
        return images.dtype == torch.bool
    if images.dtype not in (torch.uint8, torch.uint16):
        return True
    values = images.int()
    steps = values.diff()
    changes = steps.count_nonzero().clamp(min=1)
    # Zero is left out, because it marks the gaps of a sparse depth.
    is_ramp = (steps[..., 1:].sign() * steps[..., :-1].sign() > 0) & (values[..., 2:] > 0)
    is_ramp &= values[..., :-2] > 0
    is_blurred = bool(is_ramp.count_nonzero() / changes >= MIN_RAMP_FRAC)
    count = len(torch.unique(values))
    if count > MAX_FEW_VALUES:
        return not is_blurred and bool(changes <= (1 - MIN_FLAT_FRAC) * steps.numel())
    return True  # A dark frame has so few levels too, but the nearest of them is nearly its interpolation.


def _warp_nearest(images: Tensor, flows: Tensor) -> tuple[Tensor, Tensor]:
    """Warp by indexing, which keeps ids that float32 cannot represent. Integers are returned as int64."""
    x, y = warping.target(flows)
    inside = in_frame(x, y)
    columns, rows = ((values.masked_fill(~inside, 0) + 0.5).long() for values in (x, y))
    samples = torch.arange(len(images), device=images.device).view(-1, 1, 1)
    values = images if images.is_floating_point() else images.long()  # torch cannot index uint16.
    return values[samples, :, rows, columns].permute(0, 3, 1, 2), inside


def _to_masks(valid: np.ndarray | Tensor, flow: np.ndarray | Tensor) -> Tensor:
    """Convert the mask of a flow, or the masks of a batch of flows, to a bool tensor (B, H, W)."""
    expected = flow.shape[:2] if isinstance(flow, np.ndarray) else (*flow.shape[:-3], *flow.shape[-2:])
    if (shape := tuple(getattr(valid, "shape", ()))) != expected:
        raise ValueError(f"valid: expected shape {expected} to match flow, got {shape}")
    masks = valid.float() >= 0.5 if isinstance(valid, Tensor) else torch.from_numpy(np.asarray(valid) >= 0.5)
    return masks.reshape(-1, *expected[-2:])


def _to_batch(name: str, value: object, channels: int | None = None) -> Tensor:
    """Convert an array (H, W, C) or a tensor (C, H, W) or (B, C, H, W) to a tensor (B, C, H, W)."""
    batch = None
    if isinstance(value, np.ndarray) and value.ndim == 3:
        batch = torch.from_numpy(np.array(value, order="C")).permute(2, 0, 1)[None]
    elif isinstance(value, Tensor) and value.ndim in (3, 4):
        batch = value if value.ndim == 4 else value[None]
    if batch is None or channels not in (None, batch.shape[1]):
        size = channels or "C"
        raise ValueError(
            f"{name}: expected an array (H, W, {size}), or a tensor ({size}, H, W) or (B, {size}, H, W), got "
            f"{type(value).__name__} of shape {tuple(getattr(value, 'shape', ()))}"
        )
    return batch


def _from_batch(batch: Tensor, like: np.ndarray | Tensor) -> np.ndarray | Tensor:
    """Convert a tensor (B, C, H, W) back to the kind and layout of `like`."""
    if isinstance(like, np.ndarray):
        return batch[0].permute(1, 2, 0).contiguous().detach().numpy()
    return (batch if like.ndim == 4 else batch[0]).contiguous().to(like.device)
