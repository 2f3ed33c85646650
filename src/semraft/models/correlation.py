"""The all-pairs correlation of two feature maps, and the lookup of windows in it.

`pyramid` and `lookup` define both with tensor operations. `make_lookup` computes the same values with a
device's kernels, in one of two ways. It either stores the all-pairs volume, or computes the products of each
window on demand, so that memory grows linearly with the number of pixels. It uses the plain definition if
that was edited, or if no kernels work.

Everything here runs in float32 (or in float64 for float64 features), also under autocast. In half precision,
the product of 256-channel features overflows and coordinates are off by whole pixels.
"""

from collections.abc import Callable
from functools import cache, partial
from importlib import import_module
from types import ModuleType
from typing import Literal

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.config import CorrelationKind
from semraft.models.fast.correlation import kernel_lookup, with_gradient_of_points
from semraft.models.kernel_choice import describe_error, kernels_work, prefers_plain, reject_kernels
from semraft.models.memory import volumes_fit
from semraft.ops.kernels.backends import without_autocast
from semraft.ops.kernels.cache_files import require_triton_cache
from semraft.ops.kernels.compiled import has_cpu_kernel
from semraft.ops.kernels.equations import has_fast_path, is_edited
from semraft.system import linux_needed

CHEAPER_ON_DEMAND_CELLS = {"inference": 0, "training": 400}
"""Feature-map locations per iteration above which the on-demand lookup is faster on a CPU.

The cost of the volume is quadratic in the number of locations, and the cost of a lookup is linear. Inference
always works on demand, because later iterations reuse most products of the first one.
"""

type Lookup = Callable[[Float[Tensor, "B 2 h w"]], Float[Tensor, "B D h w"]]
"""Maps points (x, y) in the feature map of frame 2 to windows. Channels are ordered by level, x, then y."""


@has_fast_path
def all_pairs(
    features1: Float[Tensor, "B C h w"], features2: Float[Tensor, "B C h w"]
) -> Float[Tensor, "B h w h w"]:
    """Compute the scaled dot product f1(p) . f2(q) / sqrt(C) for all locations p and q of two feature maps.

    Entry `[b, i, j]` is the map over frame 2 for location (i, j) of frame 1, and holds the logits of a
    softmax over matches. The features are scaled before the product to keep it in range. The RAFT paper
    (section 3.2) scales afterwards.
    """
    batch, channels, height, width = features1.shape
    with without_autocast(features1.device):
        rows = (in_full_precision(features1) / channels**0.5).flatten(2).transpose(1, 2)  # B hw C
        columns = in_full_precision(features2).flatten(2)  # B C hw
        return torch.matmul(rows, columns).view(batch, height, width, height, width)


def in_full_precision(values: Float[Tensor, "*shape"]) -> Float[Tensor, "*shape"]:
    """Convert half precision to float32, and leave float32 and float64 unchanged."""
    return values.to(torch.promote_types(values.dtype, torch.float32))


@has_fast_path
def pyramid(
    features1: Float[Tensor, "B C h w"], features2: Float[Tensor, "B C h w"], levels: int
) -> list[Float[Tensor, "N 1 _ _"]]:
    """Build the all-pairs volume, pooled over frame 2 by 1, 2, 4, ... N = B h w indexes frame 1."""
    return pool_pyramid(all_pairs(features1, features2).flatten(0, 2)[:, None], levels)


@has_fast_path
def pool_pyramid(maps: Float[Tensor, "B C h w"], levels: int) -> list[Float[Tensor, "B C _ _"]]:
    """Average-pool maps by factors of 1, 2, 4, ..."""
    pooled_maps = [maps]
    while len(pooled_maps) < levels:
        pooled_maps.append(F.avg_pool2d(pooled_maps[-1], 2))
    return pooled_maps


@has_fast_path
def lookup(
    volumes: list[Float[Tensor, "N 1 _ _"]], points: Float[Tensor, "B 2 h w"], radius: int
) -> Float[Tensor, "B D h w"]:
    """Sample each level bilinearly in a window around each point. Samples outside the frame are zero.

    `points` are (x, y) in the feature map of frame 2, with integers at the centers of its locations. Level l
    is sampled around points / 2^l, at offsets from -radius to radius in that level's units. The D = levels (2
    radius + 1)^2 channels are ordered by level, then x, then y, as the published weights expect (RAFT,
    section 3.2).
    """
    batch, _, height, width = points.shape
    centres = points.permute(0, 2, 3, 1).reshape(-1, 1, 1, 2)
    steps = torch.arange(-radius, radius + 1, device=points.device, dtype=points.dtype)
    window = torch.stack(torch.meshgrid(steps, steps, indexing="ij"), dim=-1)  # x along rows, y along columns
    samples = []
    for level, volume in enumerate(volumes):
        # Without align_corners, pixel x is at (2x + 1) / size - 1, which also works for a size of 1. With it,
        # the position is 2x / (size - 1) - 1, which gives NaN for images below 128 pixels.
        # new_tensor would turn the frame size into a constant of an exported network.
        size = torch.stack([points.new_ones(()) * volume.shape[side] for side in (-1, -2)])
        grid = ((2 * centres / 2**level + 1) / size - 1) + 2 * window / size
        sampled = F.grid_sample(volume, grid, align_corners=False)
        samples.append(sampled.view(batch, height, width, -1))
    return torch.cat(samples, dim=-1).permute(0, 3, 1, 2).contiguous()


def make_lookup(
    features1: Float[Tensor, "B C h w"],
    features2: Float[Tensor, "B C h w"],
    levels: int,
    radius: int,
    num_updates: int,
    kind: CorrelationKind = "auto",
) -> Lookup:
    """Create the correlation lookup for two feature maps. Gradients flow to the features and the points.

    Args:
        features1: Features of frame 1, in float32 or float64.
        features2: Features of frame 2, with the same type.
        num_updates: Number of lookups that will follow. `auto` uses it to choose the faster method.
        kind: Whether to store the volume or to compute products on demand. The plain lookup, whether selected
            or used as a fallback, always stores the volume.

    Raises:
        ValueError: `kind` is "on-demand", but there is no kernel for this type and device.
    """
    kernels = choose_kernels(features1, levels, radius)
    if kernels is None:
        if kind == "on-demand" and not _runs_plain(features1.device):
            where = f"{features1.dtype} on {features1.device.type}"
            raise ValueError(f"correlation on demand has no kernel for {where}: use all-pairs or auto")
        volumes = pyramid(features1, features2, levels)
        return lambda points: lookup(volumes, points, radius)
    on_demand = choose(kind, features1, num_updates) == "on-demand"
    # Pooling the features of frame 2 is equivalent to pooling the volume.
    fast = kernel_lookup(kernels, features1, pool_pyramid(features2, levels), radius, on_demand)
    return with_gradient_of_points(
        fast, partial(pyramid, features1, features2, levels), partial(lookup, radius=radius)
    )


def choose_kernels(features: Float[Tensor, "B C h w"], levels: int, radius: int) -> ModuleType | None:
    """Return the kernels that look up these features, or None if the plain lookup must run."""
    kernels = None if _runs_plain(features.device) else correlation_kernels(features)
    if not getattr(kernels, "NEEDS_TRIAL", False):
        return kernels
    return (
        kernels if kernels_work(kernels, lookup, features.device, levels, radius, features.shape[1]) else None
    )


def _runs_plain(device: torch.device) -> bool:
    has_edits = any(is_edited(part) for part in (all_pairs, pyramid, pool_pyramid, lookup))
    return has_edits or prefers_plain(device)


def choose(
    kind: CorrelationKind, features: Float[Tensor, "B C h w"], num_updates: int
) -> Literal["all-pairs", "on-demand"]:
    """Resolve `auto` for features of this size and device. Other kinds are returned unchanged."""
    if kind != "auto":
        return kind
    batch, _, height, width = features.shape
    cells = height * width
    trains = torch.is_grad_enabled() and features.requires_grad
    if features.device.type == "cpu":
        limit = CHEAPER_ON_DEMAND_CELLS["training" if trains else "inference"]
        return "on-demand" if cells > limit * num_updates else "all-pairs"
    if trains and torch.are_deterministic_algorithms_enabled():
        return "all-pairs"  # On demand, gradients are added by atomic operations in an arbitrary order.
    return "all-pairs" if volumes_fit(batch, cells, trains, features.device) else "on-demand"


def correlation_kernels(features: Tensor) -> ModuleType | None:
    """Return the module with the kernels for these features (Numba or Triton), or None."""
    if has_cpu_kernel(features):
        from semraft.ops.kernels.cpu import correlation_numba

        return correlation_numba
    is_supported = features.device.type == "cuda" and features.dtype == torch.float32
    if is_supported and not torch.compiler.is_exporting():
        return _import_triton_kernels(features.device)
    return None


@cache
def _import_triton_kernels(device: torch.device) -> ModuleType | None:
    if reason := linux_needed("Triton"):
        reject_kernels(device, reason)
        return None
    try:
        require_triton_cache()
        return import_module("semraft.ops.kernels.gpu.correlation_triton")
    except Exception as error:  # Triton is missing, or its version does not accept the kernels.
        reject_kernels(device, describe_error(error))
        return None
