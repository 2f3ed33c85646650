"""An input flow that has lost the road of a sequence misleads neither the camera nor the selector."""

from dataclasses import replace

import cv2
import numpy as np
import pytest
from benchmarks.results import dashcams, planes

import semraft
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.bare_road import replace_lost_road
from semraft.inference.estimator.scene.correspondence.matching import HALF, dilate, prepare_pair
from semraft.inference.estimator.scene.cropping import crop_picture
from semraft.inference.estimator.scene.draft import Proposed
from semraft.inference.estimator.scene.ego_motion.two_view import estimate_two_view
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.sample.geometry.types import SceneOptions
from tests.helpers import REAL_DATA, REAL_WEIGHTS, needs_real_data
from tests.unit.inference.estimator.scene.street import PIXELS, ROAD, proposals_of, street

KEEPING_DISTANCE = 0.0, 0.0, 0.8
NEAR_ROWS = PIXELS[1] > 120


def lose_road(scene):
    return np.where(scene.road[..., None], np.float32(0), scene.flow)


def repair(scene, flow, objects=None, **changes):
    hints = replace(Hints(road=ROAD), **changes)
    inputs = SceneInputs(scene.image1, scene.image2, flow, objects, hints)
    proposed = Proposed(crop_picture(inputs, SceneOptions()), proposals_of(scene, flow, hints=hints), flow)
    picture, proposals, _ = replace_lost_road(proposed)
    return proposals.candidates.input, picture.full.flow


def blank(scene, region):
    return scene._replace(
        **{
            name: np.where(region[..., None], np.uint8(90), getattr(scene, name))
            for name in ("image1", "image2")
        }
    )


def test_the_input_flow_gets_its_road_back_and_keeps_a_car_that_keeps_its_distance():
    scene = blank(street(car_m=KEEPING_DISTANCE), NEAR_ROWS)
    targets, flow = repair(scene, lose_road(scene))
    assert np.mean(scene.errors(flow)[NEAR_ROWS] < 1) > 0.95
    assert np.mean(np.abs(targets - scene.targets).max(axis=0)[NEAR_ROWS[HALF]] < 1) > 0.95
    assert np.mean(scene.errors(flow)[~dilate(scene.road, 5)] == 0) > 0.99


def test_texture_that_does_not_match_justifies_no_lag():
    scene = street()
    assert np.mean(scene.errors(repair(scene, lose_road(scene))[1])[NEAR_ROWS] < 1) > 0.8


def test_a_flow_that_has_its_road_keeps_a_blank_car():
    scene = street(car_m=KEEPING_DISTANCE)
    scene = blank(scene, scene.objects == 1)
    np.testing.assert_array_equal(repair(scene, scene.flow)[1], scene.flow)


def test_a_labeled_blank_object_keeps_its_flow():
    scene = blank(street(), NEAR_ROWS)
    label = NEAR_ROWS & (PIXELS[0] < 150)
    _, flow = repair(scene, lose_road(scene), np.int32(label))
    assert not flow[~dilate(~label, 5)].any()
    assert np.mean(scene.errors(flow)[NEAR_ROWS & ~label] < 1) > 0.9


@pytest.mark.parametrize("changes", [{"road": None}, {"is_trial": True}], ids=["single pair", "short pass"])
def test_other_input_flows_are_unchanged(changes):
    scene = blank(street(), NEAR_ROWS)
    np.testing.assert_array_equal(repair(scene, lose_road(scene), **changes)[1], lose_road(scene))


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_camera_that_was_fitted_without_the_road_does_not_replace_the_sequences(is_lost):
    scene = street()
    shift_px = np.float32([0.8, 0])
    matched = scene._replace(flow=scene.flow + shift_px)
    if is_lost:
        matched = matched._replace(flow=lose_road(matched))
    pair = prepare_pair(scene.image1, scene.image2)
    voters = np.ones(pair.texture.shape, bool)
    geometry = estimate_two_view(pair, matched.targets, voters, Hints(road=ROAD), SceneOptions())
    errors_px = np.abs(geometry.camera.targets(geometry.road) - scene.targets).max(axis=0)
    assert (np.median(errors_px[NEAR_ROWS[HALF]]) < 0.05) == is_lost


def test_a_region_is_scored_against_its_homography():
    corners = np.int32([[10, 4], [29, 4], [29, 13], [10, 13]])
    region = planes.Region("road", corners, np.array([[1.0, 0, 50], [0, 1, 0], [0, 0, 1]]))
    flow = cv2.merge([np.full((20, 40), 46, np.float32), np.zeros((20, 40), np.float32)])
    flow[:, 25:, 0] = 44
    assert region.score(flow) == pytest.approx((25, 4.5))


def score_real_pair(name, model, **options):
    pair = next(pair for pair in planes.read_pairs(REAL_DATA) if pair.name == name)
    flow = dashcams.predict_range(pair, model, **options)
    return [(region.kind, region.score(flow)[0]) for region in pair.regions]


@needs_real_data
@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_a_real_blank_wall_is_not_taken_for_sky():
    outliers_pct = dict(score_real_pair("gentle_bend-48", semraft.load()))
    assert outliers_pct["wall"] < 20
    assert max(outliers_pct["road"], outliers_pct["sky"]) < 3


@needs_real_data
@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
@pytest.mark.parametrize("name", ["gentle_bend-48", "reflections-80", "reflections-283"])
def test_raft_large_keeps_its_walls_and_gains_the_road(name):
    weights = REAL_WEIGHTS / "raft-sintel.pth"
    if not weights.is_file():
        pytest.skip("SEMRAFT_REAL_WEIGHTS names no folder with raft-sintel.pth")
    for kind, outliers_pct in score_real_pair(name, semraft.load(weights), finish="rigid", num_updates=12):
        assert outliers_pct < 15, kind
