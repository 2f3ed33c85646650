"""Numba kernels for the correlation lookup on the CPU, from a stored volume or computed on demand.

All samples around a point have the same fractional offset. The kernels therefore read one integer window of
(2r + 2)^2 values and interpolate it with one pair of fractions, instead of reading four values per sample.
The functions match those in `correlation_triton`. All floats are float32, and the backward functions add to
the existing gradients.
"""

import threading
from collections.abc import Iterator, Sequence

import numpy as np
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.kernels.compiled import checked_kernel, exact_kernel, expanded
from semraft.ops.kernels.cpu.maps import empty
from semraft.ops.kernels.cpu.unrolled import (
    LANES,
    add_lanes,
    loop,
    read,
    sum_over,
    unrolled,
    write,
    write_lane,
)
from semraft.ops.kernels.team import in_team

GRAIN = 256
"""Fewer locations are not worth a thread."""
_NOWHERE = -(1 << 30)


class KeptWindows:
    """The integer windows of the last call of `correlate`, and their corners.

    After the first iterations, most windows move by less than one location, so their products are known.
    """

    def __init__(self, locations: int, levels: int, radius: int) -> None:
        self.products = empty(levels, locations, (2 * radius + 2) ** 2).numpy()
        self.corners = np.full((levels, locations, 2), _NOWHERE, np.int32)
        self.lock = threading.Lock()


def look_up(
    volumes: Sequence[Float[Tensor, "N _ _"]], points: Float[Tensor, "N 2"], radius: int
) -> Float[Tensor, "N D"]:
    """Sample each level of a stored correlation volume bilinearly, as `correlation.lookup` does."""
    windows = points.new_empty(len(points), len(volumes) * (2 * radius + 1) ** 2)
    for level, volume in enumerate(volumes):
        in_team(
            _look_up, len(points), volume.numpy(), points.numpy(), level, radius, windows.numpy(), grain=GRAIN
        )
    return windows


def look_up_backward(
    gradient: Float[Tensor, "N D"],
    points: Float[Tensor, "N 2"],
    radius: int,
    gradients: Sequence[Float[Tensor, "N _ _"]],
) -> None:
    """Add the gradient of `look_up` with respect to its volumes to `gradients`, in place."""
    for scale, total, part in _levels(gradients, gradient):
        in_team(_spread, len(points), part, points.numpy(), scale, radius, total, grain=GRAIN)


def correlate(
    features1: Float[Tensor, "B n C"],
    features2: Sequence[Float[Tensor, "B _ _ C"]],
    points: Float[Tensor, "B n 2"],
    radius: int,
    kept: KeptWindows | None = None,
) -> Float[Tensor, "B n D"]:
    """Compute the same windows as `look_up` directly from the features, without storing a volume.

    Calls with the same features may share `kept`, which does not change their results.

    Raises:
        RuntimeError: The frames differ in their batch size, channels or type.
    """
    batch, cells, channels = features1.shape
    for features in features2:
        if (len(features), features.shape[3], features.dtype) != (batch, channels, features1.dtype):
            raise RuntimeError(
                f"the features of both frames must be {batch} maps of {channels} channels in float32"
            )
    kept = kept or KeptWindows(batch * cells, len(features2), radius)
    windows = empty(batch, cells, len(features2) * (2 * radius + 1) ** 2)
    padded1 = _in_whole_vectors(features1)
    norm = features1.shape[2] ** -0.5
    with kept.lock:
        for level, features in enumerate(features2):
            maps = padded1, _in_whole_vectors(features), points.numpy(), norm
            state = kept.products[level], kept.corners[level]
            in_team(_correlate, batch * cells, *maps, level, radius, *state, windows.numpy(), grain=GRAIN)
    return windows


def _in_whole_vectors(features: Tensor) -> np.ndarray:
    """Add channels of zeros up to a multiple of four vectors, which all built-in networks have."""
    missing = -features.shape[-1] % (4 * LANES)
    return (F.pad(features, (0, missing)) if missing else features).contiguous().numpy()


def correlate_backward(
    gradient: Float[Tensor, "B n D"],
    features1: Float[Tensor, "B n C"],
    features2: Sequence[Float[Tensor, "B _ _ C"]],
    points: Float[Tensor, "B n 2"],
    radius: int,
    gradient1: Float[Tensor, "B n C"],
    gradients2: Sequence[Float[Tensor, "B _ _ C"]],
) -> None:
    """Add the gradients of `correlate` with respect to its features to `gradient1` and `gradients2`.

    The work is split across threads by channel, because the windows of neighboring locations overlap.
    """
    for (scale, features, part), total in zip(_levels(features2, gradient), gradients2, strict=True):
        arguments = (part, features1.numpy(), features, points.numpy(), scale, radius)
        in_team(_correlate_backward, features1.shape[2], *arguments, gradient1.numpy(), total.numpy())


def _levels(pyramid: Sequence[Tensor], windows: Tensor) -> Iterator[tuple[float, np.ndarray, np.ndarray]]:
    """Yield the scale of each level, its maps, and a view of its channels in `windows`."""
    taps = windows.shape[-1] // len(pyramid)
    for level, maps in enumerate(pyramid):
        yield 0.5**level, maps.numpy(), windows.numpy()[..., level * taps : (level + 1) * taps]


@expanded
def _place(point, scale, radius, height, width):
    """Return a window's top-left corner and fractional offsets. Distant and NaN points move just outside."""
    x, y = point[0] * np.float32(scale), point[1] * np.float32(scale)
    outside = np.float32(-radius - 2)
    x = min(x, np.float32(width + radius + 1)) if x > outside else outside
    y = min(y, np.float32(height + radius + 1)) if y > outside else outside
    left, top = np.floor(x), np.floor(y)
    return int(left) - radius, int(top) - radius, x - left, y - top


@exact_kernel
def _look_up(start, stop, volume, points, level, radius, windows):
    size = 2 * radius + 2
    _, height, width = volume.shape
    cells = np.empty((size, size), np.float32)
    for n in range(start, stop):
        left, top, dx, dy = _place(points[n], 1 / (1 << level), radius, height, width)
        for i in range(size):
            y = top + i
            for j in range(size):
                x = left + j
                inside = 0 <= y < height and 0 <= x < width
                cells[j, i] = volume[n, y, x] if inside else np.float32(0)
        _blend(cells, 0, size, dx, dy, windows, n * windows.shape[1] + level * (size - 1) ** 2)


@unrolled
def _blend(cells, corner, size, dx, dy, windows, to):
    """Interpolate an integer window bilinearly. It is ordered by x, then by y, like the output."""
    with loop(size - 1) as j, loop(size - 1, LANES) as i:
        at = corner + j * size + i
        count = size - 1 - i
        left, right = ([read(cells, column + row, count) for row in (0, 1)] for column in (at, at + size))
        upper, lower = (near + dx * (far - near) for near, far in zip(left, right, strict=True))
        write(windows, to + j * (size - 1) + i, upper + dy * (lower - upper), count)


@expanded
def _unblend(window, dx, dy, cells):
    """Apply the transpose of `_blend`, which distributes the samples' gradient over the integer window."""
    size = cells.shape[0] - 1
    cells[:] = 0
    for i in range(size):
        for j in range(size):
            value = window[j * size + i]
            lower = dy * value
            upper = value - lower
            cells[i, j] += upper - dx * upper
            cells[i, j + 1] += dx * upper
            cells[i + 1, j] += lower - dx * lower
            cells[i + 1, j + 1] += dx * lower


@checked_kernel
def _spread(start, stop, gradient, points, scale, radius, total):
    size = 2 * radius + 2
    _, height, width = total.shape
    cells = np.empty((size, size), np.float32)
    for n in range(start, stop):
        left, top, dx, dy = _place(points[n], scale, radius, height, width)
        _unblend(gradient[n], dx, dy, cells)
        for i in range(max(0, -top), min(size, height - top)):
            for j in range(max(0, -left), min(size, width - left)):
                total[n, top + i, left + j] += cells[i, j]


@exact_kernel
def _correlate(start, stop, features1, features2, points, norm, level, radius, kept, corners, windows):
    size = 2 * radius + 2
    _, height, width, channels = features2.shape
    for n in range(start, stop):
        image, cell = divmod(n, features1.shape[1])
        left, top, dx, dy = _place(points[image, cell], 1 / (1 << level), radius, height, width)
        right, down = left - corners[n, 0], top - corners[n, 1]
        corners[n, 0], corners[n, 1] = left, top
        # The window moves in place, in the order that reads each product before it is overwritten.
        for row in range(size if right or down else 0):
            i = row if down >= 0 else size - 1 - row
            for column in range(size):
                j = column if right >= 0 else size - 1 - column
                if 0 <= i + down < size and 0 <= j + right < size:
                    kept[n, j * size + i] = kept[n, (j + right) * size + i + down]
                elif 0 <= top + i < height and 0 <= left + j < width:
                    other = (image * height + top + i) * width + left + j
                    _write_product(
                        features1, n, features2, other, channels, norm, kept, (n * size + j) * size + i
                    )
                else:
                    kept[n, j * size + i] = 0
        _blend(kept, n * size * size, size, dx, dy, windows, n * windows.shape[2] + level * (size - 1) ** 2)


@unrolled
def _write_product(features1, cell1, features2, cell2, channels, norm, result, to):
    def products(index):
        for c in (4 * LANES * index + LANES * part for part in range(4)):
            yield read(features1, cell1 * channels + c) * read(features2, cell2 * channels + c)

    first, second, third, fourth = sum_over(channels // (4 * LANES), products)
    write_lane(result, to, norm * add_lanes((first + second) + (third + fourth)))


@checked_kernel
def _correlate_backward(
    start, stop, gradient, features1, features2, points, scale, radius, gradient1, gradient2
):
    size = 2 * radius + 2
    _, height, width, channels = features2.shape
    norm = np.float32(1 / np.sqrt(channels))
    cells = np.empty((size, size), np.float32)
    for image in range(features1.shape[0]):
        for cell in range(features1.shape[1]):
            left, top, dx, dy = _place(points[image, cell], scale, radius, height, width)
            _unblend(gradient[image, cell], dx, dy, cells)
            vector1, total1 = features1[image, cell, start:stop], gradient1[image, cell, start:stop]
            for i in range(max(0, -top), min(size, height - top)):
                for j in range(max(0, -left), min(size, width - left)):
                    weight = norm * cells[i, j]
                    vector2 = features2[image, top + i, left + j, start:stop]
                    total2 = gradient2[image, top + i, left + j, start:stop]
                    # With a single loop, Numba assumes that the arrays overlap and does not vectorize.
                    for c in range(len(vector1)):
                        total1[c] = total1[c] + weight * vector2[c]
                    for c in range(len(vector1)):
                        total2[c] = total2[c] + weight * vector1[c]
