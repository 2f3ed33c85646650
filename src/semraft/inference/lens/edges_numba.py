"""Numba kernels that link the pixels of upright edges into chains, and cut the chains into smooth arcs."""

import math

import numpy as np

from semraft.ops.kernels.compiled import kernel

_MIN_COSINE = 0.85
"""A chain ends where the gradient turns farther than this from its recent direction."""
_MAX_GAP_PX = 4
BORDER_PX = 6
"""No pixel of an edge may lie this near the border, because the search for the next one is not checked."""


@kernel
def trace_arcs(
    crests: np.ndarray,
    slope_x: np.ndarray,
    slope_y: np.ndarray,
    min_px: int,
    max_scatter_px: float,
    arcs: np.ndarray,
) -> int:
    """Write the long arcs of a mask of upright edges, which this erases, and return their number.

    A row of `arcs` gets the x and y of an arc's start, middle and end, and then the scatter of its points.
    """
    chain = np.empty((len(crests), 2))
    count = 0
    for y in range(crests.shape[0]):
        for x in range(crests.shape[1]):
            if crests[y, x]:
                length = _follow_down(crests, slope_x, slope_y, x, y, chain)
                if length >= min_px:
                    _move_to_crest(slope_x, slope_y, chain[:length])
                    count = _cut_into_arcs(chain[:length], min_px, max_scatter_px, arcs, count)
    return count


@kernel
def _follow_down(
    crests: np.ndarray, slope_x: np.ndarray, slope_y: np.ndarray, x: int, y: int, chain: np.ndarray
) -> int:
    """Write the pixels of an edge from its top, and return their number."""
    normal_x, normal_y = float(slope_x[y, x]), float(slope_y[y, x])
    length = 0
    is_found = True
    while is_found:
        crests[y, x] = 0
        chain[length, 0], chain[length, 1] = x, y
        length += 1
        normal_x = 0.8 * normal_x + 0.2 * slope_x[y, x]
        normal_y = 0.8 * normal_y + 0.2 * slope_y[y, x]
        least = _MIN_COSINE * np.sqrt(normal_x**2 + normal_y**2)
        is_found = False
        for trial in range(3 * _MAX_GAP_PX):
            down = 1 + trial // 3
            aside = (trial + 1) % 3 - 1
            u, v = int(x - down * normal_y / normal_x + 0.5) + aside, y + down
            along = normal_x * slope_x[v, u] + normal_y * slope_y[v, u]
            if crests[v, u] and along > least * _strength(slope_x, slope_y, u, v):
                is_found = True
                x, y = u, v
                break
    return length


@kernel
def _strength(slope_x: np.ndarray, slope_y: np.ndarray, x: int, y: int) -> float:
    return math.sqrt(float(slope_x[y, x]) ** 2 + float(slope_y[y, x]) ** 2)


@kernel
def _move_to_crest(slope_x: np.ndarray, slope_y: np.ndarray, points: np.ndarray) -> None:
    """Move each pixel to the subpixel maximum of the gradient along its row (Devernay, 1995)."""
    for point in points:
        x, y = int(point[0]), int(point[1])
        before = _strength(slope_x, slope_y, x - 1, y)
        after = _strength(slope_x, slope_y, x + 1, y)
        bulge = max(2 * _strength(slope_x, slope_y, x, y) - before - after, 1e-3)
        point[0] += min(max((after - before) / (2 * bulge), -1), 1)


@kernel
def _cut_into_arcs(
    points: np.ndarray, min_px: int, max_scatter_px: float, arcs: np.ndarray, count: int
) -> int:
    """Split a chain at its worst point until parabolas fit its parts. Return the new number of arcs."""
    parts = [(2, len(points) - 2)]  # The ends of an edge are rounded.
    while parts and count < len(arcs):
        start, stop = parts.pop()
        if stop - start >= min_px:
            worst = start + _fit_parabola(points[start:stop], arcs[count])
            if arcs[count, 6] < max_scatter_px:
                count += 1
            else:
                parts.append((start, worst - 1))
                parts.append((worst + 2, stop))
    return count


@kernel
def _fit_parabola(points: np.ndarray, arc: np.ndarray) -> int:
    """Write the arc that fits evenly spaced points, and return the index of the farthest point."""
    center_x, center_y = (points[0, 0] + points[-1, 0]) / 2, (points[0, 1] + points[-1, 1]) / 2
    half_x, half_y = points[-1, 0] - center_x, points[-1, 1] - center_y
    squared = half_x**2 + half_y**2 + 1e-6
    # In units of half the chord, Legendre's polynomials are orthogonal on such points.
    along = np.empty(len(points))
    across = np.empty(len(points))
    offset = tilt = bow = 0.0
    for at in range(len(points)):
        x, y = points[at, 0] - center_x, points[at, 1] - center_y
        along[at] = (x * half_x + y * half_y) / squared
        across[at] = (y * half_x - x * half_y) / squared
    for _ in range(3):  # The repetitions make up for gaps.
        mean = first = second = 0.0
        for at in range(len(points)):
            mean += across[at] / len(points)
            first += 3 * across[at] * along[at] / len(points)
            second += 5 * across[at] * (1.5 * along[at] ** 2 - 0.5) / len(points)
        for at in range(len(points)):
            across[at] -= mean + first * along[at] + second * (1.5 * along[at] ** 2 - 0.5)
        offset, tilt, bow = offset + mean, tilt + first, bow + second
    for place in (-1, 0, 1):
        height = offset + tilt * place + bow * (1.5 * place**2 - 0.5)
        arc[2 * place + 2] = center_x + place * half_x - height * half_y
        arc[2 * place + 3] = center_y + place * half_y + height * half_x
    worst = 0
    total = 0.0
    for at in range(len(points)):
        total += across[at] ** 2
        if abs(across[at]) > abs(across[worst]):
            worst = at
    arc[6] = np.sqrt(total / len(points) * squared)
    return worst
