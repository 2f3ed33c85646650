"""The dense steps of the refinement, each against exact geometry."""

import numpy as np
import pytest

from semraft.inference.rigid.affine import align_affine, search_affine
from semraft.inference.rigid.camera import estimate_camera
from semraft.inference.rigid.edges import sharpen_edges
from semraft.inference.rigid.links import find_links, fit_local_planes
from semraft.inference.rigid.matching import dilate, is_inside, length, prepare_pair, transform
from semraft.inference.rigid.moving import find_moving
from semraft.inference.rigid.objects import move_objects, object_masks
from semraft.inference.rigid.plane_sweep import sweep
from semraft.inference.rigid.selection import choose_non_static
from semraft.inference.rigid.static_scene import depth_from_flow
from semraft.inference.rigid.unlabeled import add_unlabeled_objects
from tests.unit.inference.rigid.street import HEIGHT, PIXELS, WIDTH, street

EVERYWHERE = np.ones((HEIGHT, WIDTH), bool)
CROSSING = (1.5, 0.0, 0.0)


def constant(value):
    return np.full((HEIGHT, WIDTH), value, np.float32)


def test_the_sweep_finds_the_depth_where_no_flow_is_known():
    scene = street()
    pair = prepare_pair(scene.image1, scene.image2)
    camera, _ = estimate_camera(PIXELS, scene.ends, EVERYWHERE)
    parallax, px_per_unit = camera.parallax(scene.ends)
    known = scene.road & (PIXELS[0] > WIDTH / 2)
    links = find_links(scene.image1)
    found, reliable = sweep(pair, camera, parallax * known, px_per_unit, known, constant(-1e3), links)
    errors = length(camera.ends(found) - scene.ends)
    visible = is_inside(scene.ends, pair.size, margin_px=6)
    assert reliable[visible & ~known].mean() > 0.85
    assert np.percentile(errors[reliable & ~known], 90) < 0.7
    assert reliable[~is_inside(scene.ends, pair.size)].mean() < 0.15


def test_planes_fill_a_hole_and_stop_at_an_outline():
    objects = (PIXELS[0] > 200).astype(np.int32)
    values = np.where(objects > 0, 30 - 0.05 * PIXELS[0], 0.1 * PIXELS[1]).astype(np.float32)
    hole = (np.abs(PIXELS[0] - 200) < 25) & (np.abs(PIXELS[1] - 80) < 30)
    links = find_links(np.zeros((HEIGHT, WIDTH, 3), np.uint8), objects)
    filled = fit_local_planes(np.where(hole, np.float32(99), values), ~hole, constant(1), links)
    assert np.abs(filled - values)[hole & (np.abs(PIXELS[0] - 200.5) > 2)].max() < 0.1


def test_the_flow_of_a_pole_is_taken_back_from_its_background():
    pole, halo = (np.abs(PIXELS[0] - 100) < half_width for half_width in (3, 6))
    image = np.where(pole[..., None], np.uint8(30), np.full((HEIGHT, WIDTH, 3), 200, np.uint8))
    flow, expected = (
        np.dstack([constant(2) + 10 * mask, constant(1)]).astype(np.float32) for mask in (halo, pole)
    )
    np.testing.assert_allclose(sharpen_edges(image, flow, EVERYWHERE), expected, atol=1e-3)
    np.testing.assert_array_equal(sharpen_edges(image, flow, ~EVERYWHERE), flow)


def test_search_and_alignment_recover_the_motion_of_a_car():
    scene = street(car_m=CROSSING)
    pair = prepare_pair(scene.image1, scene.image2)
    box, mask = object_masks(scene.objects)[0]
    points, ends = (np.ascontiguousarray(array[:, *box][:, mask]) for array in (PIXELS, scene.ends))
    motion = search_affine(pair, box, mask)
    assert length(transform(motion, points) - ends).mean() < 2
    assert length(transform(align_affine(motion, points, [pair.features]), points) - ends).mean() < 0.25


def test_a_small_object_does_not_jump_to_a_distant_copy_of_itself():
    image1, image2 = street().image1, np.full_like(street().image1, 128)
    box = np.s_[60:76, 60:76]
    image2[60:76, 200:216] = image1[box]
    assert search_affine(prepare_pair(image1, image2), box, np.ones((16, 16), bool)) is None


def test_only_the_moving_car_gets_a_motion_even_if_the_flow_missed_it():
    scene, static = street(car_m=CROSSING), street().ends
    pair, links = prepare_pair(scene.image1, scene.image2), find_links(scene.image1, scene.objects)
    ends, moves = move_objects(pair, scene.objects, static, static, EVERYWHERE, constant(2), links)
    np.testing.assert_array_equal(moves, scene.objects == 1)
    assert length(ends - scene.ends)[moves].mean() < 0.25


@pytest.mark.parametrize("motion", ["forward", "standing"])
def test_an_unlabeled_car_is_found_from_the_images(motion):
    scene, static = street(motion, CROSSING), street(motion).ends
    pair, car = prepare_pair(scene.image1, scene.image2), scene.objects == 1
    ends, cores = add_unlabeled_objects(pair, static, static, EVERYWHERE, crossing_only=motion == "standing")
    assert (length(ends - scene.ends)[car] < 1).mean() > 0.85
    assert cores[car].mean() > 0.5
    assert not cores[~dilate(car, 15)].any()


def test_selection_keeps_a_mover_but_not_the_flow_that_bled_around_it():
    scene, static = street(car_m=CROSSING), street().ends
    car = scene.objects == 1
    bled = dilate(car, 41)
    other = np.where(bled, PIXELS + scene.flow[car].mean(axis=0)[:, None, None], static)
    other = np.where(car, scene.ends, other)
    pair = prepare_pair(scene.image1, scene.image2)
    chosen = choose_non_static(pair, static, other, constant(0.05), find_links(scene.image1))
    assert chosen[car].mean() > 0.85
    assert chosen[bled & ~car].mean() < 0.1


@pytest.mark.parametrize(
    ("motion", "car_m"),
    [
        ("forward", (0.0, 0.0, 0.0)),
        ("forward", CROSSING),
        ("forward", (0.0, 0.0, -0.8)),
        ("forward", (0.0, 0.0, 1.6)),
        ("standing", CROSSING),
    ],
    ids=["parked", "crossing", "oncoming", "overtaking", "camera-stands"],
)
def test_moving_objects_are_marked_and_parked_ones_are_not(motion, car_m):
    scene = street(motion, car_m)
    camera, _ = estimate_camera(PIXELS, scene.ends, scene.objects == 0)
    road = None
    if motion != "standing":
        road = depth_from_flow(PIXELS, camera, scene.ends, EVERYWHERE, scene.objects == 0).road
    moving = find_moving(PIXELS, scene.ends, camera, road, scene.objects)
    np.testing.assert_array_equal(moving, (scene.objects == 1) & any(car_m))
