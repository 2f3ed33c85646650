"""The accuracy of the whole pipeline, with the included selector, on scenes that it was not trained on."""

from functools import cache

import cv2
import numpy as np
import pytest
from benchmarks.tools.selector_inputs import scale_error

import semraft
from semraft import SceneOptions
from semraft.data.synthetic.world.driving_scene import scene as render
from semraft.inference.objects.sources import objects_of_sample
from semraft.ops.classical_flow import opencv_flow
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.scene.street import CROSSING, HEIGHT, MOTIONS, WIDTH, degraded, street


@cache
def samples():
    return [render(71, index, (160, 448), "val", photographs=True) for index in range(6)]


@cache
def poor_flows():
    return [cv2.blur(opencv_flow(one.image1, one.image2), (9, 9)) for one in samples()]


def mean_scores(flows):
    scores = [
        semraft.evaluate_flow(flow, one.flow, one.valid) for flow, one in zip(flows, samples(), strict=True)
    ]
    return np.mean([(one["epe"], one["fl"]) for one in scores], axis=0)


def refine_all(flows, labeled=False):
    return [
        semraft.refine_flow(one.image1, one.image2, flow, objects_of_sample(one) if labeled else None)
        for flow, one in zip(flows, samples(), strict=True)
    ]


@pytest.mark.slow
def test_a_better_input_gives_a_better_result_and_none_is_harmed():
    results = []
    for kept in (1, 0.4, 0):
        flows = [scale_error(flow, one, kept) for flow, one in zip(poor_flows(), samples(), strict=True)]
        results.append(mean_scores(refine_all(flows)))
        assert (results[-1] < mean_scores(flows) * (0.8 if kept == 1 else 1) + (0.15, 0.5)).all()
    assert (np.diff(results, axis=0)[:, 0] < -0.1).all()


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["noise", "missed-objects"])
def test_faults_of_an_otherwise_exact_flow_are_repaired(fault, rng):
    flows = []
    for flow, one in zip(poor_flows(), samples(), strict=True):
        exact = scale_error(flow, one, 0)
        noisy = exact + rng.normal(0, 2.5, exact.shape).astype(np.float32)
        flows.append(noisy if fault == "noise" else np.where(one.moving1[..., None], exact + 6, exact))
    assert mean_scores(refine_all(flows, labeled=True))[1] < 0.35 * mean_scores(flows)[1]


@pytest.mark.extended
def test_labels_lower_the_error():
    assert (mean_scores(refine_all(poor_flows(), True)) < 0.95 * mean_scores(refine_all(poor_flows()))).all()


@pytest.mark.extended
def test_outliers_are_among_the_least_confident_pixels():
    is_flagged = []
    for one, flow in zip(samples(), poor_flows(), strict=True):
        scene = semraft.estimate_scene(one.image1, one.image2, flow)
        is_outlier = one.valid & (np.linalg.norm(scene.flow - one.flow, axis=2) > 3)
        is_flagged += list(scene.confidence[is_outlier] < np.percentile(scene.confidence[one.valid], 20))
    assert np.mean(is_flagged) > 0.65


@pytest.mark.extended
@pytest.mark.parametrize("motion", MOTIONS)
def test_every_motion_of_the_camera_is_improved(motion):
    scene = street(motion, CROSSING)
    given = degraded(scene)
    for objects, bound in ((None, 0.7), (scene.objects, 0.5)):
        refined = semraft.refine_flow(scene.image1, scene.image2, given, objects)
        assert scene.errors(refined).mean() < bound * scene.errors(given).mean()


def stage_case(stage):
    """Return a scene, an input, the labels, the pixels on which the stage matters, and other options."""
    scene, everywhere = street(car_m=CROSSING), np.ones((HEIGHT, WIDTH), bool)
    if stage in ("object_motion", "unlabeled_objects"):
        return scene, street().flow, scene.objects * (stage == "object_motion"), scene.objects == 1, {}
    if stage == "near_objects":
        scene = street(car_m=(0.0, 0.0, 1.3), is_near=True)
        others = {"subpixel": False, "static_scene": False}
        return scene, None, scene.objects, scene.objects == 1, others
    if stage == "road":
        flat = [image.copy() for image in scene[:2]]
        # The edge of the flat asphalt moves with the road. A flat band with a fixed edge would be a hood.
        flat[0][-35:] = 90
        flat[1][round(scene.ends[1, -35, WIDTH // 2]) :] = 90
        flow = scene.flow.copy()
        flow[-45:] = 0
        return scene._replace(image1=flat[0], image2=flat[1]), flow, None, np.arange(HEIGHT) > HEIGHT - 30, {}
    if stage == "static_scene":
        return scene, degraded(scene), None, everywhere, {"road": False}
    scene = street("standing")
    others = {"static_scene": False} | ({"subpixel": False} if stage == "dis" else {"max_pixels": 64 * 154})
    return scene, scene.flow + 0.8 if stage == "dis" else None, None, everywhere, others


@pytest.mark.extended
@pytest.mark.parametrize(
    "stage", ["dis", "static_scene", "road", "object_motion", "near_objects", "unlabeled_objects", "subpixel"]
)
def test_every_stage_gains(stage):
    scene, flow, objects, where, others = stage_case(stage)
    on, off = (
        scene.errors(semraft.estimate_scene(*scene[:2], flow, objects, options=options).flow)[where].mean()
        for options in (SceneOptions(**others), SceneOptions(**others | {stage: False}))
    )
    assert on < (0.95 if stage == "subpixel" else 0.8) * off


@pytest.mark.extended
def test_a_label_acts_only_near_its_object():
    scene = street(car_m=CROSSING)
    arguments, corner = (*scene[:2], degraded(scene)), np.zeros((HEIGHT, WIDTH), int)
    expected = semraft.refine_flow(*arguments)
    corner[0, 0] = 1
    np.testing.assert_array_equal(semraft.refine_flow(*arguments, corner), expected)
    corner[:16, :16] = 1
    assert np.abs(semraft.refine_flow(*arguments, corner) - expected)[:, 100:].mean() < 0.02


@pytest.mark.extended
@pytest.mark.parametrize(
    ("motion", "car_m", "labeled"),
    [
        ("forward", (0.0, 0.0, 0.0), True),
        ("forward", (0.0, 0.0, -0.8), True),
        ("forward", (0.0, 0.0, 1.6), True),
        ("forward", CROSSING, False),
        ("standing", CROSSING, False),
    ],
    ids=["parked", "oncoming", "overtaking", "crossing", "stationary"],
)
def test_moving_objects_are_marked_and_nothing_else(motion, car_m, labeled):
    scene = street(motion, car_m)
    moving = semraft.estimate_scene(*scene[:2], degraded(scene), scene.objects if labeled else None).moving
    assert moving[scene.objects == 1].mean() == pytest.approx(float(any(car_m)), abs=0.15)
    assert moving[scene.objects != 1].mean() < 0.01


def test_a_flat_sky_with_wrong_flow_neither_votes_nor_moves():
    scene = street()
    images, flow = [image.copy() for image in scene[:2]], scene.flow.copy()
    for image in images:
        image[:50] = 200
    flow[:50] = 6, -4
    found = semraft.estimate_scene(*images, flow)
    assert found.camera.focus_of_expansion == pytest.approx((WIDTH / 2, HEIGHT / 2 - 10), abs=2)
    assert found.moving[:45].mean() < 0.01


@pytest.mark.extended
@needs_real_data
def test_real_kitti_pairs_gain_and_their_ground_truth_is_kept():
    scores = []
    for one in list(semraft.open_dataset("kitti", REAL_DATA / "kitti2015_pairs", "val"))[1::2]:
        dis = opencv_flow(one.image1, one.image2)
        inputs = (None, None), (None, objects_of_sample(one)), (scale_error(dis, one, 0), None)
        flows = dis, *(semraft.estimate_scene(one.image1, one.image2, *both).flow for both in inputs)
        scores.append([semraft.evaluate_flow(flow, one.flow, one.valid)["fl"] for flow in flows])
    given, without, labeled, kept = np.mean(scores, axis=0)
    assert labeled < 0.8 * without < 0.4 * given
    assert kept < 2
