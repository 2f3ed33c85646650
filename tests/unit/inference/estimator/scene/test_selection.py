"""The priors that are added to the selector's logits."""

import numpy as np
import pytest

from semraft.inference.estimator.scene.choice.evidence import COUNT
from semraft.inference.estimator.scene.choice.proposals import Candidates
from semraft.inference.estimator.scene.choice.ratings import to_cells
from semraft.inference.estimator.scene.choice.selection import _add_priors, _weigh_points
from semraft.inference.estimator.scene.correspondence.affinities import Affinities
from semraft.inference.estimator.scene.correspondence.matching import HALF, dilate
from semraft.inference.estimator.scene.kernels.scene_numba import LANES
from tests.unit.inference.estimator.scene.street import HEIGHT, LENS, PIXELS, WIDTH, proposals_of, street


def priors_of(proposals, input_logit=0.0):
    before = np.zeros((COUNT, HEIGHT // 4, WIDTH // 4), np.float32)
    before[Candidates._fields.index("input")] = input_logit
    after = before.copy()
    _add_priors(after, proposals)
    return dict(zip(Candidates._fields, after - before, strict=True))


def cells_in(mask):
    return to_cells(~dilate(~mask, 5)[HALF]) == 1


def test_the_road_loses_only_where_something_was_matched_above_it():
    scene = street()
    prior = priors_of(proposals_of(scene, scene.flow))["road"]
    assert np.median(prior[cells_in(scene.objects > 0)]) < -2
    assert np.median(prior[cells_in(scene.road)]) == 0


@pytest.mark.parametrize("sign", [-1, 1], ids=["loses", "wins"])
def test_the_record_of_a_flow_in_a_dispute_counts_everywhere_but_never_against_a_label(sign):
    scene = street()
    flow = scene.flow.copy()
    flow[:, 40:80] = 9
    prior = priors_of(proposals_of(scene, flow, scene.objects), input_logit=5.0 * sign)["input"]
    assert (sign * prior[cells_in(scene.objects == 0)] > 1).all()
    assert (prior[cells_in(scene.objects > 0)] <= 0).all()


def test_infinite_depth_loses_only_where_both_flows_show_a_wall():
    scene = street()
    is_high = PIXELS[1] < LENS[1, 2] - 8
    house = cells_in(is_high & (scene.depth_m == 13) & (PIXELS[0] < WIDTH - 24))
    proposals = proposals_of(scene, scene.flow)
    prior = priors_of(proposals)["road"]
    assert np.median(prior[house]) < -2
    assert np.median(prior[cells_in(is_high & (scene.depth_m == 80))]) == 0
    without_flow = proposals.candidates._replace(input=proposals.pair.pixels)
    assert (priors_of(proposals._replace(candidates=without_flow))["road"][house] == 0).all()


def test_a_choice_crosses_the_edges_within_a_label_but_not_its_outline():
    scene = street()
    proposals = proposals_of(scene, scene.flow, scene.objects)
    edges_everywhere = Affinities(*map(np.zeros_like, proposals.affinities))
    is_left = PIXELS[0] < PIXELS[0][scene.objects == 1].mean()
    cells = np.zeros((HEIGHT // 4, WIDTH // 4, LANES), np.float32)
    cells[..., Candidates._fields.index("static")] = 0.01
    cells[..., Candidates._fields.index("affine")] = cells_in(is_left & (scene.objects == 1))
    fits = np.ones((HEIGHT // 2, WIDTH // 2, LANES), np.float32)
    weights = _weigh_points(proposals._replace(affinities=edges_everywhere), cells, fits, [])
    affine = weights[..., Candidates._fields.index("affine")]
    assert affine[(proposals.objects == 1) & ~is_left[HALF]].min() > 0.1
    assert not affine[~dilate(proposals.objects == 1, 5)].any()
