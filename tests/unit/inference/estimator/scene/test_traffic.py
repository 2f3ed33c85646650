"""A sequence remembers its moving objects, and the images must confirm them."""

from types import SimpleNamespace

import cv2
import numpy as np
import pytest

from semraft.inference.estimator.body import Body
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.choice.overrides import favor_agreement
from semraft.inference.estimator.scene.corrections.labels import _find_accepted
from semraft.inference.estimator.scene.draft import build_scene
from semraft.inference.estimator.scene.ego_motion.lag import is_lagging
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.inference.estimator.scene.stages import match_picture, propose_flows
from semraft.inference.estimator.scene.traffic.seeds import KnownObject, to_seed
from semraft.inference.estimator.scene.traffic.stage import add_traffic
from semraft.inference.estimator.step import choose
from semraft.sample.geometry.types import SceneOptions
from tests.unit.inference.estimator.scene.street import (
    CROSSING,
    LENS,
    PIXELS,
    ROAD,
    propose_for,
    street,
    texture,
)

pytestmark = pytest.mark.extended

NO_SEARCH = SceneOptions(unlabeled_objects=False, dis=False, car_shape=False)


def remember(region, flow):
    some = region[::4, ::4]
    return (KnownObject(PIXELS[:, ::4, ::4][:, some], flow[::4, ::4][some].T),)


def refine(images, given, traffic=(), labels=None, hints=Hints(road=ROAD), options=NO_SEARCH):
    """Solve a pair that follows some traffic, or a pair that is alone if that is None."""
    proposed = propose_flows(*match_picture(SceneInputs(*images[:2], given, labels, hints), options))
    if traffic is not None:
        proposals, traffic = add_traffic(proposed.proposals, traffic)
        proposed = proposed._replace(proposals=proposals)
    draft = choose(proposed)
    scene = build_scene(draft)
    return SimpleNamespace(
        flow=scene.flow, moving=scene.moving, on_object=draft.proposals.on_object, traffic=traffic
    )


@pytest.mark.parametrize("is_partly_labeled", [False, True])
def test_a_remembered_car_gets_the_flow_that_the_pair_misses(is_partly_labeled):
    scene = street(car_m=CROSSING)
    car = scene.objects == 1
    labels = np.int32(np.hypot(PIXELS[0] - 155, PIXELS[1] - 92) < 15) if is_partly_labeled else None
    alone = refine(scene, street().flow, (), labels)
    found = refine(scene, street().flow, remember(car, scene.flow + 1), labels)
    assert (scene.errors(alone.flow)[car] > 3).mean() > 0.5
    assert (scene.errors(found.flow)[car] > 3).mean() < 0.1


@pytest.mark.parametrize("car_m", [CROSSING, (0.0, 0.0, -0.8), (0.0, 0.0, 1.4)])
def test_the_memory_predicts_a_moving_car_and_leaves_out_a_parked_one(car_m):
    scene = street(car_m=car_m)
    found = refine(scene, scene.flow)
    ids = scene.objects[::2, ::2]
    assert found.on_object[ids == 1].mean() > 0.75
    assert not found.on_object[ids == 2].any()
    points, flow = found.traffic[0]
    step_m = np.subtract(car_m, (0, 0, 0.8))
    places_m = np.linalg.solve(LENS, np.vstack([points, np.ones(points.shape[1])])) * (10 + step_m[2])
    ends = LENS @ (places_m + step_m[:, None])
    assert np.median(np.linalg.norm(ends[:2] / ends[2] - points - flow, axis=0)) < 1


@pytest.mark.parametrize("is_dark", [False, True])
def test_a_false_object_is_forgotten(is_dark):
    scene = street()
    region = (PIXELS[1] > 80) & (abs(PIXELS[0] - 190) < 50)
    dark = (PIXELS[1] > 60)[..., None] & is_dark
    images = [np.where(dark, np.uint8(9), image) for image in scene[:2]]
    memory = remember(region, np.full_like(scene.flow, (15, 0)))
    found = refine(images, scene.flow, memory)
    assert found.traffic == ()
    assert not found.moving[region].any()


def test_flat_road_does_not_take_the_flow_of_a_car_that_keeps_its_distance():
    scene = street(car_m=(0.0, 0.0, 0.8))
    car = scene.objects == 1
    bare = (PIXELS[1] > 72) & ~car
    # Faint dirt on the windshield matches at the car's flow, which is zero.
    dirt = cv2.GaussianBlur(np.random.default_rng(0).normal(0, 9, bare.shape), (0, 0), 1.5)
    asphalt = (70 + dirt[..., None]).astype(np.uint8)
    door = np.s_[85:102, 120:150]
    images = [np.where(bare[..., None], asphalt, image) for image in scene[:2]]
    for image in images:
        image[door] = 70
    given = np.where(bare[..., None], np.float32(0), scene.flow)
    found = refine(images, given, options=SceneOptions())
    away = scene.road & (cv2.dilate(car.astype(np.uint8), np.ones((17, 17))) == 0)
    away[:90] = False
    assert (scene.errors(found.flow)[away] > 2).mean() < 0.03
    assert found.moving[away].mean() < 0.005
    assert (scene.errors(found.flow)[car] > 1).mean() < 0.1
    assert scene.errors(found.flow)[door].max() < 1


def test_a_flow_lags_between_rest_and_half_of_the_roads_flow():
    flows = np.float32([[[0, 15, 40, -15, 0]], [[0, 0, 0, 0, 15]]])
    road = np.float32([[[40] * 5], [[0] * 5]])
    assert is_lagging(flows, road)[0].tolist() == [True, True, False, False, False]


def test_a_fence_that_also_matches_one_slat_further_is_forgotten():
    scene = street()
    right, down = (PIXELS - LENS[:2, 2, None, None]) / LENS[0, 0]
    depth_m = 3 / right.clip(0.01)
    fence = (depth_m < 10) & (abs(down * depth_m - 0.9) < 0.7)
    images = []
    for image, driven_m in zip(scene[:2], (0, 0.8), strict=True):
        slats = 128 + 60 * np.sin(2 * np.pi * (depth_m + driven_m) / 0.6) + 40 * np.sin(20 * down * depth_m)
        images.append(np.where(fence[..., None], np.uint8(slats)[..., None], image))
    aliased = np.float32(LENS[0, 0] * np.dstack([right, down]) * (0.2 / (depth_m - 0.2))[..., None])
    memory = remember(fence, aliased)
    found = refine(images, np.where(fence[..., None], aliased, scene.flow), memory)
    assert not found.on_object[fence[::2, ::2]].any()


@pytest.mark.parametrize("is_confirmed", [False, True])
def test_a_tracked_label_loses_the_part_of_a_confirmed_object_that_it_covers(is_confirmed):
    scene = street(car_m=CROSSING)
    found = propose_for(*scene[:2], scene.flow, None, Hints(road=ROAD), NO_SEARCH)
    car = scene.objects[::2, ::2] == 1
    x, y = found.pair.pixels
    label = np.hypot(x - 95, y - 92) < 35
    found = found._replace(objects=np.int32(label), on_object=car & ~label & is_confirmed)
    # Only the car's points match, and they are too few to outvote a track.
    earlier = np.where(car, scene.targets - found.pair.pixels, np.float32(20))
    hints = Hints(bodies=(Body(LENS, np.eye(3), np.zeros(3), 10.0, 4.0, 0.0),))
    accepted = _find_accepted(found, np.full_like(earlier, -20), earlier, hints)
    assert accepted[car & label].mean() == (0 if is_confirmed else 1)


@pytest.mark.parametrize("has_two_flows", [True, False])
def test_unchanged_points_rest_around_an_outline_and_stay_undecided_inside_it(has_two_flows):
    blank = np.full((128, 128, 3), 90, np.uint8)
    flow = np.full((128, 128, 2), 5, np.float32)
    found = propose_for(blank, blank, flow, None, Hints(is_stationary=True), NO_SEARCH)
    found = found._replace(on_object=np.pad(np.ones((20, 20), bool), 22))
    if has_two_flows:
        found = found._replace(candidates=found.candidates._replace(dis=found.candidates.input.copy()))
    weights = np.full((64, 64, 6), 1 / 6, np.float32)
    favor_agreement(weights, found, [np.zeros((64, 64), np.float32)] * 6)
    names = found.candidates._fields
    assert names[weights[32, 18].argmax()] == "road"
    assert (names[weights[32, 5].argmax()] == "dis") == has_two_flows
    np.testing.assert_allclose(weights[32, 32], 1 / 6, rtol=1e-5)


@pytest.mark.parametrize("is_labeled", [False, True])
def test_the_part_of_a_car_that_drives_behind_a_sign_keeps_its_motion(is_labeled):
    scene = street("standing", CROSSING)
    sign = (abs(PIXELS[0] - 208) < 20) & (abs(PIXELS[1] - 90) < 30)
    images = [np.where(sign[..., None], np.uint8(texture(9)[:160, :384]), image) for image in scene[:2]]
    car = (scene.objects == 1) & (PIXELS.sum(axis=0) > 200)  # A rectangular label would count as a box.
    hidden = car & (scene.ends[0] > 190)
    given = np.where((hidden | sign)[..., None], np.float32(0), scene.flow)
    traffic = None if is_labeled else remember(car, scene.flow)
    found = refine(images, given, traffic, np.int32(car) if is_labeled else None, Hints(is_stationary=True))
    assert (scene.errors(found.flow)[hidden] > 3).mean() < 0.2
    assert (abs(found.flow[sign]) > 3).mean() < 0.05


def test_a_remembered_object_turns_with_the_camera():
    scene = street("turning")
    found = propose_for(*scene[:2], scene.flow, None, Hints(intrinsics=LENS), NO_SEARCH)
    seed = to_seed(found, KnownObject(np.float32([[192], [70]]), np.float32([[5], [0]])))
    np.testing.assert_allclose((seed.targets - seed.points)[:, 0], (5 - 0.04 * LENS[0, 0], 0), atol=1)
