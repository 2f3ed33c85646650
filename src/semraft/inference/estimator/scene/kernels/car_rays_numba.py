"""The kernel that casts rays from the origin at a union of convex solids.

A face is a plane (a, b, c, d), above which a point has the *height* a x + b y + c z + d. The greatest height
over a solid's faces is negative exactly inside the solid. Its minimum along a ray is the ray's *gap*, which
is negative if the ray hits the solid. The inner loops run over the rays, so that they are vectorized.
"""

import numpy as np

from semraft.ops.kernels.compiled import kernel

GAP, CLOSEST, FRONT_SHARE, DEPTH = range(4)
"""The rows of the values: the gap, its depth, the front face's share of it, and the depth of the surface."""
FRONT, BACK, SEEN = range(3)
"""The rows of the faces: the two that meet at the gap, and the one that the ray enters."""
RIM_M = 0.02
"""A solid grows for a ray that misses or grazes it, until the ray passes this far inside."""
MIN_DEPTH_M = 0.3
_FAR_M = 1000.0
_CUTS = 4


@kernel
def _find_highest(
    slopes: np.ndarray, planes: np.ndarray, depths: np.ndarray, highest: np.ndarray, faces: np.ndarray
) -> None:
    """Find the face above which the point at each depth lies highest."""
    for ray in range(len(depths)):
        highest[ray] = -np.inf
    for face in range(len(planes)):
        offset = planes[face, 3]
        for ray in range(len(depths)):
            height = offset + depths[ray] * slopes[face, ray]
            if height > highest[ray]:
                highest[ray] = height
                faces[ray] = face


@kernel
def _cast_at_solid(planes: np.ndarray, rays: np.ndarray, values: np.ndarray, faces: np.ndarray) -> None:
    count = rays.shape[1]
    slopes = np.empty((len(planes), count), np.float32)
    for face in range(len(planes)):
        a, b, c = planes[face, 0], planes[face, 1], planes[face, 2]
        for ray in range(count):
            slopes[face, ray] = a * rays[0, ray] + b * rays[1, ray] + c * rays[2, ray]

    # The height is convex along a ray, so cutting planes from both ends find its minimum.
    closest, depth, gap, seen = values[CLOSEST], values[DEPTH], values[GAP], faces[SEEN]
    for ray in range(count):
        closest[ray] = -_FAR_M
        depth[ray] = _FAR_M
    _find_highest(slopes, planes, closest, gap, faces[FRONT])
    _find_highest(slopes, planes, depth, gap, seen)
    for _ in range(_CUTS + 1):
        for ray in range(count):
            faces[FRONT if slopes[seen[ray], ray] < 0 else BACK, ray] = seen[ray]
            front, back = faces[FRONT, ray], faces[BACK, ray]
            opening = slopes[back, ray] - slopes[front, ray]
            closest[ray] = (planes[front, 3] - planes[back, 3]) / opening
            values[FRONT_SHARE, ray] = slopes[back, ray] / opening
            depth[ray] = MIN_DEPTH_M
        _find_highest(slopes, planes, closest, gap, seen)

    for face in range(len(planes)):
        offset = planes[face, 3]
        for ray in range(count):
            entry = (max(gap[ray] + np.float32(RIM_M), np.float32(0)) - offset) / slopes[face, ray]
            if (slopes[face, ray] < 0) & (entry > depth[ray]):
                depth[ray] = entry
                seen[ray] = face


@kernel
def cast_rays(planes: np.ndarray, split: int, rays: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Return the values (4, N) and faces (3, N) of rays (3, N). The second solid starts at face `split`."""
    count = rays.shape[1]
    values = np.empty((4, count), np.float32)
    other = np.empty((4, count), np.float32)
    faces = np.zeros((3, count), np.int32)
    other_faces = np.zeros((3, count), np.int32)
    _cast_at_solid(planes[:split], rays, values, faces)
    _cast_at_solid(planes[split:], rays, other, other_faces)
    for ray in range(count):
        is_closer = other[GAP, ray] < values[GAP, ray]
        hits_both = other[GAP, ray] < 0 and values[GAP, ray] < 0
        if other[DEPTH, ray] < values[DEPTH, ray] if hits_both else is_closer:
            values[DEPTH, ray] = other[DEPTH, ray]
            faces[SEEN, ray] = split + other_faces[SEEN, ray]
        if is_closer:
            for row in range(DEPTH):
                values[row, ray] = other[row, ray]
            for row in range(SEEN):
                faces[row, ray] = split + other_faces[row, ray]
    return values, faces
