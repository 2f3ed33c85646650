"""The depth that a drive reports, on a street whose true depth is known."""

from dataclasses import replace

import numpy as np
import pytest

from semraft.inference.estimator.camera.travel import metric_depth
from semraft.inference.estimator.depth_map import DepthSources, keep_measured_depth
from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.estimator.tracking.reading import Reading
from semraft.sample.geometry.types import CameraMotion, Scene
from semraft.sample.instances import Instances
from tests.unit.inference.estimator.scene.street import CAMERA_HEIGHT_M, HEIGHT, LENS, WIDTH, street

CAMERA = CameraMotion(LENS, np.eye(3), np.array([0, 0, -1.0]))
NOWHERE = np.zeros((HEIGHT, WIDTH), bool)
TRUTH = street()
CAR = TRUTH.objects == 1
NEAR_ROAD = np.s_[130:, 200:]


def checked_scene(seeming_m=TRUTH.depth_m, moving=NOWHERE, driven_m=0.8, **changes):
    """Check a scene whose parallax gives the depths `seeming_m`."""
    scene = Scene(
        flow=TRUTH.flow,
        confidence=np.ones((HEIGHT, WIDTH), np.float32),
        moving=moving.copy(),
        status="driving",
        reason="",
        has_road=True,
        camera=CAMERA,
        inverse_depth=(driven_m / seeming_m).astype(np.float32),
        static_flow=TRUTH.flow,
    )
    road = RoadMotion(CAMERA, np.array([0, driven_m / CAMERA_HEIGHT_M, 0]))
    return keep_measured_depth(scene, DepthSources(TRUTH.image1, NOWHERE, road, driven_m)._replace(**changes))


def report(driven_m=0.8, **arguments):
    return metric_depth(checked_scene(driven_m=driven_m, **arguments), driven_m)


def test_a_static_street_keeps_its_depth():
    depth_m = report()
    is_near = TRUTH.depth_m < 20
    assert np.isfinite(depth_m[is_near]).mean() > 0.9
    assert np.nanmax(np.abs(depth_m / TRUTH.depth_m - 1)) < 1e-5


def test_a_flat_sky_has_no_depth_and_a_flat_road_has_one():
    sky = np.s_[:40, 10:80]
    image = TRUTH.image1.copy()
    image[sky] = image[NEAR_ROAD] = 200
    assert np.isfinite(report()[sky]).mean() > 0.9
    assert np.isnan(report(image=image)[sky]).all()
    assert np.isfinite(report(image=image)[NEAR_ROAD]).all()


@pytest.mark.parametrize(("color", "has_depth"), [((110, 90, 70), True), ((150, 190, 250), False)])
def test_a_small_flat_patch_has_the_depth_around_it_unless_it_may_be_sky(color, has_depth):
    patch = np.s_[20:32, 30:42]
    image = TRUTH.image1.copy()
    image[patch] = color
    assert (np.isfinite(report(image=image)[patch]) == has_depth).all()


def test_a_creeping_camera_measures_only_what_is_near():
    depth_m = report(driven_m=0.12)
    assert np.isnan(depth_m[CAR]).mean() > 0.95
    assert np.isfinite(depth_m[-5:]).all()


def test_a_car_whose_parallax_puts_it_below_the_road_has_no_depth_up_to_its_roof():
    depth_m = report(seeming_m=np.where(CAR, 25, TRUTH.depth_m), driven_m=2.0)
    assert np.isnan(depth_m[CAR]).mean() > 0.95
    assert np.isfinite(depth_m[TRUTH.objects == 2]).mean() > 0.95


def test_a_moving_region_has_a_depth_only_if_its_foot_is_seen():
    assert np.isfinite(report(moving=CAR)[CAR]).all()
    hood = np.broadcast_to(np.arange(HEIGHT)[:, None] > np.nonzero(CAR)[0].max(), CAR.shape)
    assert np.isnan(report(moving=CAR, fixed=hood)[CAR]).all()


@pytest.mark.parametrize("moves", [True, None, False])
def test_a_labeled_object_has_the_distance_of_its_track(moves):
    reading = Reading(moves, 7.0, None, None, None)
    depth_m = report(objects=Instances(CAR.astype(np.int32)), readings=[reading])
    assert np.nanmedian(depth_m[CAR]) == pytest.approx(7.0, rel=0.06)
    assert np.isfinite(depth_m[CAR]).mean() > 0.6
    np.testing.assert_array_equal(depth_m[~CAR], report()[~CAR])


def test_a_moving_object_without_a_distance_has_no_depth():
    reading = Reading(True, None, None, None, None)
    assert np.isnan(report(objects=Instances(CAR.astype(np.int32)), readings=[reading])[CAR]).all()


def test_the_depth_does_not_depend_on_what_the_caller_has_changed():
    scene = checked_scene()
    scene.moving[:] = True
    np.testing.assert_array_equal(metric_depth(replace(scene), 0.8), report())
