"""The post-processing `fused`, which combines the flow of a network with classical flow."""

from collections.abc import Sequence

import cv2
import numpy as np
from jaxtyping import Float32, Shaped, UInt8

from semraft.ops.bounds import in_frame
from semraft.ops.classical_flow import opencv_flow, refine_variationally
from semraft.ops.warp import match_positions
from semraft.sample import Flow, Image

CELL_PX = 4
"""Side length of the square blocks. One flow proposal is chosen per block."""
PLANES = 6
"""The largest number of planes that are proposed."""
MAX_FLOW_PX = 1e6
"""A longer flow or NaN comes from a diverged network. It is not fused, because it can crash OpenCV's DIS."""
_GRID_PX = 8
_PLANE_TOLERANCE_PX = 1.0
_FEWEST_POINTS = 60
_REACH_PX = 30.0
"""A plane is not proposed where its flow is farther than this from both dense flows."""
_LEFT_FRAME_COST = 0.2
"""The cost of a match outside the second frame. It lies between a good and a bad match."""
_SWITCH_COST = 0.3
_SWITCH_PX = 3.0
"""Flow difference between neighboring blocks at which the smoothness cost reaches its maximum."""
_OTHER_COST = 0.01
"""The extra cost of every proposal except the network's, which breaks ties in regions without texture."""


def fuse_with_classical(image1: Image, image2: Image, flow: Flow, early: Flow) -> Flow:
    """Replace a network's flow where another proposal matches the frames better.

    The other proposals are DIS, started from the network's `early` flow, and the motions of the largest
    planes on which those two agree, such as the road. They are fused as in FusionFlow (Lempitsky et al., CVPR
    2008), with semi-global matching as the minimizer (Hirschmueller, TPAMI 2008), and then refined.
    """
    if not all(np.abs(proposal).max() < MAX_FLOW_PX for proposal in (flow, early)):
        return flow
    height, width = flow.shape[:2]
    dense = [flow, opencv_flow(image1, image2, start=early)]
    proposals = np.stack(dense + _plane_motions(early, dense[1]))
    grey1, grey2 = (cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2))
    size = -(-width // CELL_PX), -(-height // CELL_PX)
    costs = _match_costs((grey1, grey2), proposals)
    is_far = np.minimum(*(_length(proposals - other) for other in dense)) > _REACH_PX
    costs[is_far] = 1
    costs[1:] += _OTHER_COST
    coarse_costs = [cv2.resize(cv2.blur(cost, (5, 5)), size, interpolation=cv2.INTER_AREA) for cost in costs]
    coarse = np.stack([cv2.resize(proposal, size, interpolation=cv2.INTER_NEAREST) for proposal in proposals])
    brightness = cv2.resize(grey1, size, interpolation=cv2.INTER_AREA).astype(np.float32)
    block_choices = _choose(np.stack(coarse_costs), coarse, brightness).astype(np.uint8)
    choices = cv2.resize(block_choices, (width, height), interpolation=cv2.INTER_NEAREST).astype(np.intp)
    best = np.take_along_axis(proposals, choices[None, ..., None], axis=0)[0]
    return refine_variationally(image1, image2, best)


def _length(vectors: Float32[np.ndarray, "*N 2"]) -> Float32[np.ndarray, "*N"]:
    """Return the length of each vector. `np.linalg.norm` takes five times as long over an axis of two."""
    x, y = vectors[..., 0], vectors[..., 1]
    return np.asarray(np.sqrt(x * x + y * y))


def _plane_motions(flow: Flow, other: Flow) -> list[Flow]:
    """Fit homographies one after another to the points where two flows agree, and return their flows."""
    height, width = flow.shape[:2]
    row, column = (axis.ravel() for axis in np.mgrid[4:height:_GRID_PX, 4:width:_GRID_PX])
    start, moved = np.stack([column, row], axis=1).astype(np.float32), flow[row, column]
    agree = _length(moved - other[row, column]) < 1 + 0.03 * _length(moved)
    start, end = start[agree], (start + moved)[agree]
    x, y = np.arange(width, dtype=np.float32), np.arange(height, dtype=np.float32)[:, None]
    motions: list[Flow] = []
    while len(motions) < PLANES and len(start) >= _FEWEST_POINTS:
        # Unlike plain RANSAC, MAGSAC (Barath et al., CVPR 2019) finds similar planes for similar flows.
        plane, explained = cv2.findHomography(start, end, cv2.USAC_MAGSAC, _PLANE_TOLERANCE_PX)
        if plane is None or explained.sum() < _FEWEST_POINTS:
            break
        ends = [np.float32(a) * x + np.float32(b) * y + np.float32(c) for a, b, c in plane]
        depth = np.maximum(ends[2], np.float32(0.1))  # Beyond this, the plane is behind the camera.
        motions.append(np.stack([ends[0] / depth - x, ends[1] / depth - y], axis=2))
        start, end = (points[explained.ravel() == 0] for points in (start, end))
    return motions


def _match_costs(
    greys: Sequence[UInt8[np.ndarray, "H W"]], flows: Float32[np.ndarray, "L H W 2"]
) -> Float32[np.ndarray, "L H W"]:
    """Return the matching cost of each flow, at most 1.

    The cost compares the locally normalized brightness and its gradients, so it is robust to shadows.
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
        warped_features = cv2.remap(features[1], x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
        relative, slope_x, slope_y = cv2.split(cv2.absdiff(warped_features, features[0]))
        cost = np.minimum((relative + slope_x + slope_y) / 3, 1)
        costs.append(np.where(in_frame(x, y), cost, np.float32(_LEFT_FRAME_COST)))
    return np.stack(costs)


def _choose(
    costs: Float32[np.ndarray, "L h w"],
    proposals: Float32[np.ndarray, "L h w 2"],
    grey: Float32[np.ndarray, "h w"],
) -> Shaped[np.ndarray, "h w"]:
    """Choose a proposal for each block, minimizing the matching cost plus an edge-aware smoothness cost."""
    flow_distances = _length(proposals[:, None] - proposals)
    total = costs.copy()
    for axis in (-2, -1):
        matching_costs, distances, brightness = (
            np.ascontiguousarray(np.moveaxis(array, axis, 0)) for array in (costs, flow_distances, grey)
        )
        edge = np.exp(-0.1 * np.abs(np.diff(brightness, axis=0)))
        switch_costs = np.minimum((distances[1:] + distances[:-1]) / (2 * _SWITCH_PX), 1)
        switch_costs *= _SWITCH_COST * edge[:, None, None]
        total_along_axis = np.moveaxis(total, axis, 0)
        total_along_axis += _passed_on(matching_costs, switch_costs)
        total_along_axis += _passed_on(matching_costs[::-1], switch_costs[::-1])[::-1]
    return np.asarray(total.argmin(axis=0))


def _passed_on(
    costs: Float32[np.ndarray, "n L m"], change: Float32[np.ndarray, "n-1 L L m"]
) -> Float32[np.ndarray, "n L m"]:
    """Compute the semi-global matching messages in one direction: the minimum cost of the earlier blocks."""
    added = np.zeros_like(costs)
    for index, switch in enumerate(change):
        before = costs[index] + added[index]
        before -= before.min(axis=0)
        added[index + 1] = (before[:, None] + switch).min(axis=0)
    return added
