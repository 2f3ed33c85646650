"""The proposals and the kernel that blends them, against exact geometry."""

import numpy as np
import pytest

from semraft.inference.estimator.body import Body
from semraft.inference.estimator.hints import Hints, RoadMotion
from semraft.inference.estimator.scene.correspondence.matching import (
    HALF,
    NEUTRAL_COST,
    dilate,
    length,
    prepare_pair,
)
from semraft.inference.estimator.scene.foreground.object_motion import search_affine
from semraft.inference.estimator.scene.kernels import scene_numba
from semraft.sample.geometry.types import CameraMotion
from tests.unit.inference.estimator.scene.street import CAMERA_HEIGHT_M, CROSSING, LENS, proposals_of, street


def test_the_static_scene_is_matched_where_the_flow_is_wrong():
    scene = street()
    flow = scene.flow.copy()
    flow[:, 40:130] = 9
    found = proposals_of(scene, flow)
    visible = found.pair.contains(scene.targets)
    assert np.percentile(length(found.candidates.static - scene.targets)[:, 20:65], 85) < 1
    assert found.matched[visible].mean() > 0.85
    assert found.matched[~visible].mean() < 0.15


def test_a_labeled_car_gets_its_motion_even_if_the_flow_missed_it():
    scene = street(car_m=CROSSING)
    found = proposals_of(scene, street().flow, scene.objects)
    assert length(found.candidates.affine - scene.targets)[scene.objects[HALF] == 1].mean() < 0.25


@pytest.mark.extended
def test_the_side_of_a_near_car_needs_a_rigid_body():
    scene = street(car_m=(0.0, 0.0, 1.3), is_near=True)
    found = proposals_of(scene, street(is_near=True).flow, scene.objects)
    car = (scene.objects[HALF] == 1) & found.pair.contains(scene.targets)
    affine, near = (length(targets - scene.targets)[car].mean() for targets in found.candidates[-2:])
    assert near < 0.5 * affine


def test_a_parked_object_keeps_the_corners_that_a_smooth_body_lacks():
    scene = street()
    stepped = (scene.objects == 2) | np.isclose(scene.depth_m, 13) | (scene.depth_m > 79)
    stepped[:, :230] = False
    stepped[:, 340:] = False
    found = proposals_of(scene, scene.flow, stepped.astype(np.int32))
    assert np.median(length(found.candidates.near - scene.targets)[stepped[HALF]]) < 0.3


@pytest.mark.extended
def test_an_overtaking_car_does_not_take_the_shape_of_its_reflections():
    scene = street(car_m=(0.0, 0.0, 1.1), is_near=True)
    reflected = street(car_m=(0.0, 0.0, 0.9), is_near=True)
    window = np.s_[90:130, 50:110]
    image2 = scene.image2.copy()
    image2[window] = reflected.image2[window]
    found = proposals_of(scene._replace(image2=image2), scene.flow, scene.objects)
    errors = length(found.candidates.near - scene.targets)[scene.objects[HALF] == 1]
    assert (errors > 3).mean() < 0.02


def test_a_small_object_does_not_jump_to_a_distant_copy_of_itself():
    image1, image2 = street().image1, np.full_like(street().image1, 128)
    box = np.s_[60:76, 60:76]
    image2[60:76, 200:216] = image1[box]
    assert search_affine(prepare_pair(image1, image2).grays, box, np.ones((16, 16), bool)) is None


@pytest.mark.parametrize("motion", ["forward", "standing"])
def test_an_unlabeled_car_is_found_from_the_images(motion):
    scene = street(motion, CROSSING)
    found, car = proposals_of(scene, street(motion).flow), scene.objects[HALF] == 1
    assert (length(found.candidates.affine - scene.targets)[car] < 1).mean() > 0.85
    assert found.hulls[car].mean() > 0.5
    assert not found.hulls[~dilate(car, 9)].any()


def test_a_known_road_is_proposed_on_asphalt_without_texture():
    scene = street()
    flat = scene._replace(image1=np.full_like(scene.image1, 90), image2=np.full_like(scene.image1, 90))
    road = RoadMotion(
        CameraMotion(LENS, np.eye(3), np.array([0, 0, -1.0])), np.array([0, 0.8 / CAMERA_HEIGHT_M, 0])
    )
    found = proposals_of(flat, 0 * scene.flow, hints=Hints(road=road))
    assert length(found.candidates.road - scene.targets)[scene.road[HALF]].max() < 0.01
    np.testing.assert_allclose(road.reversed().reversed().plane, road.plane)


def test_blending_averages_only_the_proposals_near_the_likeliest():
    given = np.full((3, 4, 2), 10, np.float32)
    xs, ys, weights = np.zeros((3, 2, 2, scene_numba.LANES), np.float32)
    xs[..., 1:3], ys[..., 1:3] = np.add.outer([0, 2], [10.5, 40]), np.float32([10, 12])[:, None, None]
    weights[..., :3] = [[0.45, 0.15, 0.4], [0.2, 0.1, 0.7]]
    flow, share = np.empty_like(given), np.empty((3, 4), np.float32)
    ids = np.zeros((3, 4), np.int32), np.zeros((2, 2), np.int32)
    scene_numba.blend_proposals(
        given,
        xs,
        ys,
        weights,
        np.float32([0, 0, 1, 1]),
        np.zeros(3, "f4"),
        np.ones(3, "f4"),
        *ids,
        flow,
        share,
    )
    np.testing.assert_allclose(flow[1], [[10.125, 10]] * 2 + [[40, 10]] * 2, rtol=1e-6)
    np.testing.assert_allclose(share[1], [0.75, 0.75, 0, 0], atol=1e-6)


def test_a_match_behind_the_hood_costs_as_much_as_one_outside_the_image():
    scene = street()
    hood = np.zeros(scene.image1.shape[:2], bool)
    hood[-20:] = True
    plain, covered = (prepare_pair(scene.image1, scene.image2, fixed) for fixed in (None, hood))
    hidden = scene.targets[1] > len(hood) - 20
    assert (covered.cost(scene.targets)[hidden] == np.float32(NEUTRAL_COST)).all()
    assert plain.cost(scene.targets)[hidden & plain.contains(scene.targets)].mean() < 0.8 * NEUTRAL_COST
    above = scene.targets[1] < len(hood) - 21
    np.testing.assert_array_equal(covered.cost(scene.targets)[above], plain.cost(scene.targets)[above])


def test_the_background_inside_a_box_keeps_its_own_flow():
    scene = street(car_m=CROSSING)
    car = scene.objects == 1
    box = dilate(car, 13)
    found = proposals_of(scene, street().flow, box.astype(np.int32))
    right = length(found.candidates.near - scene.targets) < 3
    assert right[(box & ~dilate(car, 5))[HALF]].mean() > 0.6
    assert right[car[HALF]].mean() > 0.85


@pytest.mark.extended
def test_a_track_gives_the_motion_of_a_car_that_leaves_the_image():
    scene = street(car_m=(-13.0, 0.0, 0.0))
    body = Body(LENS, np.eye(3), np.array([-13, 0, -0.8]) / 10, 10.0, 0.0, 0.0)
    found = proposals_of(scene, street().flow, scene.objects, Hints(bodies=(body, None)))
    assert np.median(length(found.candidates.near - scene.targets)[scene.objects[HALF] == 1]) < 0.1
