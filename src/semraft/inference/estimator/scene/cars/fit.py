"""The fit of a car's state to its outline and its matches.

Each hypothesis minimizes its Gaussian prior plus two Cauchy costs: the gaps between the label's outline and
the shape, and the distances between the matches and the shape's targets. Laplace's approximation then gives
the probability of the hypothesis and the covariance of its state.
"""

from operator import attrgetter
from typing import NamedTuple

import numpy as np
from jaxtyping import Float32

from semraft.inference.estimator.scene.cars import car_state as at
from semraft.inference.estimator.scene.cars.hypotheses import Hypothesis, guess_distance, rate_state
from semraft.inference.estimator.scene.cars.outline import Label, trace_outline
from semraft.inference.estimator.scene.cars.patch import PointMatches
from semraft.inference.estimator.scene.cars.shape import build_faces
from semraft.inference.estimator.scene.cars.view import Rays, RoadView
from semraft.inference.estimator.scene.correspondence.matching import ImagePair
from semraft.inference.estimator.scene.kernels.car_fit_numba import fit_state

OUTLINE_STD_M = 0.03
"""How far a car's outline differs from the shape's. A pixel is added for the label's error."""
INSIDE_FRAC = 0.8
"""The weight of an outline inside the shape, which an unlabeled pole or a faulty mask may cause."""
LOOSE_FRAC = 0.3
"""The weight of a box's side outside the shape, because many boxes are loose."""
MASK_WEIGHT, BOX_WEIGHT = 28.0, 12.0
"""The number of independent measurements that a whole outline counts as."""
RELIEF_STD_M = 0.03
"""How far a car's surface differs from the shape's."""
GLASS_WEIGHT = 0.3


class Effort(NamedTuple):
    """The iterations of one step, and the hypotheses that remain after it."""

    iterations: int
    max_count: int
    max_excess: float
    """The limit on a hypothesis's cost above the lowest cost."""


ROUGH_OUTLINE = Effort(4, 8, 12.0)
OUTLINE = Effort(3, 6, 10.0)


class OutlineTerm(NamedTuple):
    """An outline as the kernel reads it."""

    rays: Rays
    precisions: Float32[np.ndarray, "2 groups"]
    """The inverse standard deviation of a gap inside and outside the shape."""
    weights: Float32[np.ndarray, " groups"]


class MatchTerm(NamedTuple):
    """Matches as the kernel reads them."""

    rays: Rays
    targets: Float32[np.ndarray, "2 N"]
    whitening: Float32[np.ndarray, "2 2 N"]
    """The inverse square root of each match's covariance."""
    weights: Float32[np.ndarray, " N"]


NO_MATCHES = MatchTerm(*(np.zeros(shape, np.float32) for shape in ((3, 0), (2, 0), (2, 2, 0), (0,))))


def _weigh_outline(pair: ImagePair, view: RoadView, label: Label) -> OutlineTerm:
    """Give an outline its errors. The shape may extend beyond the cut parts at no cost."""
    pixels, is_cut = trace_outline(pair, label)
    count = len(is_cut)
    std_m = OUTLINE_STD_M + guess_distance(view, label) / view.focal_px
    outside = np.full(count, LOOSE_FRAC if label.is_box else 1)
    precisions = np.array([INSIDE_FRAC * ~is_cut, outside]) / std_m
    weights = np.full(count, (BOX_WEIGHT if label.is_box else MASK_WEIGHT) / count, np.float32)
    return OutlineTerm(view.rays(pixels.reshape(2, -1)), precisions.astype(np.float32), weights)


def weigh_matches(view: RoadView, matches: PointMatches, best: Hypothesis) -> MatchTerm:
    """Give matches their errors, which are larger in the direction in which a dent would move them."""
    rays = view.rays(matches.pixels)
    surface = view.surface(best.state, rays)
    weights = matches.weights * np.where(surface.is_cabin, GLASS_WEIGHT, 1)
    angle = np.arctan2(surface.relief[1], surface.relief[0])
    cos, sin = np.cos(angle), np.sin(angle)
    along_px = np.hypot(matches.std_px, RELIEF_STD_M * np.hypot(*surface.relief))
    whitening = [[cos, sin] / along_px, [-sin, cos] / matches.std_px]
    return MatchTerm(
        rays, *(np.ascontiguousarray(x, np.float32) for x in (matches.targets, whitening, weights))
    )


def fit_hypotheses(
    view: RoadView, hypotheses: list[Hypothesis], outline: OutlineTerm, matches: MatchTerm, effort: Effort
) -> list[Hypothesis]:
    """Improve the state of each hypothesis, and return the probable ones with the best first."""
    terms = tuple(build_faces()), view.projection, tuple(outline), tuple(matches)
    fitted = []
    for hypothesis in hypotheses:
        state = hypothesis.state.copy()
        lower = np.eye(at.SIZE)
        cost = fit_state(state, hypothesis.mean, hypothesis.std, terms, effort.iterations, lower)
        cost += np.log(lower.diagonal()).sum() + hypothesis.penalty + rate_state(state)
        fitted.append(
            hypothesis._replace(state=state, cost=float(cost) if cost < np.inf else np.inf, lower=lower)
        )
    fitted.sort(key=attrgetter("cost"))
    return [fit for fit in fitted[: effort.max_count] if fit.cost <= fitted[0].cost + effort.max_excess]


def fit_outline(
    pair: ImagePair, view: RoadView, label: Label, poses: list[Hypothesis]
) -> tuple[float, list[Hypothesis], OutlineTerm]:
    """Fit poses to a label's outline, and return the misfit, the probable poses and the outline.

    The misfit is the best pose's cost per visible measurement. It is about 0.4 for a car's mask.
    """
    outline = _weigh_outline(pair, view, label)
    wide = outline._replace(precisions=outline.precisions / 4)  # A wider cost has fewer local minima.
    poses = fit_hypotheses(view, poses, wide, NO_MATCHES, ROUGH_OUTLINE)
    poses = fit_hypotheses(view, poses, outline, NO_MATCHES, OUTLINE)
    best = poses[0]
    inside, outside = outline.precisions
    gaps_m = view.surface(best.state, outline.rays).gaps_m.reshape(len(inside), -1).min(axis=1)
    costs = np.log1p((gaps_m * np.where(gaps_m > 0, outside, inside)) ** 2)
    prior = (((best.state - best.mean) / best.std) ** 2).sum() + rate_state(best.state)
    misfit = costs.sum() / max(np.count_nonzero(inside), 1) + prior / outline.weights.sum()
    return float(misfit), poses, outline
