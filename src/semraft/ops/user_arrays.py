"""`semraft.flow_to_image`, `semraft.warp` and `semraft.resize_flow`, for both NumPy arrays and tensors."""

from collections.abc import Sequence
from typing import Any, Literal

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

from semraft.ops import warp as warping
from semraft.ops.bounds import in_frame
from semraft.ops.color import flow_to_color


def flow_to_image(
    flow: np.ndarray | Tensor, valid: np.ndarray | Tensor | None = None, max_px: float | None = None
) -> Any:
    """Convert a flow to an RGB image in the Middlebury color code.

    The hue shows the direction and the saturation shows the length. Zero flow is white.

    Args:
        flow: An array (H, W, 2), or a tensor (2, H, W) or (B, 2, H, W), in pixels.
        valid: A mask (H, W) or (B, H, W). Invalid and non-finite pixels are black, and so are pixels with
            a component above 1e9, which is Middlebury's mark for unknown flow.
        max_px: The length that gets full saturation. Default: the largest length in the whole batch.

    Returns:
        A uint8 array (H, W, 3), or a uint8 tensor (3, H, W) or (B, 3, H, W) on the device of `flow`.

    Raises:
        ValueError: An argument has a wrong shape, or `max_px` is not positive.

    Examples:
        >>> flow = torch.tensor([4.0, 0.0]).view(2, 1, 1).expand(2, 48, 64)  # To the right.
        >>> semraft.flow_to_image(flow)[:, 0, 0].tolist()
        [255, 0, 0]
    """
    flows = _to_batch("flow", flow, channels=2).detach().float().cpu()
    batch, _, height, width = flows.shape
    mask = None
    if valid is not None:
        expected = (batch, height, width) if flow.ndim == 4 else (height, width)
        if valid.shape != expected:
            raise ValueError(f"valid: expected shape {expected} to match flow, got {tuple(valid.shape)}")
        mask = (valid.detach().float().cpu().numpy() if isinstance(valid, Tensor) else valid) >= 0.5
        mask = mask.reshape(-1, width)
    # The batch is colored as one tall image, so that all flows share one scale.
    colors = flow_to_color(flows.permute(0, 2, 3, 1).reshape(-1, width, 2).numpy(), mask, max_px)
    return _from_batch(torch.from_numpy(colors).view(batch, height, width, 3).permute(0, 3, 1, 2), flow)


def warp(
    image: np.ndarray | Tensor, flow: np.ndarray | Tensor, mode: Literal["bilinear", "nearest"] | None = None
) -> tuple[Any, Any]:
    """Sample an image, a mask or a map of labels at p + flow(p).

    Warping image 2 with the flow from image 1 to image 2 reconstructs image 1. For tensors the bilinear
    result is differentiable with respect to both arguments.

    Args:
        image: An array (H, W) or (H, W, C), or a tensor (H, W), (C, H, W) or (B, C, H, W), with any range of
            values. With a batch of flows, a tensor (B, H, W) is a batch of maps.
        flow: An array (H, W, 2), or a tensor (2, H, W) or (B, 2, H, W), in pixels.
        mode: "bilinear" interpolates, and "nearest" takes the value of the nearest pixel, which keeps labels
            from being mixed. Default: "nearest" for a mask or a map of ids (one channel of integers, with few
            values or flat regions), and otherwise "bilinear".

    Returns:
        The warped image in the layout and data type of `image`, and a bool mask (H, W) or (B, H, W) of the
        pixels whose target lies inside the image. The other pixels are 0.

    Raises:
        ValueError: An argument has a wrong shape, or the two differ in size. `resize_flow` fits the flow
            to a feature map.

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
    # Half precision cannot represent the coordinates of large images.
    dtype = torch.promote_types(torch.promote_types(images.dtype, flows.dtype), torch.float32)
    flows = flows.to(images.device, dtype)
    if mode == "nearest" or (mode is None and _holds_ids(images)):
        warped, inside = _warp_nearest(images, flows)
    else:
        warped, inside = warping.warp(images.to(dtype), flows)
        warped = (warped if images.is_floating_point() else warped.round()).to(images.dtype)
    inside = inside if planes.ndim == 4 else inside[0]
    result = _from_batch(warped, planes).reshape(image.shape)
    return result, inside if isinstance(image, Tensor) else inside.numpy()


def resize_flow(flow: np.ndarray | Tensor, size: Sequence[int]) -> Any:
    """Resize a dense flow bilinearly, and scale its vectors to the new pixels.

    For tensors the result is differentiable.

    Args:
        flow: An array (H, W, 2), or a tensor (2, H, W) or (B, 2, H, W), in pixels.
        size: The new height and width.

    Returns:
        The flow in the same layout, in at least float32.

    Raises:
        ValueError: `flow` has a wrong shape, or `size` is not two positive integers.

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
    x, y = F.interpolate(flows, (height, width), mode="bilinear").unbind(1)
    scaled = [x * (width / flows.shape[3]), y * (height / flows.shape[2])]
    return _from_batch(torch.stack(scaled, dim=1), flow)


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
    values = images.long()
    is_flat = (values[..., 1:] == values[..., :-1]).float().mean() >= 0.8
    return images.dtype not in (torch.uint8, torch.uint16) or bool(is_flat) or len(torch.unique(values)) <= 32


def _warp_nearest(images: Tensor, flows: Tensor) -> tuple[Tensor, Tensor]:
    """Warp by indexing, which keeps ids that float32 cannot represent."""
    x, y = warping.target(flows)
    inside = in_frame(x, y)
    columns, rows = ((values.masked_fill(~inside, 0) + 0.5).long() for values in (x, y))
    samples = torch.arange(len(images), device=images.device).view(-1, 1, 1)
    values = images if images.is_floating_point() else images.long()  # torch cannot index uint16.
    warped = values[samples, :, rows, columns].masked_fill(~inside[..., None], 0)
    return warped.permute(0, 3, 1, 2).to(images.dtype), inside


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
