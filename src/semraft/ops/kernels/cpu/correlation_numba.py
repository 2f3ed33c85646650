"""Numba kernels for the correlation lookup on the CPU, from a stored volume or computed on demand.

All samples around a point have the same fractional offset. The kernels therefore read one integer window of
(2r + 2)^2 values and interpolate it with one pair of fractions, instead of reading four values per sample.
The functions match those in `correlation_triton`. All floats are float32, and the backward functions add to
the existing gradients.
"""

from collections.abc import Iterator, Sequence

import numpy as np
from jaxtyping import Float
from torch import Tensor

from semraft.ops.kernels.compiled import checked_kernel, expanded, in_threads


def look_up(
    volumes: Sequence[Float[Tensor, "N _ _"]], points: Float[Tensor, "N 2"], radius: int
) -> Float[Tensor, "N D"]:
    """Sample each level of a stored correlation volume bilinearly, as `correlation.lookup` does."""
    windows = points.new_empty(len(points), len(volumes) * (2 * radius + 1) ** 2)
    for scale, volume, out in _levels(volumes, windows):
        in_threads(_look_up, len(points), volume, points.numpy(), scale, radius, out)
    return windows


def look_up_backward(
    gradient: Float[Tensor, "N D"],
    points: Float[Tensor, "N 2"],
    radius: int,
    gradients: Sequence[Float[Tensor, "N _ _"]],
) -> None:
    """Add the gradient of `look_up` with respect to its volumes to `gradients`, in place."""
    for scale, total, part in _levels(gradients, gradient):
        in_threads(_spread, len(points), part, points.numpy(), scale, radius, total)


def correlate(
    features1: Float[Tensor, "B n C"],
    features2: Sequence[Float[Tensor, "B _ _ C"]],
    points: Float[Tensor, "B n 2"],
    radius: int,
) -> Float[Tensor, "B n D"]:
    """Compute the same windows as `look_up` directly from the features, without storing a volume."""
    batch, cells, _ = features1.shape
    windows = points.new_empty(batch, cells, len(features2) * (2 * radius + 1) ** 2)
    for scale, features, out in _levels(features2, windows):
        in_threads(_correlate, batch * cells, features1.numpy(), features, points.numpy(), scale, radius, out)
    return windows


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
        in_threads(_correlate_backward, features1.shape[2], *arguments, gradient1.numpy(), total.numpy())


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


@checked_kernel
def _look_up(start, stop, volume, points, scale, radius, windows):
    size = 2 * radius + 2
    _, height, width = volume.shape
    cells = np.empty((size, size), np.float32)
    for n in range(start, stop):
        left, top, dx, dy = _place(points[n], scale, radius, height, width)
        image = volume[n]
        for i in range(size):
            y = top + i
            for j in range(size):
                x = left + j
                inside = 0 <= y < height and 0 <= x < width
                cells[i, j] = image[y, x] if inside else np.float32(0)
        _blend(cells, dx, dy, windows[n])


@expanded
def _blend(cells, dx, dy, window):
    """Interpolate an integer window bilinearly. The output is ordered by x, then by y."""
    size = cells.shape[0] - 1
    for i in range(size):
        for j in range(size):
            upper = cells[i, j] + dx * (cells[i, j + 1] - cells[i, j])
            lower = cells[i + 1, j] + dx * (cells[i + 1, j + 1] - cells[i + 1, j])
            window[j * size + i] = upper + dy * (lower - upper)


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


@checked_kernel
def _correlate(start, stop, features1, features2, points, scale, radius, windows):
    size = 2 * radius + 2
    _, height, width, channels = features2.shape
    norm = np.float32(1 / np.sqrt(channels))
    cells = np.empty((size, size), np.float32)
    for n in range(start, stop):
        image, cell = divmod(n, features1.shape[1])
        left, top, dx, dy = _place(points[image, cell], scale, radius, height, width)
        own = features1[image, cell]
        cells[:] = 0
        for i in range(max(0, -top), min(size, height - top)):
            for j in range(max(0, -left), min(size, width - left)):
                other = features2[image, top + i, left + j]
                product = np.float32(0)
                for c in range(channels):
                    product += own[c] * other[c]
                cells[i, j] = norm * product
        _blend(cells, dx, dy, windows[image, cell])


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
            own, own_total = features1[image, cell, start:stop], gradient1[image, cell, start:stop]
            for i in range(max(0, -top), min(size, height - top)):
                for j in range(max(0, -left), min(size, width - left)):
                    weight = norm * cells[i, j]
                    other = features2[image, top + i, left + j, start:stop]
                    total = gradient2[image, top + i, left + j, start:stop]
                    # With a single loop, Numba assumes that the arrays overlap and does not vectorize.
                    for c in range(len(own)):
                        own_total[c] = own_total[c] + weight * other[c]
                    for c in range(len(own)):
                        total[c] = total[c] + weight * own[c]
