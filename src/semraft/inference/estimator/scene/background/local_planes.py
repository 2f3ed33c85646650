"""Interpolation of the static scene's parallax by a plane at each point.

Roads, walls, hedges and rows of parked cars run along the camera's path, so their parallax is zero at the
epipole. This holds for a camera that looks in any direction. Where the matches lie on a clean plane, such as
the front of a house, they decide its slope. The more they scatter, the more the plane follows the path.
"""

import numpy as np
from jaxtyping import Float32

from semraft.inference.estimator.scene.correspondence.affinities import Affinities
from semraft.inference.estimator.scene.correspondence.matching import Map, Region
from semraft.inference.estimator.scene.ego_motion.robust import cauchy_weight
from semraft.inference.estimator.scene.kernels import planes_numba, scene_numba
from semraft.ops.kernels.compiled import in_threads
from semraft.ops.kernels.side_tasks import map_side_by_side

ALONG_PATH = 50.0
"""The weight of the prior that a plane runs along the path, per squared pixel of its matches' scatter.

A prior counts as much as matches whose positions have that variance, in squared steps of the half grid.
"""
UPRIGHT = 50.0
"""The weight of the prior that a surface above the ground is vertical."""
GROUND_RATIO = 1.35
"""A surface with at most this multiple of the road's parallax may be a sidewalk or a verge."""


def fit_local_planes(
    parallax: Map,
    known: Region,
    px_per_unit: Map,
    affinities: Affinities,
    epipole: Float32[np.ndarray, " 3"],
    road: Map | None,
    wanted: Region,
) -> Map:
    """Interpolate the `known` parallax of the half grid by fitting a robust, edge-aware plane at each point.

    `px_per_unit` is the flow that one unit of parallax causes, and `road` is the parallax of the road. The
    points that are not `wanted` get an arbitrary finite value.
    """
    # A plane across two surfaces has a wrong slope, so it needs sharper edges than a mean does.
    links = [affinity * affinity * affinity for affinity in affinities]
    ground = np.full_like(parallax, np.inf) if road is None else GROUND_RATIO * road
    epipole_on_grid = epipole / np.array([2.0, 2.0, 1.0])
    along_path = ALONG_PATH * px_per_unit**2
    priors = epipole_on_grid, along_path, ground, UPRIGHT
    weights = known.astype(np.float32)
    moments = np.empty((2, *parallax.shape, planes_numba.MOMENTS))
    channels = (0,) * planes_numba.MOMENTS
    fit = np.zeros_like(parallax)
    for is_repeated in (False, True):
        if is_repeated:
            # Reflections, windows and gaps match behind their surface, so only such matches lose weight.
            behind_px = np.maximum(fit - parallax, 0) * px_per_unit
            weights = known * cauchy_weight(behind_px**2)
        in_threads(planes_numba.weighted_moments, len(fit), parallax, weights, moments)
        map_side_by_side(lambda group: scene_numba.spread_along_links(group, *links, channels), moments)
        points = wanted if is_repeated else known
        in_threads(planes_numba.planes_of_moments, len(fit), moments, priors, points, fit)
    return fit
