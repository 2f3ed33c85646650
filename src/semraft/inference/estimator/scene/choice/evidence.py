"""The input of the selector: how well each proposal fits the images, the geometry and the other proposals.

The evidence has one value for each cell of 4 x 4 pixels. Apart from a small gray image, it does not show what
the images look like, which helps a selector that was trained on synthetic scenes to work on real ones.
"""

from itertools import combinations

import cv2
import numpy as np
from jaxtyping import Float32

from semraft.inference.estimator.scene.choice.proposals import Candidates, Proposals
from semraft.inference.estimator.scene.choice.ratings import Rating, compress, find_cells, to_cells
from semraft.inference.estimator.scene.correspondence.matching import Map, length, sample

PER_PROPOSAL = 9
"""The number of channels that describe one proposal."""
_SHARED = 13
"""The number of channels that describe the pair."""
COUNT = len(Candidates._fields)
CHANNELS = COUNT * PER_PROPOSAL + COUNT * (COUNT - 1) // 2 + _SHARED


def collect_evidence(ratings: list[Rating], shared: list[Map]) -> Float32[np.ndarray, "C h w"]:
    """Return `CHANNELS` maps of about unit range, from `rate_candidates` and `describe_pair`."""
    keys = [id(rating) for rating in ratings]
    rating_of = dict(zip(keys, ratings, strict=True))
    # A point is occluded if another point matches its target better, under any proposal.
    best_arrivals = np.min([rating.best_arrivals for rating in rating_of.values()], axis=0)
    occlusion = {
        key: 5 * np.maximum(rating.cost - sample(best_arrivals, rating.target_cells), 0) * rating.match.inside
        for key, rating in rating_of.items()
    }
    distances = {
        frozenset((first, second)): compress(length(rating_of[first].flow - rating_of[second].flow)) / 1.5
        for first, second in combinations(rating_of, 2)
    }
    channels = [channel for key in keys for channel in (*rating_of[key].channels, occlusion[key])]
    zero_distance = np.zeros_like(best_arrivals)
    channels += [distances.get(frozenset(key_pair), zero_distance) for key_pair in combinations(keys, 2)]
    return np.stack(channels + shared)


def describe_pair(proposals: Proposals) -> list[Map]:
    """Return the channels that all proposals share."""
    pair = proposals.pair
    geometry = proposals.geometry
    cells = find_cells(pair, geometry)
    pixels = cells.pixels
    road = cells.road
    gray = to_cells(pair.sources[..., 3])
    masks = proposals.objects > 0, proposals.matched, proposals.has_object_motion, proposals.hulls
    ones = np.ones_like(gray)
    corner = np.array(pair.size[::-1], np.float32)[:, None, None]
    return [
        *(to_cells(mask) for mask in masks),
        compress(to_cells(pair.texture)) / 1.5 - 1,
        compress(np.abs(cv2.cornerMinEigenVal(gray, 3))) / 2,
        compress(gray) / 2 - 2,
        (road > 0) * ones,
        (road > 0) * ones * proposals.is_road_known,
        ones * (geometry.status == "driving"),
        ones * (geometry.status == "standing"),
        pixels[1] * np.float32(2 / pair.size[0]) - 1,
        compress(np.minimum(pixels, corner - pixels).min(axis=0)) / 2 - 2,
    ]
