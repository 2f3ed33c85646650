"""The choice among the proposals.

A U-Net of 80,000 parameters chooses among the proposals, and predicts the confidence and the moving pixels.
It reads the labels, a small gray image, and evidence such as matching costs, occlusion and distances from the
epipolar lines. Where there is a road, priors that were chosen on real pairs favor the geometry, and an input
flow that proves accurate. Matching costs, colors and outlines then decide the borders.

`python -m benchmarks.tools.train_selector` trains the U-Net in 21 minutes on one core. It uses only synthetic
scenes, with input flows whose quality ranges from DIS to the ground truth.
"""

from typing import NamedTuple

import cv2
import numpy as np
import torch
from jaxtyping import Float32

from semraft.inference.estimator.scene.background.static_scene import REMNANT_TEXTURE
from semraft.inference.estimator.scene.choice.evidence import COUNT, collect_evidence, describe_pair
from semraft.inference.estimator.scene.choice.overrides import (
    Weights,
    favor_agreement,
    favor_better_matches,
    favor_hood,
)
from semraft.inference.estimator.scene.choice.proposals import Candidates, Proposals, rate_candidates
from semraft.inference.estimator.scene.choice.ratings import to_cells
from semraft.inference.estimator.scene.choice.selector import CONFIDENCE, MOVING, load_selector
from semraft.inference.estimator.scene.choice.walls import find_walls
from semraft.inference.estimator.scene.correspondence.affinities import tie_objects
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import Map, length, local_mean
from semraft.inference.estimator.scene.kernels import scene_numba
from semraft.ops.kernels.backends import isolated_inference
from semraft.ops.kernels.side_tasks import SideTask, map_side_by_side, split_rows
from semraft.sample import Flow
from semraft.sample.geometry.sizes import scaling

ROAD_PRIOR = 0.0, 0.0, 0.5, 0.0, 0.5, 1.5
"""Added to the logits of the proposals if there is a road. These values were chosen on real pairs.

The geometry fails more often on the synthetic scenes than on real streets, so the selector underrates it.
"""
KNOWN_ROAD_PRIOR = 2.5
"""Added to the logit of a road from a sequence, which is more reliable than one pair's matches.

The scorecard's case `leaving-road` needs it.
"""
NOISY_SKY_PRIOR = 3.0
"""Added to the logit of infinite depth where a wide region above the horizon has shown only noise."""
WALL_PRIOR = 4.0
"""Subtracted from the logit of infinite depth where two flows agree on a nearer surface."""
RAISED_PRIOR = 4.0
"""Subtracted from the road's logit where the static scene was matched above it, as on a sidewalk."""
RAISED_PX = 0.5
"""The flow by which such a match exceeds the road's."""
RAISED_TEXTURE = 2.0
"""The standard deviation of the gray levels that it needs, because flat ground matches at any height."""
RAISED_SIDE = 25
"""The side of a window, in cells. The prior is full if such matches cover a quarter of the window."""
INPUT_PRIOR = 2.0
"""The most that the input flow's logit gains or loses by its record in the whole image."""
DISPUTE_PX = 3.0
"""That record counts the points at which the input flow is farther than this from the static scene."""
DISPUTE_TEXTURE = 3.0
"""The standard deviation of the gray levels that such a point needs."""
EVEN_RECORD = 0.25
"""The fraction of those points that the input flow must win to keep its logit."""
COST_WEIGHT = 8.0
"""The selector sees cells of 4 x 4 pixels. A point's own matching cost, times this, decides their borders."""
OBJECT_AFFINITY = 0.95
"""The minimum affinity of neighbors in a labeled object, which propagates the choice to its edge."""


class Selection(NamedTuple):
    """The selected flow at the size of the input flow, and the selector's ratings on the half grid."""

    flow: Flow
    input_share: Map
    """The weight of the input flow in each pixel of `flow`."""
    confidence: Map
    moving: Map
    """The probability that a point moves independently."""


def select(proposals: Proposals, input_flow: Flow, objects: ObjectIds | None) -> Selection:
    """Choose a proposal for each pixel of the input flow, which may be larger than the pair."""
    pair = proposals.pair
    shared = SideTask(describe_pair, proposals)
    targets = SideTask(_interleave, proposals.candidates)
    ratings = rate_candidates(proposals)
    costs = [rating.match.point_cost for rating in ratings]
    fits = SideTask(_rate_costs, costs)
    evidence = collect_evidence(ratings, shared.result())
    with isolated_inference():
        logits = load_selector()(torch.from_numpy(evidence)[None])[0].contiguous().numpy()
    _add_priors(logits[:COUNT], proposals)
    cells = _to_lanes(list(_softmax(logits[:COUNT])))
    probabilities = [
        SideTask(_to_probability, logits[channel], pair.texture.shape) for channel in (CONFIDENCE, MOVING)
    ]
    weights = _weigh_points(proposals, cells, fits.result(), costs)

    to_pair = scaling(input_flow.shape, pair.size).astype(np.float32)
    x, y = (np.arange(side, dtype=np.float32) for side in input_flow.shape[1::-1])
    columns = ((x * to_pair[0, 0] + to_pair[0, 2]) / 2).clip(0, weights.shape[1] - 1)
    rows = ((y * to_pair[1, 1] + to_pair[1, 2]) / 2).clip(0, weights.shape[0] - 1)
    xs, ys = targets.result()
    flow = np.empty_like(input_flow)
    input_share = np.empty(input_flow.shape[:2], np.float32)
    ids = np.zeros((0, 0), np.int32) if objects is None else np.ascontiguousarray(objects)
    scale = 1 / to_pair.diagonal()

    def blend(band: slice) -> None:
        outputs = flow[band], input_share[band]
        scene_numba.blend_proposals(
            input_flow[band],
            xs,
            ys,
            weights,
            columns,
            rows[band],
            scale,
            ids[band],
            proposals.objects,
            *outputs,
        )

    map_side_by_side(blend, split_rows(len(rows)))
    return Selection(flow, input_share, *(task.result() for task in probabilities))


def _softmax(logits: Float32[np.ndarray, "proposals h w"]) -> Float32[np.ndarray, "proposals h w"]:
    """Convert logits to probabilities. Torch's rounding would depend on the number of threads."""
    odds = np.exp(logits - logits.max(axis=0))
    return np.asarray(odds / odds.sum(axis=0))


def _rate_costs(costs: list[Map]) -> Weights:
    distinct = {id(cost): cost for cost in costs}  # Several proposals may be the same.
    fits = {key: np.exp(-COST_WEIGHT * local_mean(cost, 3)) for key, cost in distinct.items()}
    return _to_lanes([fits[id(cost)] for cost in costs])


def _interleave(candidates: Candidates) -> list[np.ndarray]:
    return [_to_lanes([targets[axis] for targets in candidates]) for axis in (0, 1)]


def _weigh_points(proposals: Proposals, cells: Weights, fits: Weights, costs: list[Map]) -> Weights:
    """Combine the cells' probabilities with the evidence of each point and of its neighbors of one color."""
    weights = fits  # The memory is reused.
    scene_numba.weigh_proposals(cells, fits, weights)
    is_stationary = proposals.geometry.status == "standing"
    if is_stationary:
        favor_agreement(weights, proposals, costs)
    elif proposals.geometry.road is not None and not proposals.is_road_known:  # A sequence learns its hood.
        favor_hood(weights, proposals)
    affinities = tie_objects(proposals.affinities, proposals.objects, OBJECT_AFFINITY)
    scene_numba.spread_along_links(weights, *affinities, (0,) * scene_numba.LANES)
    if is_stationary:
        favor_better_matches(weights, proposals, costs)
    return weights


def _add_priors(logits: Float32[np.ndarray, "proposals h w"], proposals: Proposals) -> None:
    """Add to the selector's logits what synthetic scenes do not show, in place."""
    geometry = proposals.geometry
    input_logits, _, _, road_logits, _, _ = logits
    if geometry.road is None:
        return
    logits += np.array(ROAD_PRIOR, np.float32)[:, None, None]
    road_logits -= RAISED_PRIOR * _rate_raised_ground(proposals, geometry.road)
    road_logits -= WALL_PRIOR * to_cells(find_walls(proposals))
    if proposals.is_road_known:  # Above the horizon, this proposal is only a guess of infinite depth.
        road_logits += KNOWN_ROAD_PRIOR * (to_cells(geometry.road) > 0) * (1 - to_cells(proposals.on_object))
    if noisiness := proposals.pair.levels.noisiness:
        is_blank = local_mean(proposals.pair.texture, 15) < REMNANT_TEXTURE
        road_logits += NOISY_SKY_PRIOR * noisiness * to_cells(is_blank & (geometry.road <= 0))
    rating = _rate_input_flow(proposals, _softmax(logits)[0])
    # A flow that beats the static scene may still miss a labeled object, so it gains nothing there.
    input_logits += INPUT_PRIOR * np.minimum(rating, to_cells(proposals.objects == 0))


def _rate_raised_ground(proposals: Proposals, road: Map) -> Map:
    """Rate the evidence, from 0 to 1, that each cell below the horizon is higher than the road."""
    parallax, px_per_unit = proposals.geometry.camera.parallax(proposals.candidates.static)
    is_raised = (road > 0) & ((parallax - road) * px_per_unit > RAISED_PX)
    is_measured = is_raised & proposals.matched & (proposals.pair.texture > RAISED_TEXTURE)
    support = np.minimum(4 * local_mean(to_cells(is_measured), RAISED_SIDE), 1)
    if not proposals.is_road_known:  # An encoder erases that evidence, and one pair's road is no better.
        support = np.maximum(support, proposals.pair.levels.copied_texture)
    return np.asarray(support * to_cells(is_raised))


def _rate_input_flow(proposals: Proposals, probability: Map) -> float:
    """Rate the input flow from -1 to 1 by its `probability` where it contradicts the static scene on texture.

    A flow that wins there is also likely to be right where the images cannot decide.
    """
    apart_px = length(proposals.candidates.input - proposals.candidates.static)
    disputed = to_cells((apart_px > DISPUTE_PX) & (proposals.pair.texture > DISPUTE_TEXTURE))
    # One more cell with an even record keeps a flow without any dispute at 0.
    record = ((probability * disputed).sum() + EVEN_RECORD) / (disputed.sum() + 1)
    return min(float(record) / EVEN_RECORD - 1, 1.0)


def _to_lanes(maps: list[Map]) -> Float32[np.ndarray, "_ _ lanes"]:
    """Put the values of all proposals at a point next to each other, and pad them with zeros."""
    return np.asarray(cv2.merge(maps + [np.zeros_like(maps[0])] * (scene_numba.LANES - len(maps))))


def _to_probability(logits: Map, size: tuple[int, ...]) -> Map:
    """Apply the sigmoid to the cells, and interpolate them on the half grid."""
    values = cv2.resize((1 + np.tanh(logits / 2)) / 2, None, fx=2, fy=2)
    return np.asarray(cv2.copyMakeBorder(values, 0, size[0] % 2, 0, size[1] % 2, cv2.BORDER_REPLICATE))
