"""The choice among the proposals."""

from typing import NamedTuple

import cv2
import numpy as np
import torch
from jaxtyping import Float32

from semraft.geometry.sizes import scaling
from semraft.kernels.cpu import scene_numba
from semraft.sample import Flow
from semraft.scene.affinities import tie_objects
from semraft.scene.evidence import COUNT, collect_evidence
from semraft.scene.matches import ObjectIds
from semraft.scene.matching import Map, local_mean
from semraft.scene.proposals import Candidates, Proposals
from semraft.scene.selector import CONFIDENCE, MOVING, load_selector

ROAD_PRIOR = 0.0, 0.0, 0.5, 0.0, 0.5, 1.5
"""Added to the logits of the proposals if there is a road. These values were chosen on real pairs.

The geometry fails more often on the synthetic scenes than on real streets, so the selector underrates it.
"""
KNOWN_ROAD_PRIOR = 2.5
"""Added to the logit of a road from a sequence, which knows more than one pair's matches show."""
COST_WEIGHT = 8.0
"""The selector sees cells of 4 x 4 pixels. A point's own matching cost, times this, decides their borders."""
OBJECT_AFFINITY = 0.95
"""The least affinity of neighbors in one labeled object, whose inside thereby decides for its rim."""


class Selection(NamedTuple):
    """The selected flow at the size of the given flow, and the selector's ratings on the half grid."""

    flow: Flow
    given_share: Map
    """The weight of the given flow in each pixel of `flow`."""
    confidence: Map
    moving: Map
    """The probability that a point moves independently."""


def select(proposals: Proposals, given: Flow, objects: ObjectIds | None) -> Selection:
    """Choose a proposal for each pixel of the given flow, which may be larger than the pair."""
    pair = proposals.pair
    evidence, costs = collect_evidence(proposals)
    with torch.inference_mode(), torch.autocast("cpu", enabled=False):
        logits = load_selector()(
            torch.from_numpy(evidence)[None].contiguous(memory_format=torch.channels_last)
        )[0]
        prior = logits.new_tensor(ROAD_PRIOR)[:, None, None] * (proposals.geometry.road is not None)
        prior[Candidates._fields.index("road")] += KNOWN_ROAD_PRIOR * proposals.is_road_known
        weights = _to_half_grid((logits[:COUNT] + prior).softmax(dim=0), pair.texture.shape)
        ratings = _to_half_grid(logits[[CONFIDENCE, MOVING]].sigmoid(), pair.texture.shape)
    weights *= np.exp(-COST_WEIGHT * cv2.merge([local_mean(cost, 3) for cost in costs]))
    weights /= (weights @ np.ones(COUNT, np.float32))[..., None]
    scene_numba.spread_along_links(
        weights, *tie_objects(proposals.affinities, proposals.objects, OBJECT_AFFINITY)
    )

    to_pair = scaling(given.shape, pair.size).astype(np.float32)
    columns, rows = (
        (
            (np.arange(given.shape[1 - axis], dtype=np.float32) * to_pair[axis, axis] + to_pair[axis, 2]) / 2
        ).clip(0, weights.shape[1 - axis] - 1)
        for axis in (0, 1)
    )
    others = (np.stack(proposals.candidates[1:]) - pair.pixels) / to_pair.diagonal()[:2, None, None]
    flow, given_share = np.empty_like(given), np.empty(given.shape[:2], np.float32)
    interleaved = np.ascontiguousarray(others.transpose(2, 3, 0, 1))
    ids = np.zeros(given.shape[:2], np.int32) if objects is None else np.ascontiguousarray(objects)
    scene_numba.blend_proposals(
        given, interleaved, weights, columns, rows, ids, proposals.objects, flow, given_share
    )
    return Selection(flow, given_share, *cv2.split(ratings))


def _to_half_grid(cells: torch.Tensor, size: tuple[int, ...]) -> Float32[np.ndarray, "_ _ _"]:
    values = np.asarray(cv2.resize(cells.permute(1, 2, 0).contiguous().numpy(), None, fx=2, fy=2))
    return np.pad(values, ((0, size[0] % 2), (0, size[1] % 2), (0, 0)), "edge")
