"""A car's shape: two convex solids, the body and the cabin, with seven free dimensions."""

from functools import cache
from typing import NamedTuple

import numpy as np
from jaxtyping import Float

DIMENSIONS_M = {
    "half of the length": (2.12, 0.16),
    "height of the roof": (1.50, 0.12),
    "height of the belt line": (1.00, 0.065),
    "length of the hood": (1.10, 0.16),
    "run of the windshield": (0.85, 0.12),
    "length of the trunk": (0.25, 0.20),
    "run of the rear window": (0.50, 0.16),
}
"""The mean and the standard deviation of each dimension. They are estimates, and were not learned."""
HALF_WIDTH_M = 0.88
"""The width is fixed, because one camera cannot measure the scale."""
_STYLES = np.array([[0, 0, 0, 0, 0, 0, 0], [0, 1.2, 0, 0, -1.2, 0, -1.5], [0, -0.6, 0, 0, 1.2, 1.2, 1.5]])
"""The dimensions of an average car, a van and a sedan, whose windows have different slopes."""
_SAME_COSINE = 0.99
_VERTICES_PER_FACE = 5


class Faces(NamedTuple):
    """The faces of both solids. Each keeps its normal, and rests on the outermost of a few vertices."""

    normals: Float[np.ndarray, "faces 3"]
    supports: Float[np.ndarray, "faces vertices"]
    """The distances of the average car's vertices along the normal."""
    gradients: Float[np.ndarray, "faces vertices 7"]
    """Their derivatives by the dimensions."""
    first_of_cabin: int


def build_solids(dimensions: Float[np.ndarray, " 7"]) -> list[Float[np.ndarray, "_ 3"]]:
    """Return the vertices of the body and the cabin, for dimensions in standard deviations."""
    mean, std = np.array(list(DIMENSIONS_M.values())).T
    nose, roof, belt, hood, windshield, trunk, rear_window = mean + std * dimensions
    tail = -nose
    cowl = nose - hood
    deck = tail + trunk
    # Each point of the right half is (forward, right, up).
    body = [
        *[(nose - 0.6, 0.84, 0.1), (nose - 0.15, 0.5, 0.2), (nose, 0.45, 0.5), (nose - 0.4, 0.86, 0.5)],
        *[(nose - 0.15, 0.42, belt - 0.24), (nose - 0.5, 0.76, belt - 0.2)],  # The hood's front edge.
        *[(cowl, 0.82, belt - 0.03), (cowl + 0.15, 0.4, belt + 0.01)],  # The hood's rear edge.
        *[(cowl, HALF_WIDTH_M, 0.6), (tail + 0.7, HALF_WIDTH_M, 0.6)],  # The doors.
        *[(tail + 0.5, 0.85, 0.12), (tail + 0.05, 0.55, 0.3), (tail, 0.55, 0.55), (tail + 0.25, 0.85, 0.55)],
        *[(tail + 0.08, 0.5, belt + 0.02), (tail + 0.3, 0.78, belt + 0.02)],  # The trunk's lid.
    ]
    cabin = [
        *[(cowl + 0.15, 0.35, belt - 0.02), (cowl - 0.1, 0.81, belt - 0.06)],  # The windshield's foot.
        *[(cowl - windshield + 0.08, 0.3, roof - 0.05), (cowl - windshield - 0.08, 0.58, roof - 0.07)],
        *[(-0.35, 0.35, roof), (-0.35, 0.6, roof - 0.05), (-0.35, 0.84, belt - 0.05)],  # The middle pillar.
        *[(deck + rear_window, 0.5, roof - 0.06), (deck, 0.5, belt), (deck + 0.22, 0.79, belt - 0.02)],
        *[(cowl, 0.7, 0.3), (tail + 0.4, 0.7, 0.3)],  # The solids overlap, so that their seam is no outline.
    ]
    halves = (np.array(points)[:, [1, 2, 0]] * [1, -1, 1] for points in (body, cabin))
    return [np.vstack([half, half * [-1, 1, 1]]) for half in halves]


@cache
def build_faces() -> Faces:
    """Describe the solids by their faces, which is the form that the kernels need."""
    parts = []
    for solid, vertices in enumerate(build_solids(_STYLES[0])):
        normals = _find_normals([build_solids(style)[solid] for style in _STYLES])
        supports = normals @ vertices.T
        gradients = np.dstack([normals @ build_solids(unit)[solid].T - supports for unit in np.eye(7)])
        order = np.argsort(-supports.round(9), kind="stable")
        outermost = np.arange(len(normals))[:, None], order[:, :_VERTICES_PER_FACE]
        parts.append((normals, supports[outermost], gradients[outermost]))
    normals, supports, gradients = map(np.vstack, zip(*parts, strict=True))
    return Faces(normals, supports, gradients, len(parts[0][0]))


def _find_normals(solids: list[np.ndarray]) -> Float[np.ndarray, "_ 3"]:
    """Return the distinct normals of some symmetric solids. Of similar faces, the largest one counts."""
    from scipy.spatial import ConvexHull  # The import is slow, and only frames with near cars need it.

    kept: list[np.ndarray] = []
    for vertices in solids:
        hull = ConvexHull(vertices)
        a, b, c = vertices[hull.simplices.T]
        areas = np.linalg.norm(np.cross(b - a, c - a), axis=1)
        for normal in hull.equations[np.argsort(-areas), :3].round(9):
            if normal[0] >= 0 and all(normal @ other < _SAME_COSINE for other in kept):
                kept.append(normal)
    return np.array(kept + [normal * [-1, 1, 1] for normal in kept if normal[0] > 0])
