"""`semraft.refine_flow` and the finish `rigid`, from end to end."""

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.inference import api, estimate
from semraft.inference.classical import opencv_flow
from semraft.inference.rigid import refine
from tests.helpers import REAL_DATA
from tests.unit.inference.rigid.street import HEIGHT, MOTIONS, WIDTH, degraded, street

CROSSING = (1.5, 0.0, 0.0)


@pytest.mark.parametrize("motion", MOTIONS)
def test_every_motion_of_the_camera_is_improved(motion):
    scene = street(motion, CROSSING)
    given = degraded(scene)
    without, labeled = (
        scene.errors(semraft.refine_flow(scene.image1, scene.image2, given, objects)).mean()
        for objects in (None, scene.objects)
    )
    assert without < scene.errors(given).mean()
    assert labeled < 0.5 * scene.errors(given).mean()
    assert labeled < without


def test_flow_that_leaves_the_image_is_restored():
    scene = street()
    x, y = scene.ends
    leaves = (x < 0) | (x > WIDTH - 1) | (y > HEIGHT - 1)
    given = degraded(scene)
    assert scene.errors(given)[leaves].mean() > 8
    assert scene.errors(semraft.refine_flow(scene.image1, scene.image2, given))[leaves].mean() < 1


def test_the_hood_in_a_dashcam_image_stays_in_place_and_is_not_the_road():
    scene = street()
    image2, flow = scene.image2.copy(), degraded(scene)
    image2[-24:], flow[-24:] = scene.image1[-24:], 0
    found = refine.refine(scene.image1, image2, flow, None, drive_only=True)
    assert np.abs(found.flow[-20:]).max() < 0.3
    assert not found.moving[-24:].any()
    assert scene.errors(found.flow)[:-30].mean() < 0.6 * scene.errors(flow)[:-30].mean()


def test_a_mover_that_the_labels_miss_keeps_its_flow():
    scene = street(car_m=CROSSING)
    flow = semraft.refine_flow(scene.image1, scene.image2, degraded(scene), scene.objects == 2)
    assert np.median(scene.errors(flow)[scene.objects == 1]) < 0.5


def test_any_numbers_and_a_mask_name_the_same_objects():
    scene = street(car_m=CROSSING)
    arguments = scene.image1, scene.image2, degraded(scene)
    expected = semraft.refine_flow(*arguments, scene.objects)
    np.testing.assert_array_equal(
        semraft.refine_flow(*arguments, np.array([0, -7, 2**40])[scene.objects]), expected
    )
    np.testing.assert_array_equal(semraft.refine_flow(*arguments, scene.objects > 0), expected)
    np.testing.assert_array_equal(
        semraft.refine_flow(*arguments, 0 * scene.objects), semraft.refine_flow(*arguments)
    )
    tensors = [torch.from_numpy(array).permute(2, 0, 1)[None] for array in arguments]
    batch = semraft.refine_flow(*tensors, torch.from_numpy(scene.objects)[None])
    np.testing.assert_array_equal(batch[0].permute(1, 2, 0), expected)


def test_a_scene_that_is_not_rigid_is_returned_unchanged(rng):
    image2 = street().image1
    flow = 150 * cv2.GaussianBlur(rng.normal(size=(HEIGHT, WIDTH, 2)).astype(np.float32), (0, 0), 14)
    x, y = np.indices((HEIGHT, WIDTH), np.float32)[::-1] + flow.transpose(2, 0, 1)
    image1 = cv2.remap(image2, x, y, cv2.INTER_LINEAR)
    refined = semraft.refine_flow(image1, image2, flow)
    np.testing.assert_array_equal(refined, flow)
    assert not np.shares_memory(refined, flow)


def test_large_images_are_refined_at_a_smaller_size(monkeypatch):
    scene = street(car_m=CROSSING)
    monkeypatch.setattr(refine, "MAX_WORKING_PIXELS", HEIGHT * WIDTH * 1.1)
    size = 2 * WIDTH + 1, 2 * HEIGHT + 1
    image1, image2, given, flow_gt = (
        cv2.resize(array, size) for array in (scene.image1, scene.image2, 2 * degraded(scene), 2 * scene.flow)
    )
    objects = cv2.resize(scene.objects, size, interpolation=cv2.INTER_NEAREST_EXACT)
    found = refine.refine(image1, image2, given, objects)
    assert np.abs(found.flow - flow_gt).mean() < 0.5 * np.abs(given - flow_gt).mean()
    assert found.moving[objects == 1].mean() > 0.9


@pytest.mark.parametrize(
    "case", ["flat", "identical", "smallest", "huge-flow", "many", "scattered", "all-objects"]
)
def test_degenerate_input_gives_finite_flow_and_the_same_bits_again(case, rng):
    scene = street()
    image1, image2, flow, objects = scene.image1, scene.image2, degraded(scene), None
    if case in ("flat", "identical"):
        image1 = image2 = np.full_like(image1, 90) if case == "flat" else image1
        flow, objects = 0 * flow, scene.objects
    elif case == "smallest":
        image1, image2, flow, objects = (
            array[90:154, 80:145] for array in (image1, image2, flow, scene.objects)
        )
    elif case == "huge-flow":
        flow[:20] = 1e30
    elif case == "many":
        objects = np.zeros((HEIGHT, WIDTH), int)
        objects[:60, :150] = np.arange(1, 1001).reshape(20, 50).repeat(3, 0).repeat(3, 1)
    elif case == "scattered":
        objects = np.zeros((HEIGHT, WIDTH), int)
        objects[:70:2, :200:2] = rng.integers(1, 6, (35, 100))
    else:
        objects = np.ones((HEIGHT, WIDTH), int)
    refined = semraft.refine_flow(image1, image2, flow, objects)
    assert refined.shape == flow.shape
    assert np.isfinite(refined).all()
    np.testing.assert_array_equal(semraft.refine_flow(image1, image2, flow, objects), refined)
    if case in ("flat", "identical"):
        assert np.abs(refined).max() < 0.05


def test_wrong_arguments_are_named():
    image1, image2, flow, _, objects, _ = street()
    for name, arguments in {
        "objects is 384x159": (image1, image2, flow, objects[1:]),
        "objects: expected an integer": (image1, image2, flow, objects.astype(float)),
        "flow has": (image1, image2, flow[1:]),
        "flow: expected": (image1, image2, flow * np.nan),
        "image2 is": (image1, image2[1:], flow),
        "at least 64": (image1[:63], image2[:63], flow[:63]),
    }.items():
        with pytest.raises(ValueError, match=name):
            semraft.refine_flow(*arguments)


def test_the_finish_rigid_is_the_default_and_objects_imply_it():
    scene, model = street(car_m=CROSSING), semraft.load()
    images = scene.image1, scene.image2
    assert model.validation_finish == "rigid"
    fused, rigid = (semraft.predict(model, *images, 3, finish=finish) for finish in ("fused", "as-validated"))
    model.validation_finish = "none"
    labeled = semraft.predict(model, *images, 3, objects=scene.objects)
    assert scene.errors(labeled).mean() < scene.errors(rigid).mean() < 0.7 * scene.errors(fused).mean()
    with pytest.raises(ValueError, match="objects requires finish 'rigid'"):
        semraft.predict(model, *images, finish="fused", objects=scene.objects)


def test_fast_runs_the_network_only_where_the_scene_is_not_rigid(monkeypatch, rng):
    scene, model, calls = street(), semraft.raft_tiny(), []
    run_model = api.run_model
    monkeypatch.setattr(
        api, "run_model", lambda *arguments, **options: calls.append(1) or run_model(*arguments, **options)
    )
    found = estimate(model, scene.image1, scene.image2, 1, fast=True, backward=True)
    assert not calls
    assert scene.errors(found.flows[-1]).mean() < 0.5
    assert np.median(found.backward_flow[120:, 250:, 0]) < -3
    noise = rng.integers(0, 256, (2, 64, 96, 3), np.uint8)
    assert estimate(model, *noise, 1, fast=True).moving1 is None
    assert calls == [1]


@pytest.mark.skipif(not REAL_DATA.exists(), reason="needs real frames")
def test_real_kitti_pairs_gain_from_geometry_and_from_labels():
    scores = []
    for sample in semraft.open_dataset("kitti", REAL_DATA / "kitti2015_pairs", "val"):
        images = sample.image1, sample.image2
        flow = opencv_flow(*images)
        flows = flow, *(semraft.refine_flow(*images, flow, objects) for objects in (None, sample.instances1))
        scores.append([semraft.evaluate_flow(one, sample.flow, sample.valid)["fl"] for one in flows])
    given, without, labeled = np.mean(scores, axis=0)
    assert given > 18
    assert without < 8.5
    assert labeled < 6.5
