"""Per-pixel evidence of occlusion, computed from two frames and a predicted flow without any weights.

A network's flow is blurred at motion boundaries, where occlusion occurs. It is therefore sharpened first. All
choices are soft, so that rounding on another device changes the result only slightly.
"""

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.warp import target

type Images = Float[Tensor, "B 3 H W"]
type Flow = Float[Tensor, "B 2 H W"]
type Map = Float[Tensor, "B 1 H W"]

FINE_CHANNELS = 7
COARSE_CHANNELS = 21
MEAN = 0.7
"""The typical value of a map, which is subtracted from it."""
COARSE_REACHES_PX = (8, 3)
FINE_REACH_PX = 2
"""The distances of the neighbors whose flow a pixel tries, one for each round of sharpening."""
SHARPNESS = 6
"""Competing flows are weighted by their color error to the power of minus this number."""
RELATIVE_ERROR = 0.1
"""The expected error of a flow that leaves the frame is one pixel plus this fraction of its length."""
DAMPING = 10.0
"""The squared image gradient, in gray levels per pixel, below which a Lucas-Kanade step fades out."""


def occlusion_evidence(
    image1: Images, image2: Images, flow: Flow
) -> tuple[Float[Tensor, "B C H W"], Float[Tensor, "B D h w"]]:
    """Compute maps at full and at half resolution, for images in 0..255 and a flow in pixels.

    The maps have a signed logarithmic scale. The half resolution is rounded up.
    """
    small1, small2 = _halve(image1), _halve(image2)
    small_flow = _halve(flow) / 2
    gain = _exposure_gain(small1, _sample(small2, small_flow))
    image1, small1 = gain * image1, gain * small1

    small_sharp = small_flow
    for reach_px in COARSE_REACHES_PX:
        small_sharp = _align(small1, small2, _borrow(small1, small2, small_sharp, reach_px))
    coarse = [
        *_describe(small1, small2, small_flow),
        *_describe(small1, small2, small_sharp),
        *_competition(small1, small2, small_flow),
        *_competition(small1, small2, small_sharp),
        _length(small_sharp - small_flow),
    ]

    sharp = _borrow(image1, image2, double_size(2 * small_sharp, flow), FINE_REACH_PX)
    return _compress(_describe(image1, image2, sharp)), _compress(coarse)


def distance_outside(flow: Flow) -> Map:
    """Compute the signed distance of each match beyond the frame's border, in expected errors of the flow."""
    height, width = flow.shape[-2:]
    x, y = target(flow)
    distance_px = torch.maximum(torch.maximum(-x, x - (width - 1)), torch.maximum(-y, y - (height - 1)))
    return distance_px[:, None] / (1 + RELATIVE_ERROR * _length(flow))


def double_size(values: Float[Tensor, "B C h w"], like: Float[Tensor, "B D H W"]) -> Float[Tensor, "B C H W"]:
    """Enlarge maps by exactly 2, and drop the last row or column if the size of `like` is odd."""
    height, width = like.shape[-2:]
    return F.interpolate(values, scale_factor=2.0, mode="bilinear")[..., :height, :width]


def _describe(image1: Images, image2: Images, flow: Flow) -> list[Map]:
    """Compute the warping error, the edges of both frames, and the geometry of the flow."""
    warped = _sample(image2, flow)
    edges1, edges2 = (torch.cat(_gradients(_gray(image)), dim=1) for image in (image1, warped))
    strength1, strength2 = _length(edges1), _length(edges2)
    return [
        _gray((warped - image1).abs()),
        strength1,
        strength2,
        8 * _length(edges1 - edges2) / (strength1 + strength2 + 1),
        distance_outside(flow).clamp(-2, 2),
        *_deformation(flow),
    ]


def _compress(maps: list[Map]) -> Float[Tensor, "B C H W"]:
    return torch.cat([values.sign() * (1 + values.abs()).log() - MEAN for values in maps], dim=1)


def _exposure_gain(image: Images, reference: Images) -> Float[Tensor, "B 3 1 1"]:
    """Estimate the factor from each color channel to the reference, with little weight on outliers."""
    gain = torch.ones_like(image[..., :1, :1])
    for _ in range(2):
        weight = 1 / (2 + _gray((gain * image - reference).abs()))
        wanted = (weight * (reference + 1)).mean((2, 3), keepdim=True)
        gain = wanted / (weight * (image + 1)).mean((2, 3), keepdim=True)
    return gain


def _align(image1: Images, image2: Images, flow: Flow) -> Flow:
    """Correct the flow by up to a pixel with a damped Lucas-Kanade step."""
    gray1 = _gray(image1)
    warped = _sample(_gray(image2), flow)
    dx, dy = _gradients((gray1 + warped) / 2)
    dt = gray1 - warped
    products = torch.cat([dx * dx, dx * dy, dy * dy, dx * dt, dy * dt], dim=1)
    xx, xy, yy, xt, yt = torch.split(_blur(products), 1, dim=1)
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


def _competition(image1: Images, image2: Images, flow: Flow) -> tuple[Map, Map, Map]:
    """Compare each pixel with all pixels that land on its match.

    Returns:
        The excess of arriving pixels, the distance from the best match's flow, and the excess color error.
    """
    error = _error(image1, image2, flow)
    cost = (error + _blur(error)) / 2
    weight = (1 + cost / 4) ** -3
    sent = torch.cat([torch.ones_like(cost), weight, weight * cost, weight * flow], dim=1)
    arrived = _sample(_splat(sent, flow), flow)
    count, weights, costs, flows = torch.split(arrived, [1, 1, 1, 2], dim=1)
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
    return _gray((_sample(image2, flow) - image1).abs())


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


def _length(vectors: Flow) -> Map:
    return vectors.square().sum(1, keepdim=True).sqrt()


def _gray(image: Images) -> Map:
    return image.mean(1, keepdim=True)


def _halve(values: Float[Tensor, "B C H W"]) -> Float[Tensor, "B C h w"]:
    return F.avg_pool2d(F.pad(values, (0, 1, 0, 1), mode="replicate"), 2)
