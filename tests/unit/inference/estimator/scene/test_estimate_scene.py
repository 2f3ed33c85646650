"""The arguments and results of `estimate_scene`, and its use by `refine_flow` and `predict`."""

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft import SceneOptions, SemraftWarning
from semraft.inference import estimate
from semraft.inference.estimator.hints import Hints, RoadMotion
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.inference.estimator.step import refine_scene
from semraft.inference.pair import network_passes
from semraft.models.running import settings
from semraft.models.running.settings import resolve_settings
from semraft.sample.geometry.types import CameraMotion
from tests.unit.inference.estimator.scene.street import (
    CAMERA_HEIGHT_M,
    CROSSING,
    HEIGHT,
    LENS,
    WIDTH,
    degraded,
    street,
)


def test_depth_and_static_flow_place_a_moving_car_on_the_road():
    scene = street(car_m=CROSSING)
    found = semraft.estimate_scene(*scene[:2], degraded(scene), scene.objects, intrinsics=LENS)
    assert (found.status, found.has_road) == ("driving", True)
    for part in (scene.road, scene.objects == 1, scene.objects == 2):
        assert np.median((found.inverse_depth * scene.depth_m)[part]) == pytest.approx(0.8, rel=0.08)
        assert np.median(street().errors(found.static_flow)[part]) < 0.6


def test_fixed_pixels_get_zero_flow_and_do_not_move():
    scene = street()
    image2, hood = scene.image2.copy(), np.zeros((HEIGHT, WIDTH), np.uint8)
    image2[-24:], hood[-24:] = np.roll(scene.image1[-24:], 5, axis=1), 255
    found = semraft.estimate_scene(scene.image1, image2, None, fixed=hood)
    assert not found.flow[-24:].any()
    assert not found.moving[-24:].any()
    assert np.median(scene.errors(found.flow)[:-40]) < 0.3


def test_a_veiled_road_gets_the_flow_of_the_road():
    scene, veiled = street(), np.zeros((HEIGHT, WIDTH), bool)
    veiled[110:150, 130:260] = True
    image2 = np.where(veiled[..., None], scene.image1, scene.image2)  # A reflection does not move.
    camera = CameraMotion(LENS, np.eye(3), np.array([0, 0, -1.0]))
    road = RoadMotion(camera, np.array([0, 0.8 / CAMERA_HEIGHT_M, 0]))
    plain, unveiled = (
        scene.errors(
            refine_scene(SceneInputs(scene.image1, image2, None, None, Hints(road=road, veiled=mask))).flow
        )[veiled]
        for mask in (None, veiled)
    )
    assert plain.mean() > 3
    assert unveiled.mean() < 0.3


@pytest.mark.extended
def test_black_bars_do_not_change_the_flow_of_the_picture():
    scene, model, margins = street(car_m=CROSSING), semraft.load(), ((24, 20), (8, 8), (0, 0))
    plain = estimate(model, *scene[:2], 2)
    barred = estimate(model, *(np.pad(image, margins) for image in scene[:2]), 2)
    np.testing.assert_array_equal(barred.flows[-1], np.pad(plain.flows[-1], margins))
    shift = np.subtract(barred.scene.camera.focus_of_expansion, plain.scene.camera.focus_of_expansion)
    np.testing.assert_allclose(shift, (8, 24))


@pytest.mark.extended
def test_any_numbers_a_mask_and_a_batch_give_the_same_flow():
    scene = street(car_m=CROSSING)
    arguments = scene.image1, scene.image2, degraded(scene)
    expected = semraft.estimate_scene(*arguments, scene.objects).flow
    for objects in (np.array([0, 7, 2**40])[scene.objects], scene.objects > 0):
        np.testing.assert_array_equal(semraft.refine_flow(*arguments, objects), expected)
    tensors = [torch.from_numpy(array).permute(2, 0, 1)[None] for array in arguments]
    batch = semraft.refine_flow(*tensors, torch.from_numpy(scene.objects)[None])
    np.testing.assert_array_equal(batch[0].permute(1, 2, 0), expected)


def test_a_scene_that_is_not_rigid_keeps_its_flow_and_warns(rng):
    image2 = street().image1
    flow = 150 * cv2.GaussianBlur(rng.normal(size=(HEIGHT, WIDTH, 2)).astype(np.float32), (0, 0), 14)
    x, y = np.indices((HEIGHT, WIDTH), np.float32)[::-1] + flow.transpose(2, 0, 1)
    with pytest.warns(SemraftWarning, match="rigid"):
        found = semraft.estimate_scene(cv2.remap(image2, x, y, cv2.INTER_LINEAR), image2, flow)
    assert (found.status, found.camera, found.inverse_depth) == ("not rigid", None, None)
    assert np.abs(found.flow - flow).mean() < 0.1
    assert not found.moving.any()


def test_large_images_are_matched_at_a_smaller_size():
    scene, size = street(car_m=CROSSING), (2 * WIDTH + 1, 2 * HEIGHT + 1)
    *images, given, flow_gt = (
        cv2.resize(one, size) for one in (*scene[:2], 2 * degraded(scene), 2 * scene.flow)
    )
    objects = cv2.resize(scene.objects, size, interpolation=cv2.INTER_NEAREST_EXACT)
    found = semraft.estimate_scene(*images, given, objects, options=SceneOptions(max_pixels=HEIGHT * WIDTH))
    assert np.abs(found.flow - flow_gt).mean() < 0.5 * np.abs(given - flow_gt).mean()
    assert found.moving[objects == 1].mean() > 0.9
    assert found.camera.focus_of_expansion == pytest.approx(2 * LENS[:2, 2], abs=4)


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
@pytest.mark.parametrize(
    "case",
    ["flat", "black", "identical", "smallest", "huge-flow", "many", "scattered", "all-objects", "all-fixed"],
)
def test_degenerate_input_gives_finite_results_and_the_same_bits_again(case, rng):
    scene = street()
    image1, image2, flow, objects = scene.image1, scene.image2, degraded(scene), None
    if case in ("flat", "black", "identical"):
        image1 = image2 = image1 if case == "identical" else np.full_like(image1, 90 * (case == "flat"))
        flow, objects = 0 * flow, scene.objects
    elif case == "smallest":
        image1, image2, flow, objects = (
            array[90:154, 80:145] for array in (image1, image2, flow, scene.objects)
        )
    elif case == "huge-flow":
        flow[:20] = 1e30
    elif case == "many":
        objects = np.zeros((HEIGHT, WIDTH), int)
        objects[:140, :350] = np.arange(1, 1001).reshape(20, 50).repeat(7, 0).repeat(7, 1)
    elif case == "scattered":
        objects = np.zeros((HEIGHT, WIDTH), int)
        objects[:70:2, :200:2] = rng.integers(1, 6, (35, 100))
    elif case == "all-objects":
        objects = np.ones((HEIGHT, WIDTH), int)
    if case in ("many", "scattered"):  # As plain arrays, these could be classes or blended ids.
        objects = semraft.Instances(objects)
    fixed = np.full(flow.shape[:2], case == "all-fixed")
    found, again = (semraft.estimate_scene(image1, image2, flow, objects, fixed=fixed) for _ in range(2))
    assert found.flow.shape == flow.shape
    assert all(np.isfinite(values).all() for values in (found.flow, found.confidence, found.static_flow))
    np.testing.assert_array_equal(again.flow, found.flow)
    if case in ("flat", "black", "identical"):
        assert np.abs(found.flow).max() < 0.05


def test_wrong_arguments_are_named():
    image1, image2, flow = street()[:3]
    for name, arguments, keywords in [
        ("flow has", (image1, image2, flow[1:]), {}),
        ("flow: expected", (image1, image2, flow * np.nan), {}),
        ("image2 is", (image1, image2[1:], flow), {}),
        ("at least 64", (image1[:63], image2[:63], flow[:63]), {}),
        ("intrinsics", (image1, image2, flow), {"intrinsics": LENS.T}),
        ("intrinsics", (image1, image2, flow), {"intrinsics": [260, 192, 70]}),
        ("fixed", (image1, image2, flow), {"fixed": np.zeros((5, 5))}),
    ]:
        with pytest.raises(ValueError, match=name):
            semraft.estimate_scene(*arguments, **keywords)
    with pytest.raises(ValueError, match="max_pixels"):
        SceneOptions(max_pixels=0)


@pytest.mark.extended
def test_predict_refines_as_refine_flow_does_and_objects_imply_it():
    scene, model = street(car_m=CROSSING), semraft.load()
    alone = semraft.predict(model, *scene[:2], 3, finish="none")
    np.testing.assert_array_equal(
        semraft.predict(model, *scene[:2], 3), semraft.refine_flow(*scene[:2], alone)
    )
    model.validation_finish = "none"
    labeled = semraft.predict(model, *scene[:2], 3, objects=scene.objects)
    np.testing.assert_array_equal(labeled, semraft.refine_flow(*scene[:2], alone, scene.objects))
    assert scene.errors(labeled).mean() < 0.5 * scene.errors(alone).mean()
    with pytest.raises(ValueError, match="objects requires finish 'rigid'"):
        semraft.predict(model, *scene[:2], finish="fused", objects=scene.objects)


@pytest.fixture
def network_sizes(monkeypatch):
    sizes, run_batch = [], network_passes.run_batch

    def recorded(model, pairs, *arguments, **options):
        sizes.append(pairs[0].image1.shape[:2])
        return run_batch(model, pairs, *arguments, **options)

    monkeypatch.setattr(network_passes, "run_batch", recorded)
    return sizes


@pytest.mark.extended
def test_only_weights_that_were_validated_with_the_geometry_run_at_a_reduced_size(monkeypatch, network_sizes):
    scene, model = street(), semraft.load()
    monkeypatch.setattr(settings, "NETWORK_PIXELS", HEIGHT * WIDTH // 4)
    assert scene.errors(semraft.predict(model, *scene[:2], 3)).mean() < 0.6
    semraft.predict(model, *scene[:2], 1, finish="none")
    model.validation_finish = "none"
    semraft.predict(model, *scene[:2], 1, finish="rigid")
    assert np.median(scene.errors(semraft.predict(model, *scene[:2], 3, finish="rigid", max_side=192))) < 0.6
    assert network_sizes == [(80, 192), (HEIGHT, WIDTH), (HEIGHT, WIDTH), (80, 192)]


@pytest.mark.extended
def test_fast_runs_the_network_only_where_the_scene_is_not_rigid(network_sizes, rng):
    scene, model = street(), semraft.raft_tiny()
    found = estimate(model, scene.image1, scene.image2, 1, fast=True, backward=True)
    assert not network_sizes
    assert scene.errors(found.flows[-1]).mean() < 0.5
    assert np.median(found.backward_flow[120:, 250:, 0]) < -3
    with pytest.warns(SemraftWarning):
        assert estimate(model, *rng.integers(0, 256, (2, 64, 96, 3), np.uint8), 1, fast=True).moving1 is None
    assert network_sizes == [(64, 96)]


@pytest.mark.extended
def test_the_default_runs_all_iterations_only_on_request_or_if_the_scene_is_not_rigid(monkeypatch, rng):
    counts = []
    run_batch = network_passes.run_batch

    def counted(model, pairs, num_updates, **options):
        counts.append(num_updates)
        return run_batch(model, pairs, num_updates, **options)

    monkeypatch.setattr(network_passes, "run_batch", counted)
    model = semraft.load()
    found = estimate(model, *street()[:2], backward=True)
    assert (counts, len(found.flows)) == ([3, 3], 12)
    assert street().errors(found.flows[-1]).mean() < 0.5
    assert np.median(found.backward_flow[120:, 250:, 0]) < -3
    noise = rng.integers(0, 256, (2, 64, 96, 3), np.uint8)
    for options, expected in (({}, [3, 12]), ({"num_updates": 12}, [12]), ({"start": "coarse"}, [12])):
        counts.clear()
        with pytest.warns(SemraftWarning):
            semraft.predict(model, *noise, **options)
        assert counts == expected


def test_only_the_unchanged_included_weights_get_the_short_pass():
    model = semraft.load()
    assert resolve_settings(model, precision="float32", finish="rigid", max_side=320).short_pass
    next(model.parameters()).detach().mul_(1.01)
    assert not resolve_settings(model).short_pass


def test_a_known_road_keeps_the_accuracy_and_a_crossing_car():
    """The fast pipeline then searches less, on coarser grids and only near the ground."""
    scene = street(car_m=CROSSING)
    camera = CameraMotion(LENS, np.eye(3), np.array([0, 0, -1.0]))
    hints = Hints(road=RoadMotion(camera, np.array([0, 0.8 / CAMERA_HEIGHT_M, 0])))
    found = refine_scene(SceneInputs(scene.image1, scene.image2, None, None, hints))
    errors = scene.errors(found.flow)
    assert np.median(errors[~scene.road]) < 0.3
    assert np.median(errors[scene.objects == 1]) < 1
    assert found.moving[scene.objects == 1].mean() > 0.5
