"""Semi-global matching along the epipolar lines (Yamaguchi et al., CVPR 2013)."""

import cv2
import numpy as np
from jaxtyping import Float32, Int16, UInt32

from semraft.inference.estimator.scene.correspondence.affinities import Affinities
from semraft.inference.estimator.scene.correspondence.matching import Features, ImagePair, Map, Region
from semraft.inference.estimator.scene.ego_motion.camera import ParallaxModel
from semraft.inference.estimator.scene.kernels import sweep_numba
from semraft.ops.bounds import in_frame
from semraft.ops.kernels.side_tasks import SideTask, map_side_by_side, split_rows

NEAREST = 1.6
"""The upper end of the sweep, as a multiple of the 99th percentile of the known parallax."""
MAX_LEVELS = 80
"""Maximum number of parallax levels. Within this limit, levels are 1 px of flow apart."""
FEW_LEVELS = 48
"""The limit if the road is known. Only the search for the road needs the finer levels."""
WIDE_PX = 3.0
"""`FEW_LEVELS` is exceeded if the levels would be farther apart than this."""
STEP_COST = 0.5
"""The smoothness penalty for a change of one level, in units of the matching cost."""
SLANT = 0.85
"""The fraction by which that penalty is lower in the direction in which streets come nearer, and higher in
the opposite direction. Equal penalties would turn a blank wall to face the camera."""
JUMP_COST = 2.0
"""The penalty for a larger change."""
COMPRESSED_JUMP_COST = 1.0
"""Compression adds up to this much, because whole blocks then match at a wrong level."""
PULL_COST = 0.03
"""The penalty for deviating from the trusted flow."""
BELOW_ROAD_COST = 0.2
"""The penalty for lying below the road."""
SURFACE_PX = 3.0
"""Two matches whose flow differs by more than this belong to different surfaces."""
MAX_MATCH_COST = 0.55
"""The highest cost of a reliable match."""
OUTSIDE_COST = 0.52
"""The cost of a level that leaves the image."""
MIN_PATCH = 120
"""Minimum size of a consistent region on the half grid. Smaller regions are removed as false matches."""

_CODE_SCALE = 24
"""The quantization scale of the features, which are stored in 8 bits with an offset of 128."""
_UNIT = 3 * _CODE_SCALE
"""The integer that represents a matching cost of 1 in the cost volume."""


def sweep(
    pair: ImagePair,
    camera: ParallaxModel,
    parallax: Map,
    px_per_unit: Map,
    known: Region,
    lowest: Map,
    affinities: Affinities,
    is_road_known: bool,
) -> tuple[Map, Region]:
    """Match every pixel of the half grid along its epipolar line.

    Args:
        parallax: The parallax of the matches.
        px_per_unit: The flow that one unit of parallax causes.
        known: Where `parallax` is trusted. It sets the range of the sweep and breaks ties.
        lowest: The smallest plausible parallax of each pixel.
        is_road_known: Whether the road comes from a sequence.

    Returns:
        The parallax of the best match, and where that match is reliable.
    """
    packing = SideTask(_to_codes, pair.features[1])
    levels = _choose_levels(parallax[known], px_per_unit, is_road_known)
    spacing = levels[1] - levels[0]
    codes1 = _to_codes(pair.sources)
    codes2 = packing.result()
    # The fourth byte of a code holds no feature, and marks the pixels that hide a match.
    codes2.view(np.uint8)[:, 3::4] = 1 if pair.is_open is None else pair.is_open
    outside = int(OUTSIDE_COST * _UNIT)
    below = np.float32(BELOW_ROAD_COST * _UNIT)

    def rate_band(band: slice) -> np.ndarray:
        rows = slice(max(band.start - 1, 0), band.stop + 1)  # The mean reads the neighboring rows.
        costs = np.empty((*known[rows].shape, len(levels)), np.uint8)
        sweep_numba.sweep_costs(
            codes1[rows], codes2, *camera.at(rows, slice(None)), levels, outside, _UNIT, costs
        )
        pull = known[rows] * np.float32(PULL_COST * _UNIT)
        expected, floor = ((parallax_map[rows] - levels[0]) / spacing for parallax_map in (parallax, lowest))
        surfaces_per_level = px_per_unit[rows] * (spacing / SURFACE_PX)
        sweep_numba.average_and_add_priors(costs, surfaces_per_level, expected, pull, floor, below)
        return costs[band.start - rows.start : band.stop - rows.start]

    bands = map_side_by_side(rate_band, split_rows(len(known)))
    costs = bands[0] if len(bands) == 1 else np.concatenate(bands)
    jump_cost = JUMP_COST + COMPRESSED_JUMP_COST * pair.levels.copied_texture
    jumps = (
        ((STEP_COST + (jump_cost - STEP_COST) * affinity) * _UNIT).astype(np.int16) for affinity in affinities
    )
    best_level = sweep_numba.semi_global_levels(costs, (*jumps, *_step_costs(pair, camera.epipole)))

    best_parallax = levels[0] + spacing * best_level
    targets = camera.targets(best_parallax)
    cost = pair.local_cost(targets)
    height, width = pair.size
    reliable = in_frame(targets[0] - 4, targets[1] - 4, (height - 8, width - 8)) & (cost < MAX_MATCH_COST)
    if pair.is_open is not None:
        reliable &= pair.contains(targets)
    unoccluded = np.empty_like(parallax)
    sweep_numba.best_at_same_target(best_parallax, targets, cost, reliable, unoccluded)
    reliable &= np.abs(unoccluded - best_parallax) * px_per_unit < SURFACE_PX
    patches = np.where(reliable, best_level + 1.5, 0).astype(np.int16)
    cv2.filterSpeckles(patches, 0, MIN_PATCH, 1)
    return best_parallax, patches > 0


def _choose_levels(known_parallax: np.ndarray, px_per_unit: Map, is_road_known: bool) -> np.ndarray:
    """Return evenly spaced values of parallax. Their number is a multiple of 16, which suits SIMD."""
    typical_px = float(np.percentile(px_per_unit[::4, ::4], 90))
    low, high = np.percentile(known_parallax[::4], [1, 99])
    top = max(NEAREST * float(high), 4 / typical_px)
    # The assumed rotation is not exact, so the horizon can have a slightly negative parallax.
    bottom = max(min(float(low), 0.0), -top) - 0.05 * top
    wanted = (top - bottom) * typical_px
    if is_road_known:
        wanted = max(min(wanted, FEW_LEVELS), wanted / WIDE_PX)
    count = sweep_numba.LANES * int(np.ceil(min(wanted, MAX_LEVELS) / sweep_numba.LANES))
    return np.linspace(bottom, top, count, dtype=np.float32)


def _step_costs(pair: ImagePair, epipole: Float32[np.ndarray, " 3"]) -> list[Int16[np.ndarray, "2 _"]]:
    """Return the penalties for a rise and a fall of the parallax, to the right and downward.

    The ground comes nearer downward, and a wall along the path comes nearer away from the epipole. A camera
    that looks sideways faces that wall, so the preference fades if the epipole lies far outside the image.
    """
    x, _, z = epipole
    offset = pair.pixels[0, 0] * z - x
    rightward = (pair.size[1] / 2 * z * offset / (offset**2 + 1e-6)).clip(-1, 1)
    downward = np.ones(len(pair.texture))
    factors = (np.stack([1 - SLANT * nearer, 1 + SLANT * nearer]) for nearer in (rightward, downward))
    return [(STEP_COST * _UNIT * factor).astype(np.int16) for factor in factors]


def _to_codes(features: Features) -> UInt32[np.ndarray, "_ _"]:
    """Pack the features of each pixel into one integer, so that a match needs one read from memory."""
    quantized = cv2.convertScaleAbs(features, alpha=_CODE_SCALE, beta=128)
    return np.asarray(quantized.view(np.uint32)[..., 0])
