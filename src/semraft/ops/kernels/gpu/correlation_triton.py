"""Triton kernels for RAFT's correlation lookup on a GPU, from stored volumes or computed on demand.

The samples around a point are whole steps apart and share its fractional offset (dx, dy). Interpolating one
integer window of (2r + 2)^2 values therefore gives all (2r + 1)^2 samples of a level. `correlation.lookup` is
the reference for values and gradients. This module requires Triton, so the package imports it only on use.

A cell is a location of the feature map. N is the number of cells of frame 1 in the batch and n the number per
image. K = 2r + 1, and the D = levels * K^2 samples are ordered by level, then x, then y. Level l is level 0
averaged over 2^l x 2^l cells, with sizes rounded down. Volumes and features may be in half precision, but
sums, windows and samples are float32. The points get no gradient, because RAFT detaches them.

For one 288x960 pair (float32, 256 channels, 4 levels, radius 4), `look_up` moves 15 MB of DRAM and is bound
by it. `correlate` reads 1.5 GB from the L1 cache and is bound by that. Per cell it reads 400 feature vectors,
and its backward pass adds 400 by atomics. The Triton kernels of `localcorr` 0.1.1 read 720 and add 1296.
These figures are counted, not timed.
"""

from collections.abc import Callable, Sequence
from typing import Any

import torch
import triton
import triton.language as tl
from jaxtyping import Float, Float32
from torch import Tensor

NEEDS_TRIAL = True
"""Requests a comparison with the plain lookup on each device before use (`models.kernel_choice`)."""
CELLS_AND_WARPS_LOOK_UP = (8, 4)
"""Cells and warps per program that reads volumes, which keeps eight independent loads in flight per
thread."""
CELLS_AND_WARPS_CORRELATE = (4, 8)
"""Cells and warps per program that reads features. The windows of neighboring cells overlap in the L1
cache."""
CHANNELS_CORRELATE = 16
"""Channels per loop iteration: two 32-byte sectors of each float32 feature vector in the windows."""


def look_up(
    volumes: list[Float[Tensor, "N _ _"]], points: Float32[Tensor, "N 2"], radius: int
) -> Float32[Tensor, "N D"]:
    """Sample each level bilinearly in a window around each point. Outside the map and at NaN the result is 0.

    `points` are (x, y) coordinates at level 0, with integers at the cell centers.

    Raises:
        ValueError: A tensor is not contiguous, or a level is not half the size of the previous level. The
            other three functions check the same.
    """
    size = check([volume.shape[1:] for volume in volumes], [*volumes, points])
    samples = points.new_empty(len(points), len(volumes) * (2 * radius + 1) ** 2)
    launch(look_up_kernel, CELLS_AND_WARPS_LOOK_UP, points, samples, size, radius, tuple(volumes))
    return samples


def look_up_backward(
    gradient: Float32[Tensor, "N D"],
    points: Float32[Tensor, "N 2"],
    radius: int,
    gradients: list[Float[Tensor, "N _ _"]],
) -> None:
    """Add the gradient of `look_up` with respect to its volumes to `gradients`, in place.

    Each program writes only its own rows, so the kernel needs no atomics or temporaries and is deterministic.
    """
    size = check([volume.shape[1:] for volume in gradients], [gradient, points, *gradients])
    arguments = (tuple(gradients),)
    launch(look_up_backward_kernel, CELLS_AND_WARPS_LOOK_UP, points, gradient, size, radius, *arguments)


def correlate(
    features1: Float[Tensor, "B n C"],
    features2: list[Float[Tensor, "B _ _ C"]],
    points: Float32[Tensor, "B n 2"],
    radius: int,
) -> Float32[Tensor, "B n D"]:
    """Compute `look_up` for the volumes f1(p) . f2_l(q) / sqrt(C) without storing them."""
    size = check([features.shape[1:3] for features in features2], [features1, *features2, points])
    batch, cells, channels = features1.shape
    samples = points.new_empty(batch, cells, len(features2) * (2 * radius + 1) ** 2)
    arguments = (features1, tuple(features2), cells, channels, channels**-0.5, CHANNELS_CORRELATE)
    launch(correlate_kernel, CELLS_AND_WARPS_CORRELATE, points, samples, size, radius, *arguments)
    return samples


def correlate_backward(
    gradient: Float32[Tensor, "B n D"],
    features1: Float[Tensor, "B n C"],
    features2: list[Float[Tensor, "B _ _ C"]],
    points: Float32[Tensor, "B n 2"],
    radius: int,
    gradient1: Float32[Tensor, "B n C"],
    gradients2: list[Float32[Tensor, "B _ _ C"]],
) -> None:
    """Add the gradients of `correlate` with respect to its features to `gradient1` and `gradients2`.

    The windows of neighboring cells overlap, so the kernel uses atomic adds and is not deterministic.
    """
    tensors = [gradient, features1, *features2, points, gradient1, *gradients2]
    size = check([features.shape[1:3] for features in features2], tensors)
    _, cells, channels = features1.shape
    features = (features1, tuple(features2), gradient1, tuple(gradients2))
    arguments = (*features, cells, channels, channels**-0.5, CHANNELS_CORRELATE)
    launch(correlate_backward_kernel, CELLS_AND_WARPS_CORRELATE, points, gradient, size, radius, *arguments)


def check(sizes: Sequence[Sequence[int]], tensors: list[Tensor]) -> tuple[int, int]:
    """Validate the level sizes and the memory layout, and return the size of level 0."""
    height, width = sizes[0]
    level_sizes = [tuple(size) for size in sizes]
    expected = [(height >> level, width >> level) for level in range(len(sizes))]
    if level_sizes != expected:
        raise ValueError(
            f"the levels have sizes {level_sizes}, expected {expected}: each must halve the previous"
        )
    if not all(tensor.is_contiguous() for tensor in tensors):
        raise ValueError("a tensor is not contiguous, which the kernels require: call .contiguous() first")
    return height, width


def launch(
    kernel: Any,
    cells_and_warps: tuple[int, int],
    points: Float32[Tensor, "*N 2"],
    samples: Float32[Tensor, "*N D"],
    size: tuple[int, int],
    radius: int,
    *arguments: Any,
) -> None:
    """Launch a kernel once for all levels, with the common arguments followed by its own `arguments`."""
    cells, count = points.numel() // 2, (2 * radius + 1) ** 2
    block, warps = cells_and_warps
    grid = (triton.cdiv(cells, block), samples.shape[-1] // count)
    powers = [triton.next_power_of_2(size) for size in ((2 * radius + 2) ** 2, count)]
    # Triton 3.9 warns unless the fusion of products and sums is stated, because its default changes.
    options = {"num_warps": warps, "enable_fp_fusion": True}
    with torch.cuda.device(points.get_device()):  # Triton launches on the current device.
        kernel[grid](points, samples, cells, *size, radius, *powers, block, *arguments, **options)


def compiled(function: Callable[..., Any]) -> Any:
    """Wrap a function with `triton.jit`, so that it is compiled per dtype and radius but not per size."""
    sizes = ["cells", "height", "width", "image_cells"]
    return triton.jit(function, do_not_specialize=sizes)


@compiled
def look_up_kernel(
    points: tl.tensor,
    samples: tl.tensor,
    cells: int,
    height: int,
    width: int,
    RADIUS: tl.constexpr,
    WINDOW: tl.constexpr,
    SAMPLES: tl.constexpr,
    CELLS: tl.constexpr,
    volumes: tl.tuple,
) -> None:
    level = tl.program_id(1)
    cell = tl.program_id(0).to(tl.int64) * CELLS + tl.arange(0, CELLS)
    height, width = height >> level, width >> level
    place, within, dx, dy = windows(points, cell, cells, level, height, width, RADIUS, WINDOW)

    rows = of_level(volumes, level) + cell[:, None] * height * width
    window = tl.load(rows + place, mask=within, other=0.0).to(tl.float32)
    store_samples(samples, blend(window, dx, dy, RADIUS, SAMPLES), cell, cells, level, RADIUS)


@compiled
def look_up_backward_kernel(
    points: tl.tensor,
    gradient: tl.tensor,
    cells: int,
    height: int,
    width: int,
    RADIUS: tl.constexpr,
    WINDOW: tl.constexpr,
    SAMPLES: tl.constexpr,
    CELLS: tl.constexpr,
    gradients: tl.tuple,
) -> None:
    level = tl.program_id(1)
    cell = tl.program_id(0).to(tl.int64) * CELLS + tl.arange(0, CELLS)
    height, width = height >> level, width >> level
    place, within, dx, dy = windows(points, cell, cells, level, height, width, RADIUS, WINDOW)

    shares = load_samples(gradient, cell, cells, level, RADIUS, SAMPLES)
    shares = spread(shares, dx, dy, RADIUS, WINDOW)
    rows = of_level(gradients, level) + cell[:, None] * height * width
    before = tl.load(rows + place, mask=within, other=0.0).to(tl.float32)
    tl.store(rows + place, before + shares, mask=within)


@compiled
def correlate_kernel(
    points: tl.tensor,
    samples: tl.tensor,
    cells: int,
    height: int,
    width: int,
    RADIUS: tl.constexpr,
    WINDOW: tl.constexpr,
    SAMPLES: tl.constexpr,
    CELLS: tl.constexpr,
    features1: tl.tensor,
    features2: tl.tuple,
    image_cells: int,
    channels: int,
    scale: float,
    CHANNELS: tl.constexpr,
) -> None:
    level = tl.program_id(1)
    cell = tl.program_id(0).to(tl.int64) * CELLS + tl.arange(0, CELLS)
    height, width = height >> level, width >> level
    place, within, dx, dy = windows(points, cell, cells, level, height, width, RADIUS, WINDOW)

    vectors1 = features1 + cell[:, None] * channels
    place += (cell // image_cells)[:, None] * height * width
    vectors2 = of_level(features2, level) + place[:, :, None] * channels
    # tl.dot does not apply: it needs many cells to read the same locations, but their windows differ. The sum
    # over channels needs communication between threads, so it is done once at the end.
    products = tl.zeros((CELLS, WINDOW, CHANNELS), tl.float32)
    for start in range(0, channels, CHANNELS):
        channel = start + tl.arange(0, CHANNELS)
        exists1 = (cell < cells)[:, None] & (channel < channels)
        exists2 = within[:, :, None] & (channel < channels)
        chunk1 = tl.load(vectors1 + channel, mask=exists1, other=0.0).to(tl.float32)
        chunks2 = tl.load(vectors2 + channel, mask=exists2, other=0.0).to(tl.float32)
        products += chunk1[:, None, :] * chunks2
    window = tl.sum(products, axis=2) * scale
    store_samples(samples, blend(window, dx, dy, RADIUS, SAMPLES), cell, cells, level, RADIUS)


@compiled
def correlate_backward_kernel(
    points: tl.tensor,
    gradient: tl.tensor,
    cells: int,
    height: int,
    width: int,
    RADIUS: tl.constexpr,
    WINDOW: tl.constexpr,
    SAMPLES: tl.constexpr,
    CELLS: tl.constexpr,
    features1: tl.tensor,
    features2: tl.tuple,
    gradient1: tl.tensor,
    gradients2: tl.tuple,
    image_cells: int,
    channels: int,
    scale: float,
    CHANNELS: tl.constexpr,
) -> None:
    level = tl.program_id(1)
    cell = tl.program_id(0).to(tl.int64) * CELLS + tl.arange(0, CELLS)
    height, width = height >> level, width >> level
    place, within, dx, dy = windows(points, cell, cells, level, height, width, RADIUS, WINDOW)

    shares = load_samples(gradient, cell, cells, level, RADIUS, SAMPLES)
    shares = (spread(shares, dx, dy, RADIUS, WINDOW) * scale)[:, :, None]
    row1 = cell[:, None] * channels
    row2 = ((cell // image_cells)[:, None] * height * width + place)[:, :, None] * channels
    for start in range(0, channels, CHANNELS):
        channel = start + tl.arange(0, CHANNELS)
        exists1 = (cell < cells)[:, None] & (channel < channels)
        exists2 = within[:, :, None] & (channel < channels)
        chunk1 = tl.load(features1 + row1 + channel, mask=exists1, other=0.0).to(tl.float32)
        chunks2 = tl.load(of_level(features2, level) + row2 + channel, mask=exists2, other=0.0).to(tl.float32)
        # Levels share gradient1 and neighbors share gradients2. Neither is read here, so relaxed order is
        # safe.
        sums = gradient1 + row1 + channel
        tl.atomic_add(sums, tl.sum(shares * chunks2, axis=1), mask=exists1, sem="relaxed")
        sums2 = of_level(gradients2, level) + row2 + channel
        tl.atomic_add(sums2, shares * chunk1[:, None, :], mask=exists2, sem="relaxed")


@compiled
def of_level(tensors: tl.tuple, level: tl.tensor) -> tl.tensor:
    """Select a level's tensor. Triton cannot index a tuple of kernel arguments with a runtime value."""
    chosen = tensors[0]
    for index in tl.static_range(1, len(tensors)):
        if level == index:
            chosen = tensors[index]
    return chosen


@compiled
def windows(
    points: tl.tensor,
    cell: tl.tensor,
    cells: int,
    level: tl.tensor,
    height: int,
    width: int,
    RADIUS: tl.constexpr,
    WINDOW: tl.constexpr,
) -> tl.tuple:
    """Return each window's indices into the map, a mask of those inside it, and the fractional offsets.

    Within a window, x varies fastest, as it does in memory.
    """
    # Exactly 2^-level, which Triton's division would not give.
    scale = ((127 - level) << 23).to(tl.float32, bitcast=True)
    x = tl.load(points + 2 * cell, mask=cell < cells, other=float("nan")) * scale
    y = tl.load(points + 2 * cell + 1, mask=cell < cells, other=float("nan")) * scale
    # Move distant and NaN points just outside the map. They do not fit an integer, and NaN would propagate.
    reached = (x > -2 - RADIUS) & (x < width + RADIUS) & (y > -2 - RADIUS) & (y < height + RADIUS)
    x, y = tl.where(reached, x, -2.0 - RADIUS), tl.where(reached, y, -2.0 - RADIUS)
    left, top = tl.floor(x), tl.floor(y)

    SIDE: tl.constexpr = 2 * RADIUS + 2
    index = tl.arange(0, WINDOW)
    column = left.to(tl.int32)[:, None] - RADIUS + index % SIDE
    row = top.to(tl.int32)[:, None] - RADIUS + index // SIDE
    within = (index < SIDE * SIDE) & (column >= 0) & (column < width) & (row >= 0) & (row < height)
    return row * width + column, within, x - left, y - top


@compiled
def blend(
    window: tl.tensor, dx: tl.tensor, dy: tl.tensor, RADIUS: tl.constexpr, SAMPLES: tl.constexpr
) -> tl.tensor:
    """Interpolate a window (x varies fastest) along x and then y, and return the samples (y varies
    fastest)."""
    SIDE: tl.constexpr = 2 * RADIUS + 2
    place, sample = tl.arange(0, window.shape[1]), tl.arange(0, SAMPLES)
    further = at(window, place % SIDE + 1, place // SIDE, 1, SIDE, SIDE)
    rows = window + (further - window) * dx[:, None]
    x, y = sample // (SIDE - 1), sample % (SIDE - 1)
    near, far = at(rows, x, y, 1, SIDE, SIDE), at(rows, x, y + 1, 1, SIDE, SIDE)
    return near + (far - near) * dy[:, None]


@compiled
def spread(
    samples: tl.tensor, dx: tl.tensor, dy: tl.tensor, RADIUS: tl.constexpr, WINDOW: tl.constexpr
) -> tl.tensor:
    """Apply the transpose of `blend`, which distributes the samples' gradient over the integer window."""
    SIDE: tl.constexpr = 2 * RADIUS + 2
    place = tl.arange(0, WINDOW)
    x, y = place % SIDE, place // SIDE
    near, far = at(samples, x, y, SIDE - 1, 1, SIDE - 1), at(samples, x - 1, y, SIDE - 1, 1, SIDE - 1)
    rows = near + (far - near) * dx[:, None]
    before = at(rows, x, y - 1, 1, SIDE, SIDE)
    return rows + (before - rows) * dy[:, None]


@compiled
def at(
    values: tl.tensor,
    x: tl.tensor,
    y: tl.tensor,
    X_STRIDE: tl.constexpr,
    Y_STRIDE: tl.constexpr,
    SIDE: tl.constexpr,
) -> tl.tensor:
    """Gather each cell's values at (x, y) of a square from other threads, or 0 outside the square."""
    exists = (x >= 0) & (x < SIDE) & (y >= 0) & (y < SIDE)
    index = tl.where(exists, x * X_STRIDE + y * Y_STRIDE, 0)
    index = tl.broadcast_to(index[None, :], (values.shape[0], index.shape[0]))
    return tl.where(exists[None, :], tl.gather(values, index, axis=1), 0.0)


@compiled
def load_samples(
    samples: tl.tensor,
    cell: tl.tensor,
    cells: int,
    level: tl.tensor,
    RADIUS: tl.constexpr,
    SAMPLES: tl.constexpr,
) -> tl.tensor:
    COUNT: tl.constexpr = (2 * RADIUS + 1) * (2 * RADIUS + 1)
    index = tl.arange(0, SAMPLES)[None, :]
    row = (cell * tl.num_programs(1) + level)[:, None] * COUNT
    return tl.load(samples + row + index, mask=(cell < cells)[:, None] & (index < COUNT), other=0.0)


@compiled
def store_samples(
    samples: tl.tensor, values: tl.tensor, cell: tl.tensor, cells: int, level: tl.tensor, RADIUS: tl.constexpr
) -> None:
    COUNT: tl.constexpr = (2 * RADIUS + 1) * (2 * RADIUS + 1)
    index = tl.arange(0, values.shape[1])[None, :]
    row = (cell * tl.num_programs(1) + level)[:, None] * COUNT
    tl.store(samples + row + index, values, mask=(cell < cells)[:, None] & (index < COUNT))
