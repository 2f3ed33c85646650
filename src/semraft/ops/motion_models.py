"""Differentiable least-squares fits of parametric motion models to all segments of a batch at once.

Let (x, y) be coordinates relative to a segment's center in units of its size, and (u, v) the flow in the same
units. All three models are then linear in eight parameters:

    u = a0 x + a1 y + a2 - X (g x + h y)
    v = b0 x + b1 y + b2 - Y (g x + h y)

For a homography, (X, Y) is the target (x + u, y + v). For a plane with small motion, (X, Y) = (x, y), which
is the quadratic model of Longuet-Higgins and Prazdny (1980). For affine motion, (X, Y) = 0 and g = h = 0.
"""

from typing import Literal, NamedTuple

import numpy as np
import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.ops.classes import PLANAR, RIGID
from semraft.ops.kernels.backends import without_autocast
from semraft.ops.labels import INSTANCE_STEP, largest_segments
from semraft.sample import IGNORE_LABEL

RIDGE = 1e-6
"""Regularizer on the diagonal of the normal equations, whose entries are about 1. It must be positive,
because nothing else constrains g and h for affine motion."""

BLOCK_PX = 512
"""Number of pixels whose products are summed in one matrix multiplication."""

PlaneModel = Literal["homography", "quadratic"]


class SegmentPixels(NamedTuple):
    """The pixels of all modeled segments of a batch, in blocks of `BLOCK_PX` pixels from one segment each."""

    pixel: Int64[Tensor, "N P"]
    """Index into the flattened `B H W`. A segment's last pixel pads its last block, masked by `counts`."""
    counts: Bool[Tensor, "N P"]
    segment: Int64[Tensor, " N"]
    """Index of the block's segment within the whole batch."""
    x: Float[Tensor, "N P"]
    """Coordinates relative to the segment's centroid, in units of its `scale_px`. Padding is 0."""
    y: Float[Tensor, "N P"]
    scale_px: Float[Tensor, " S"]
    """Root mean square distance of a segment's pixels from its centroid, divided by sqrt(2)."""
    size: Float[Tensor, " S"]
    """Number of pixels in each segment."""
    planar: Bool[Tensor, " S"]
    label: Int64[Tensor, " S"]


def model_segments(segments: Int64[Tensor, "B H W"], min_pixels: int, max_segments: int) -> SegmentPixels:
    """Collect each image's `max_segments` largest connected segments among the classes with a motion model.

    Args:
        segments: Segment ids from `ops.labels.segment_ids`.
    """
    ids = segments.cpu().numpy()
    modelled = np.isin(np.arange(INSTANCE_STEP), (*PLANAR, *RIGID))
    ids = np.where(modelled[ids % INSTANCE_STEP], ids, IGNORE_LABEL)
    order, sizes, labels = [], [], []
    for number, image in enumerate(ids):
        numbers, largest_ids = largest_segments(image, min_pixels, max_segments)
        size = np.bincount(numbers.ravel() + 1, minlength=len(largest_ids) + 1)
        # NumPy sorts 16-bit integers ten times as fast.
        pixels = numbers.ravel().astype(np.int16).argsort(kind="stable")[size[0] :]
        order.append(pixels + number * image.size)
        sizes.append(size[1:])
        labels.append(largest_ids % INSTANCE_STEP)
    arrays = _in_blocks(np.concatenate(order), np.concatenate(sizes), ids.shape[-2:])
    label = np.concatenate(labels)
    return SegmentPixels(
        *(torch.from_numpy(array).to(segments.device) for array in (*arrays, np.isin(label, PLANAR), label))
    )


def _in_blocks(
    order: Int64[np.ndarray, " Q"], size: Int64[np.ndarray, " S"], frame: tuple[int, int]
) -> tuple[np.ndarray, ...]:
    """Build the fields of `SegmentPixels` up to `size` from pixel indices that are sorted by segment."""
    height, width = frame
    starts, ends = np.cumsum(size) - size, np.cumsum(size)
    number = np.repeat(np.arange(len(size)), size)
    position = np.stack([order % width, order // width % height]).astype(np.float64)
    offset = position - (np.add.reduceat(position, starts, axis=1) / size)[:, number]
    scale = np.sqrt(np.add.reduceat(np.square(offset).sum(0) / 2, starts) / size)
    scale[scale == 0] = 1  # A segment of a single pixel has no extent.
    x, y = (offset / scale[number]).astype(np.float32)

    blocks = -(-size // BLOCK_PX)
    segment = np.repeat(np.arange(len(size)), blocks)
    first_block = np.cumsum(blocks) - blocks
    start = starts[segment] + BLOCK_PX * (np.arange(len(segment)) - first_block[segment])
    place = start[:, None] + np.arange(BLOCK_PX)
    counts = place < ends[segment, None]
    place = np.minimum(place, ends[segment, None] - 1)
    floats = scale.astype(np.float32), size.astype(np.float32)
    return order[place], counts, segment, x[place] * counts, y[place] * counts, *floats


def model_residuals(
    flows: Float[Tensor, "t B 2 H W"],
    pixels: SegmentPixels,
    plane_model: PlaneModel = "homography",
    ridge: float = RIDGE,
    stop_gradient: bool = False,
) -> Float[Tensor, "t N 2 P"]:
    """Fit a motion model to each segment and return each pixel's flow residual, in pixels.

    Planar classes use `plane_model` and the other classes use affine motion. The residual is that of the
    linear equations in the module docstring. For a homography, it is the distance to the model's target times
    the relative depth 1 + g x + h y. This factor is about 1 and keeps the residual finite where an extreme
    flow makes the depth vanish. Flow that follows the model gives 0, up to the ridge and rounding.

    Args:
        stop_gradient: Treat the fitted parameters as constants in the backward pass.
    """
    scale = pixels.scale_px.to(flows.dtype)[pixels.segment, None]
    of_pixels = flows.movedim(2, 1).flatten(2)
    moved = of_pixels.gather(2, pixels.pixel.flatten().expand(*of_pixels.shape[:2], -1))
    moved = moved.view(*of_pixels.shape[:2], *pixels.pixel.shape) * (pixels.counts / scale)
    place = torch.stack([pixels.x, pixels.y, pixels.counts.to(pixels.x)]).to(flows.dtype)
    target = place[:2] + moved if plane_model == "homography" else place[:2].expand_as(moved)
    target = torch.where(pixels.planar[pixels.segment, None], target, 0)
    # The nine terms of the equations: x, y, 1, X x, X y, Y x, Y y, u, v.
    known = place.expand(len(flows), *place.shape)
    products = torch.cat(
        [known, target[:, :1] * known[:, :2], target[:, 1:] * known[:, :2], moved], dim=1
    ).transpose(1, 2)
    with without_autocast(flows.device):  # Autocast would multiply in half precision.
        of_blocks = products @ products.mT
        sums = of_blocks.new_zeros(len(flows), len(pixels.size), 9, 9)
        means = sums.index_add(1, pixels.segment, of_blocks) / pixels.size.to(sums.dtype)[:, None, None]
        parameters = _fit(means, ridge)
        if stop_gradient:
            parameters = parameters.detach()
        left = _leaves(parameters).index_select(1, pixels.segment) @ products
    return left * scale[:, None]


def _fit(means: Float[Tensor, "t S 9 9"], ridge: float) -> Float[Tensor, "t S 8"]:
    """Solve each segment's normal equations, given its means of the pairwise products of the nine terms."""
    square, by_x, by_y = means[..., :3, :3], -means[..., :3, 3:5], -means[..., :3, 5:7]
    far = means[..., 3:5, 3:5] + means[..., 5:7, 5:7]
    along = means[..., 3:5, 7] + means[..., 5:7, 8]
    matrix = torch.cat(
        [
            torch.cat([square, torch.zeros_like(square), by_x], dim=-1),
            torch.cat([torch.zeros_like(square), square, by_y], dim=-1),
            torch.cat([by_x.mT, by_y.mT, far], dim=-1),
        ],
        dim=-2,
    )
    matrix = matrix + ridge * torch.eye(8, dtype=matrix.dtype, device=matrix.device)
    right = torch.cat([means[..., :3, 7], means[..., :3, 8], -along], dim=-1)
    # `solve` would synchronize with the device to check for a singular matrix, which the ridge rules out.
    solution: Tensor = torch.linalg.solve_ex(matrix, right)[0]
    return solution


def _leaves(parameters: Float[Tensor, "t S 8"]) -> Float[Tensor, "t S 2 9"]:
    """Return the coefficients of the nine terms in the residuals of u and v."""
    of_u, of_v, depth = torch.split(parameters, [3, 3, 2], dim=-1)
    zeros, ones = torch.zeros_like(depth), torch.ones_like(depth[..., :1])
    return torch.stack(
        [
            torch.cat([-of_u, depth, zeros, ones, zeros[..., :1]], dim=-1),
            torch.cat([-of_v, zeros, depth, zeros[..., :1], ones], dim=-1),
        ],
        dim=-2,
    )
