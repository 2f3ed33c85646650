"""Differentiable least-squares fits of parametric motion models to all segments of a batch at once.

Let (x, y) be coordinates relative to a segment's center in units of its size, and (u, v) the flow in the same
units. All three models are then linear in eight parameters:

    u = a0 x + a1 y + a2 - X (g x + h y)
    v = b0 x + b1 y + b2 - Y (g x + h y)

For a homography, (X, Y) is the target (x + u, y + v). For a plane with small motion, (X, Y) = (x, y), which
is the quadratic model of Longuet-Higgins and Prazdny (1980). For affine motion, (X, Y) = 0 and g = h = 0.
"""

from typing import Literal, NamedTuple

import torch
from jaxtyping import Bool, Float, Int64
from torch import Tensor

from semraft.ops.classes import PLANAR, RIGID
from semraft.ops.constants import constant
from semraft.ops.kernels.backends import without_autocast
from semraft.ops.labels import INSTANCE_STEP, first_pixels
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
    """Index into the flattened `B H W`. A segment's own pixels pad its last block, masked by `counts`."""
    counts: Bool[Tensor, "N P"]
    segment: Int64[Tensor, " N"]
    """Index of the block's segment within the whole batch."""
    x: Float[Tensor, "N P"]
    """Coordinates relative to the segment's centroid, in units of its `scale_px`. Padding is 0."""
    y: Float[Tensor, "N P"]
    scale_px: Float[Tensor, " S"]
    """Root mean square distance of a segment's pixels from its centroid, divided by sqrt(2)."""
    size: Float[Tensor, " S"]
    """Number of pixels in each segment, or 1 for an empty one."""
    planar: Bool[Tensor, " S"]


def model_segments(segments: Int64[Tensor, "B H W"], min_pixels: int, max_segments: int) -> SegmentPixels:
    """Collect each image's `max_segments` largest connected segments among the classes with a motion model.

    An image with fewer segments gets empty ones. On a GPU, empty blocks fill up the largest possible number,
    so that no shape depends on the labels.

    Args:
        segments: Segment ids from `ops.labels.segment_ids`.
    """
    device = segments.device
    order, start, size, label = _largest_segments(segments, min_pixels, max_segments)
    blocks = -(-size // BLOCK_PX)
    end_block = blocks.cumsum(0)
    knows_count = segments.is_cpu and not torch.compiler.is_compiling()
    block = torch.arange(
        int(end_block[-1]) if knows_count else len(order) // BLOCK_PX + len(size), device=device
    )
    segment = torch.searchsorted(end_block, block, right=True).clamp(max=len(size) - 1)
    place = BLOCK_PX * (block - (end_block - blocks)[segment])[:, None] + torch.arange(
        BLOCK_PX, device=device
    )
    counts = place < size[segment, None]
    size = size.clamp(min=1)
    pixel = order[(start[segment, None] + place % size[segment, None]) % len(order)]

    def mean_of_segments(values: Float[Tensor, "K N P"]) -> Float[Tensor, "K S"]:
        sums = (values * counts).sum(dim=2)
        return sums.new_zeros(len(sums), len(size)).index_add(1, segment, sums) / size

    height, width = segments.shape[1:]
    position = torch.stack([pixel % width, pixel // width % height])
    position = position.double() if segments.is_cpu else position.float()  # Not every GPU has float64.
    offset = position - mean_of_segments(position)[:, segment, None]
    scale = mean_of_segments(offset.square()).mean(dim=0).sqrt()
    scale = torch.where(scale == 0, 1, scale)  # A segment of a single pixel has no extent.
    x, y = (offset / scale[segment, None] * counts).float()
    is_planar = torch.isin(label, constant(PLANAR, device))
    return SegmentPixels(pixel, counts, segment, x, y, scale.float(), size.float(), is_planar)


def _largest_segments(
    segments: Int64[Tensor, "B H W"], min_pixels: int, max_segments: int
) -> tuple[Int64[Tensor, " Q"], Int64[Tensor, " S"], Int64[Tensor, " S"], Int64[Tensor, " S"]]:
    """Sort the pixels of a batch by segment, and return the start, the size and the class of the largest."""
    batch, pixels = len(segments), segments[0].numel()
    labels = segments % INSTANCE_STEP
    is_modeled = torch.isin(labels, constant((*PLANAR, *RIGID), segments.device))
    firsts, order = first_pixels(torch.where(is_modeled, segments, IGNORE_LABEL)).sort(dim=1, stable=True)
    index = torch.arange(pixels + 1, device=segments.device)
    starts = torch.searchsorted(firsts, index.repeat(batch, 1))
    sizes = starts.diff()  # A segment's size stands at its first pixel.
    sizes = torch.where(is_modeled.flatten(1) & (sizes >= min_pixels), sizes, 0)
    # Of two segments of one size, the earlier one is preferred.
    first = (sizes * pixels - index[:-1]).topk(min(max_segments, pixels)).indices
    earlier_pixels = pixels * torch.arange(batch, device=segments.device)[:, None]
    start = starts.gather(1, first) + earlier_pixels
    label = labels.flatten(1).gather(1, first)
    return (
        (order + earlier_pixels).flatten(),
        start.flatten(),
        sizes.gather(1, first).flatten(),
        label.flatten(),
    )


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
