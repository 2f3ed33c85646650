"""Classical optical flow, and its fusion with a network's."""

from collections.abc import Sequence
from typing import Any, Literal

import cv2
import numpy as np
from jaxtyping import Float32, Shaped, UInt8

from semraft.ops.warp import in_frame, match_positions
from semraft.sample import Flow, Image

CELL_PX = 4
"""One proposal is chosen for a square of so many pixels."""
PLANES = 6
"""Most planes that are proposed."""
_GRID_PX = 8
_PLANE_TOLERANCE_PX = 1.0
_FEWEST_POINTS = 60
_REACH_PX = 30.0
"""A plane is no proposal where it is farther than this from both dense flows."""
_LEFT_FRAME_COST = 0.2
"""Cost of a match outside the second frame: more than a good match, less than a bad one."""
_SWITCH_COST = 0.3
_SWITCH_PX = 3.0
"""Neighbours whose proposals differ by this and more pay the whole cost of a switch."""
_OTHER_COST = 0.01
"""Additional cost of every proposal but the network's: where frames show nothing they are all alike."""
_SMOOTHNESS = 40.0
"""Weight of a smooth flow against equal pixels in the variational refinement at the end."""


def opencv_flow(
    image1: Image, image2: Image, method: Literal["dis", "farneback"] = "dis", start: Flow | None = None
) -> Flow:
    """OpenCV's flow of two RGB images, in pixels, from zero or from a flow to start with.

    `dis`: dense inverse search (Kroeger et al., ECCV 2016), preset medium. `farneback`: polynomial expansion
    (Farneback, SCIA 2003), 5 levels of pyramid, windows of 15 px, the tutorial's values otherwise.
    """
    # OpenCV's annotations lack that a flow to start from may be missing.
    first: Any = None if start is None else start.copy()
    grey1, grey2 = (cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2))
    if method == "dis":
        search = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
        flow = search.calc(grey1, grey2, first)
    else:
        flow = cv2.calcOpticalFlowFarneback(
            grey1,
            grey2,
            first,
            pyr_scale=0.5,
            levels=5,
            winsize=15,
            iterations=3,
            poly_n=5,
            poly_sigma=1.2,
            flags=0 if start is None else cv2.OPTFLOW_USE_INITIAL_FLOW,
        )
    return np.asarray(flow, dtype=np.float32)


def fuse_with_classical(image1: Image, image2: Image, flow: Flow, early: Flow) -> Flow:
    """A network's flow, replaced where another proposal matches the frames better.

    The others are DIS, started from the network's flow after its `early` refinements, and the motions of the
    largest planes that those two agree on, such as the road. Proposals are fused as in FusionFlow (Lempitsky
    et al., CVPR 2008), with the minimiser of semi-global matching (Hirschmueller, TPAMI 2008), and refined by
    OpenCV. All in pixels.
    """
    height, width = flow.shape[:2]
    dense = [flow, opencv_flow(image1, image2, start=early)]
    proposals = np.stack(dense + _plane_motions(early, dense[1]))
    grey1, grey2 = (cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2))
    size = -(-width // CELL_PX), -(-height // CELL_PX)
    costs = _match_costs((grey1, grey2), proposals)
    far = np.minimum(*(_length(proposals - other) for other in dense)) > _REACH_PX
    costs[far] = 1
    costs[1:] += _OTHER_COST
    coarse_costs = np.stack(
        [cv2.resize(cv2.blur(cost, (5, 5)), size, interpolation=cv2.INTER_AREA) for cost in costs]
    )
    coarse = np.stack([cv2.resize(proposal, size, interpolation=cv2.INTER_NEAREST) for proposal in proposals])
    brightness = cv2.resize(grey1, size, interpolation=cv2.INTER_AREA).astype(np.float32)
    of_cells = _choose(coarse_costs, coarse, brightness).astype(np.uint8)
    of_pixels = cv2.resize(of_cells, (width, height), interpolation=cv2.INTER_NEAREST).astype(np.intp)
    best = np.take_along_axis(proposals, of_pixels[None, ..., None], axis=0)[0]
    refinement = cv2.VariationalRefinement.create()
    refinement.setAlpha(_SMOOTHNESS)
    return np.asarray(refinement.calc(grey1, grey2, best), np.float32)


def _length(vectors: Float32[np.ndarray, "*N 2"]) -> Float32[np.ndarray, "*N"]:
    """The length of each vector; `np.linalg.norm` takes five times as long over an axis of two."""
    x, y = vectors[..., 0], vectors[..., 1]
    length: Float32[np.ndarray, "*N"] = np.sqrt(x * x + y * y)
    return length


def _plane_motions(flow: Flow, other: Flow) -> list[Flow]:
    """Flows of homographies, each of the most points that those before it do not explain.

    Points are those of a grid where two flows agree.
    """
    height, width = flow.shape[:2]
    row, column = (axis.ravel() for axis in np.mgrid[4:height:_GRID_PX, 4:width:_GRID_PX])
    start, moved = np.stack([column, row], axis=1).astype(np.float32), flow[row, column]
    agree = _length(moved - other[row, column]) < 1 + 0.03 * _length(moved)
    start, end = start[agree], (start + moved)[agree]
    x, y = np.arange(width, dtype=np.float32), np.arange(height, dtype=np.float32)[:, None]
    motions: list[Flow] = []
    while len(motions) < PLANES and len(start) >= _FEWEST_POINTS:
        # MAGSAC (Barath et al., CVPR 2019): nearly the same planes for nearly the same flow.
        plane, explained = cv2.findHomography(start, end, cv2.USAC_MAGSAC, _PLANE_TOLERANCE_PX)
        if plane is None or explained.sum() < _FEWEST_POINTS:
            break
        ends = [np.float32(a) * x + np.float32(b) * y + np.float32(c) for a, b, c in plane]
        depth = np.maximum(ends[2], np.float32(0.1))  # Farther on the plane is behind the camera.
        motions.append(np.stack([ends[0] / depth - x, ends[1] / depth - y], axis=2))
        start, end = (points[explained.ravel() == 0] for points in (start, end))
    return motions


def _match_costs(
    greys: Sequence[UInt8[np.ndarray, "H W"]], flows: Float32[np.ndarray, "L H W 2"]
) -> Float32[np.ndarray, "L H W"]:
    """The difference of both frames at the match of each flow, 1 at most.

    Of brightness relative to its surroundings, and of its slopes: the same in shadow and sun.
    """
    features, window = [], (15, 15)
    for grey in greys:
        smooth = cv2.GaussianBlur(grey.astype(np.float32), (0, 0), 0.8)
        mean = cv2.blur(smooth, window)
        deviation = np.sqrt(np.maximum(cv2.blur(smooth * smooth, window) - mean * mean, 0)) + 4
        relative = (smooth - mean) / deviation
        slopes = cv2.Sobel(relative, -1, 1, 0) / 2, cv2.Sobel(relative, -1, 0, 1) / 2
        features.append(np.dstack([relative, *slopes]))
    costs = []
    for flow in flows:
        x, y = match_positions(flow)
        there = cv2.remap(features[1], x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
        relative, slope_x, slope_y = cv2.split(cv2.absdiff(there, features[0]))
        cost = np.minimum((relative + slope_x + slope_y) / 3, 1)
        costs.append(np.where(in_frame(x, y), cost, np.float32(_LEFT_FRAME_COST)))
    return np.stack(costs)


def _choose(
    costs: Float32[np.ndarray, "L h w"],
    proposals: Float32[np.ndarray, "L h w 2"],
    grey: Float32[np.ndarray, "h w"],
) -> Shaped[np.ndarray, "h w"]:
    """The proposal of each cell: low costs, and few switches that change the flow, most of them at edges."""
    apart = _length(proposals[:, None] - proposals)
    total = costs.copy()
    for axis in (-2, -1):
        values, distances, brightness = (
            np.ascontiguousarray(np.moveaxis(array, axis, 0)) for array in (costs, apart, grey)
        )
        edge = np.exp(-0.1 * np.abs(np.diff(brightness, axis=0)))
        change = np.minimum((distances[1:] + distances[:-1]) / (2 * _SWITCH_PX), 1)
        change *= _SWITCH_COST * edge[:, None, None]
        found = np.moveaxis(total, axis, 0)
        found += _passed_on(values, change)
        found += _passed_on(values[::-1], change[::-1])[::-1]
    return np.asarray(total.argmin(axis=0))


def _passed_on(
    costs: Float32[np.ndarray, "n L m"], change: Float32[np.ndarray, "n-1 L L m"]
) -> Float32[np.ndarray, "n L m"]:
    """Messages of semi-global matching in one direction: the least cost of the cells before each one."""
    added = np.zeros_like(costs)
    for index, switch in enumerate(change):
        before = costs[index] + added[index]
        before -= before.min(axis=0)
        added[index + 1] = (before[:, None] + switch).min(axis=0)
    return added


# Names of release 0.1.0.
fused = fuse_with_classical
