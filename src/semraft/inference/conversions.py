"""Conversion of the images that `predict` accepts to NumPy arrays, and of its flows back to tensors."""

import os
from collections.abc import Sequence
from typing import Any, Protocol, SupportsIndex, runtime_checkable

import numpy as np
import torch
from torch import Tensor

from semraft.data.files.pictures import encode, read_files
from semraft.ops.color import flow_to_color
from semraft.ops.image_range import describe_range, normalized_range
from semraft.sample import Flow, Image
from semraft.sample.geometry.sizes import reduced_size
from semraft.storage.npz import MAX_PIXELS, MAX_SIDE_PX
from semraft.system.notices import option

MAX_OVERSHOOT = 64
"""The gray levels by which a float image may leave 0..255, as after bicubic resizing."""


class FlowArray(np.ndarray):
    """A flow (H, W, 2) in pixels. It is a plain array that a notebook displays in the Middlebury colors."""

    def __array_wrap__(self, array: Any, context: Any = None, return_scalar: bool = False) -> Any:
        """Return a plain scalar or array from a NumPy function, unless the result is a flow too."""
        if array.ndim == 0:
            return array[()]
        is_flow = array.ndim == 3 and array.shape[2] == 2 and array.dtype.kind == "f"
        return array.view(FlowArray) if is_flow and not isinstance(array, FlowArray) else array

    def __reduce_ex__(self, protocol: SupportsIndex) -> Any:
        """Pickle a plain array, which loads without semraft."""
        return np.asarray(self).__reduce_ex__(protocol)

    def _repr_png_(self) -> bytes | None:
        """Return the color-coded flow as PNG, or None if the array is only a slice, such as one component."""
        if self.ndim != 3 or self.shape[2] != 2:
            return None
        return encode(".png", flow_to_color(np.asarray(self))[..., ::-1])


@runtime_checkable
class PillowImage(Protocol):
    """The part of `PIL.Image.Image` that semraft uses."""

    @property
    def mode(self) -> str: ...

    def convert(self, mode: str) -> Any: ...


type AnyImage = np.ndarray | Tensor | str | os.PathLike[str] | PillowImage
"""An RGB array (H, W, 3) or tensor (3, H, W) or (B, 3, H, W) in 0..255, a path, or a Pillow image.

Gray images with or without a channel axis, and RGBA images, are converted as their files are.
"""


def to_image_pairs(
    image1: object, image2: object, max_side: int | None = None
) -> list[tuple[np.ndarray, np.ndarray]]:
    """Convert two images, or two batches of images, to pairs of contiguous uint8 arrays (H, W, 3).

    Raises:
        ValueError: An image has a wrong type or shape, or the batches differ in length.
        DamagedFile: An image file cannot be decoded.
    """
    image1, image2 = read_files(image1, image2)
    first, second = to_images("image1", image1, max_side), to_images("image2", image2, max_side)
    if len(first) != len(second):
        raise ValueError(f"image1 and image2 differ in batch size: {len(first)} and {len(second)}")
    return list(zip(first, second, strict=True))


def to_images(name: str, image: object, max_side: int | None = None) -> list[Image]:
    """Convert an image or a batch to contiguous uint8 arrays (H, W, 3). An error starts with `name`."""
    image = _to_rgb(*read_files(image))
    if isinstance(image, Tensor):
        has_levels = image.dtype == torch.uint8 or image.is_floating_point()
        if not has_levels or image.ndim not in (3, 4) or image.shape[-3] != 3 or not len(image):
            raise ValueError(
                f"{name}: expected a uint8 or float tensor (3, H, W) or (B, 3, H, W) of RGB values 0..255, "
                f"got {image.dtype} of shape {tuple(image.shape)}"
            )
        _require_size(name, image.shape[-2:], max_side)
        batch = _to_gray_levels(name, image if image.ndim == 4 else image[None])
        return list(batch.permute(0, 2, 3, 1).contiguous().cpu().numpy())
    if isinstance(image, PillowImage):
        if image.mode == "F" or image.mode.startswith("I"):  # Pillow would clip these values at 255.
            raise ValueError(
                f"{name}: expected a Pillow image with 8 bits per channel, got mode {image.mode}"
            )
        _require_size(name, getattr(image, "size", (0, 0))[::-1], max_side)
        image = np.asarray(image.convert("RGB"))
    has_levels = isinstance(image, np.ndarray) and (image.dtype == np.uint8 or image.dtype.kind == "f")
    if not isinstance(image, np.ndarray) or not has_levels or image.shape[2:] != (3,):
        actual_type = (
            f"{image.dtype} of shape {image.shape}" if isinstance(image, np.ndarray) else type(image)
        )
        raise ValueError(
            f"{name}: expected a uint8 or float array (H, W, 3) of RGB values 0..255, got {actual_type}"
        )
    _require_size(name, image.shape[:2], max_side)
    # Copy, because PyTorch warns about read-only arrays and OpenCV rejects some strides.
    copy = np.array(image, image.dtype.newbyteorder("="), order="C")
    return [copy if copy.dtype == np.uint8 else _to_gray_levels(name, torch.from_numpy(copy)).numpy()]


def _to_rgb(image: object) -> object:
    """Repeat the channel of a gray array or tensor, or drop the alpha channel. Anything else stays."""
    if isinstance(image, np.ndarray) and image.ndim >= 2 and image.shape[2:] in ((), (1,), (4,)):
        return np.broadcast_to(np.atleast_3d(image)[..., :3], (*image.shape[:2], 3))
    if isinstance(image, Tensor) and image.ndim >= 2 and image.shape[-3:-2] in ((), (1,), (4,)):
        planes = image[None] if image.ndim == 2 else image[..., :3, :, :]
        return planes.expand(*planes.shape[:-3], 3, -1, -1)
    return image


def _require_size(name: str, size: tuple[int, ...], max_side: int | None) -> None:
    """Reject an image that is larger than a file or OpenCV allows, unless `max_side` reduces it enough."""
    height, width = size
    if max_side and height * width:
        size = reduced_size(size, min(size) * max_side**2 / max(size))
    if size[0] * size[1] > MAX_PIXELS or max(size) > MAX_SIDE_PX:
        raise ValueError(
            f"{name} is {width}x{height} (width x height), but the limits are {MAX_PIXELS:,} pixels and "
            f"{MAX_SIDE_PX:,} px per side: crop it, or reduce it as {option('max_side')} of `predict` does"
        )


def _to_gray_levels(name: str, image: Tensor) -> Tensor:
    """Round values in 0..255 to uint8, which the classical flow and the geometry work on."""
    if not image.is_floating_point() or not image.numel():
        return image.byte()
    if value_range := normalized_range(image):
        raise ValueError(describe_range(name, value_range))
    lowest, highest = map(float, torch.aminmax(image.detach()))
    if not -MAX_OVERSHOOT <= lowest <= highest <= 255 + MAX_OVERSHOOT:
        raise ValueError(
            f"{name}: expected a uint8 or float image of RGB values 0..255, got values from {lowest:g} to "
            f"{highest:g}"
        )
    return image.detach().round().clamp(0, 255).byte()


def to_flow_arrays(name: str, flow: np.ndarray | Tensor, count: int) -> list[np.ndarray]:
    """Convert a flow to one array (h, w, 2) for each of `count` image pairs.

    Args:
        name: The name of the argument, for the error message.
        flow: An array (h, w, 2), or a tensor (2, h, w) or (B, 2, h, w).

    Raises:
        ValueError: The flow has another shape or is not finite.
    """
    flows = flow[None] if isinstance(flow, np.ndarray | Tensor) else np.zeros(0)
    if isinstance(flow, Tensor) and flow.ndim in (3, 4):
        flows = (flow if flow.ndim == 4 else flow[None]).detach().permute(0, 2, 3, 1).float().cpu().numpy()
    if flows.shape[3:] != (2,) or len(flows) not in (1, count) or not np.isfinite(flows).all():
        raise ValueError(
            f"{name}: expected a flow without NaN or Inf, as an array (H, W, 2) or a tensor (2, H, W) or "
            f"(B, 2, H, W), got shape {tuple(np.shape(flow))}"
        )
    if isinstance(flows, np.ndarray) and not flows.dtype.isnative:  # A PFM file may be big-endian.
        flows = flows.astype(flows.dtype.newbyteorder())
    return list(flows) * (count // len(flows))


def to_tensor_like(flows: Sequence[Flow], image: Tensor) -> Tensor:
    """Stack flows on the device of `image`, which decides whether a single flow has a batch axis."""
    batch = torch.from_numpy(np.stack(flows)).permute(0, 3, 1, 2).contiguous().to(image.device)
    return batch if image.ndim == 4 or len(batch) > 1 else batch[0]
