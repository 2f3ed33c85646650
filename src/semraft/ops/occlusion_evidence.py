"""Per-pixel evidence of occlusion, computed from two frames and a predicted flow without any weights.

A network's flow is blurred at motion boundaries, where occlusion occurs. It is therefore sharpened first. All
choices are soft, so that rounding on another device changes the result only slightly.
"""

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.warp import target

Images = Float[Tensor, "B 3 H W"]
Flow = Float[Tensor, "B 2 H W"]
Map = Float[Tensor, "B 1 H W"]

CHANNELS = 20
REACHES_PX = (12, 5)
"""The distances of the neighbors whose flow a pixel tries, one for each round of sharpening."""
SHARPNESS = 6
"""Competing flows are weighted by their color error to the power of minus this number."""
DAMPING = 10.0
"""The squared image gradient, in gray levels per pixel, below which a Lucas-Kanade step fades out."""


def occlusion_evidence(image1: Images, image2: Images, flow: Flow) -> Float[Tensor, "B C H W"]:
    """Compute `CHANNELS` maps on a signed logarithmic scale, for images in 0..255 and a flow in pixels."""
    image1 = _match_exposure(image1, _sample(image2, flow))
    gray1, gray2 = image1.mean(1, keepdim=True), image2.mean(1, keepdim=True)
    first_error = _error(image1, image2, flow)
    sharp = flow
    for reach_px in REACHES_PX:
        sharp = _borrow(image1, image2, _align(gray1, gray2, sharp), reach_px)
    warped = _sample(image2, sharp)
    change = warped - image1
    error = change.abs().mean(1, keepdim=True)
    maps = [
        first_error,
        error,
        _blur(error),
        (change - _blur(change)).abs().mean(1, keepdim=True),
        _edges(gray1),
        _edges(warped.mean(1, keepdim=True)),
        _length(sharp - flow),
        _length(flow) / 4,
        distance_outside(flow).clamp(-4, 16),
        distance_outside(sharp).clamp(-4, 16),
        *_deformation(flow),
        *_deformation(sharp),
        *_competition(flow, first_error),
        *_competition(sharp, error),
    ]
    values = torch.cat(maps, dim=1)
    return values.sign() * (1 + values.abs()).log()


def distance_outside(flow: Flow) -> Map:
    """Compute how far each match lies outside the frame, in pixels. It is negative inside."""
    height, width = flow.shape[-2:]
    x, y = target(flow)
    return torch.maximum(torch.maximum(-x, x - (width - 1)), torch.maximum(-y, y - (height - 1)))[:, None]


def _match_exposure(image: Images, reference: Images) -> Images:
    """Scale each color channel to the reference, with little weight on the pixels that differ most."""
    for _ in range(2):
        weight = 1 / (2 + (image - reference).abs().mean(1, keepdim=True))
        wanted = (weight * (reference + 1)).mean((2, 3), keepdim=True)
        image = image * (wanted / (weight * (image + 1)).mean((2, 3), keepdim=True))
    return image


def _align(gray1: Map, gray2: Map, flow: Flow) -> Flow:
    """Correct the flow by up to a pixel with a damped Lucas-Kanade step."""
    warped = _sample(gray2, flow)
    dx, dy = _gradients((gray1 + warped) / 2)
    dt = gray1 - warped
    products = torch.cat([dx * dx, dx * dy, dy * dy, dx * dt, dy * dt], dim=1)
    xx, xy, yy, xt, yt = _blur(_blur(products)).split(1, dim=1)
    xx, yy = xx + DAMPING, yy + DAMPING
    step = torch.cat([yy * xt - xy * yt, xx * yt - xy * xt], dim=1) / (xx * yy - xy * xy)
    return flow + step.clamp(-1, 1)


def _borrow(image1: Images, image2: Images, flow: Flow, reach_px: int) -> Flow:
    """Blend each pixel's flow with the flows of four neighbors, according to how well they match."""
    total, weights = torch.zeros_like(flow), torch.zeros_like(flow[:, :1])
    for candidate in (flow, *_neighbors(flow, reach_px)):
        weight = _match_weight(_blur(_error(image1, image2, candidate)))
        total = total + weight * candidate
        weights = weights + weight
    return total / weights


def _competition(flow: Flow, error: Map) -> tuple[Map, Map, Map]:
    """Compare each pixel with all pixels that land on its match.

    Returns:
        The excess of arriving pixels, the distance from the best match's flow, and the excess color error.
    """
    cost = (error + _blur(error)) / 2
    weight = (1 + cost / 4) ** -3
    sent = torch.cat([torch.ones_like(cost), weight, weight * cost, weight * flow], dim=1)
    arrived = _sample(_splat(sent, flow), flow)
    count, weights, costs, flows = arrived.split([1, 1, 1, 2], dim=1)
    inside = (-distance_outside(flow)).clamp(0, 1)
    return (
        inside * 4 * (count - 1),
        inside * 4 * _length(flows / weights - flow),
        inside * (cost - costs / weights),
    )


def _splat(values: Float[Tensor, "B C H W"], flow: Flow) -> Float[Tensor, "B C H W"]:
    """Add each pixel's values bilinearly to the four pixels around its match."""
    height, width = flow.shape[-2:]
    x, y = _clamped_target(flow)
    left, top = x.floor(), y.floor()
    sums = torch.zeros_like(values).flatten(2)
    for row, row_weight in ((top, 1 - (y - top)), (top + 1, y - top)):
        for column, column_weight in ((left, 1 - (x - left)), (left + 1, x - left)):
            index = row.clamp(max=height - 1).long() * width + column.clamp(max=width - 1).long()
            parts = (values * (row_weight * column_weight)[:, None]).flatten(2)
            sums = sums.scatter_add(2, index.flatten(1)[:, None].expand_as(parts), parts)
    return sums.reshape(values.shape)


def _deformation(flow: Flow) -> tuple[Map, Map]:
    """Compute the flow's divergence and the size of its gradient, per 8 pixels."""
    dx, dy = _gradients(8 * flow)
    return dx[:, :1] + dy[:, 1:], _length(dx) + _length(dy)


def _sample(image: Float[Tensor, "B C H W"], flow: Flow) -> Float[Tensor, "B C H W"]:
    """Warp an image. Unlike `ops.warp.warp`, repeat its border, which keeps the result continuous."""
    height, width = flow.shape[-2:]
    x, y = target(flow)
    grid = torch.stack([(2 * x + 1) / width - 1, (2 * y + 1) / height - 1], dim=-1)
    return F.grid_sample(image, grid, padding_mode="border", align_corners=False)


def _clamped_target(flow: Flow) -> tuple[Float[Tensor, "B H W"], Float[Tensor, "B H W"]]:
    height, width = flow.shape[-2:]
    x, y = target(flow.nan_to_num())  # A diverged network must not produce an invalid index.
    return x.clamp(0, width - 1), y.clamp(0, height - 1)


def _error(image1: Images, image2: Images, flow: Flow) -> Map:
    return (_sample(image2, flow) - image1).abs().mean(1, keepdim=True)


def _match_weight(error: Map) -> Map:
    return torch.exp(-SHARPNESS * (1 + error).log())


def _neighbors(values: Float[Tensor, "B C H W"], step: int) -> list[Float[Tensor, "B C H W"]]:
    """Return the values that lie `step` pixels to the left, to the right, above and below."""
    padded = F.pad(values, (step,) * 4, mode="replicate")
    rows, columns = padded[..., step:-step, :], padded[..., step:-step]
    span = 2 * step
    return [rows[..., :-span], rows[..., span:], columns[..., :-span, :], columns[..., span:, :]]


def _gradients(values: Float[Tensor, "B C H W"]) -> tuple[Float[Tensor, "B C H W"], Float[Tensor, "B C H W"]]:
    left, right, above, below = _neighbors(values, 1)
    return (right - left) / 2, (below - above) / 2


def _blur(values: Float[Tensor, "B C H W"]) -> Float[Tensor, "B C H W"]:
    """Average over 3x3 pixels. On a CPU, sums of slices are faster than pooling."""
    padded = F.pad(values, (1, 1, 1, 1), mode="replicate")
    rows = padded[..., :-2, :] + padded[..., 1:-1, :] + padded[..., 2:, :]
    return (rows[..., :-2] + rows[..., 1:-1] + rows[..., 2:]) / 9


def _edges(gray: Map) -> Map:
    return _length(torch.cat(_gradients(gray), dim=1))


def _length(vectors: Flow) -> Map:
    return vectors.square().sum(1, keepdim=True).sqrt()
