"""The camera and the road, against exact geometry."""

import cv2
import numpy as np
import pytest

from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.correspondence.matching import HALF, length, prepare_pair
from semraft.inference.estimator.scene.ego_motion.two_view import estimate_two_view
from semraft.sample.geometry.types import SceneOptions
from tests.unit.inference.estimator.scene.street import HEIGHT, LENS, MOTIONS, WIDTH, street

EVERYWHERE = np.ones((HEIGHT // 2, WIDTH // 2), bool)


def two_view(scene, targets=None, voters=EVERYWHERE, hints=Hints()):
    pair = prepare_pair(scene.image1, scene.image2)
    return estimate_two_view(
        pair, scene.targets if targets is None else targets, voters, hints, SceneOptions()
    )


@pytest.mark.parametrize("motion", ["forward", "turning", "reversing", "sideways"])
def test_motion_and_depth_are_recovered_despite_outliers(motion, rng):
    scene = street(motion)
    noise = (rng.random(EVERYWHERE.shape) < 0.25) * rng.uniform(-30, 30, scene.targets.shape).astype(
        np.float32
    )
    found = two_view(scene, scene.targets + noise, hints=Hints(intrinsics=LENS))
    travel_m, turn = MOTIONS[motion]
    rotation = cv2.Rodrigues(np.array([0, -turn, 0.0]))[0]
    assert found.status == "driving"
    np.testing.assert_allclose(found.motion.rotation, rotation, atol=2e-3)
    np.testing.assert_allclose(
        found.motion.translation, -rotation @ travel_m / np.linalg.norm(travel_m), atol=0.02
    )
    parallax, _ = found.camera.parallax(scene.targets)
    assert length(found.camera.targets(parallax) - scene.targets).max() < 0.2
    # Depth cannot be measured at the focus of expansion.
    assert np.percentile(np.abs(parallax - np.linalg.norm(travel_m) / scene.depth_m[HALF]), 98) < 4e-3


@pytest.mark.parametrize("motion", ["forward", "turning", "reversing", "sideways"])
def test_the_road_is_found_without_intrinsics_and_extends_behind_the_cars(motion):
    scene = street(motion)
    found = two_view(scene)
    assert length(found.camera.targets(found.road) - scene.targets)[scene.road[HALF]].max() < 0.3
    roof = (scene.objects == 1) & (np.arange(HEIGHT) < 100)[:, None]
    assert (found.road < found.camera.parallax(scene.targets)[0])[roof[HALF]].all()


def test_the_focus_of_expansion_is_where_the_camera_heads():
    assert two_view(street()).motion.focus_of_expansion == pytest.approx(LENS[:2, 2], abs=1)


@pytest.mark.extended
def test_walls_are_not_a_road():
    assert two_view(street(), voters=~street().road[HALF]).road is None


def test_a_standing_camera_is_a_homography_that_ignores_traffic():
    found = two_view(street("standing", car_m=(0.8, 0, 0)))
    assert (found.status, found.road, found.motion.focus_of_expansion) == ("standing", None, None)
    assert length(found.camera.targets(0 * EVERYWHERE.astype("f4")) - street("standing").targets).max() < 0.05


def test_a_majority_of_fixed_pixels_does_not_stop_the_camera(rng):
    scene = street("turning")
    pixels = prepare_pair(scene.image1, scene.image2).pixels
    found = two_view(scene, np.where(rng.random(EVERYWHERE.shape) < 0.7, pixels, scene.targets))
    assert length(found.camera.targets(found.road) - scene.targets)[scene.road[HALF]].max() < 0.3


def test_rejected_pairs_are_named(rng):
    corner = np.pad(np.ones((6, 6), bool), [(0, side - 6) for side in EVERYWHERE.shape])
    assert two_view(street(), voters=corner).status == "no texture"
    noisy = two_view(street(), street().targets + rng.normal(0, 5, (2, *corner.shape)).astype(np.float32))
    assert (noisy.status, noisy.motion) == ("not rigid", None)


@pytest.mark.parametrize(("motion", "status"), [("sideways", "standing"), ("forward", "driving")])
def test_a_known_stop_outweighs_crossing_traffic_but_no_drive_on_a_road(motion, status):
    scene, still = street(motion), street("standing").targets
    targets = np.where(np.arange(HEIGHT // 2)[:, None] < HEIGHT // 10, still, scene.targets)
    assert two_view(scene, targets).status == "driving"
    assert two_view(scene, targets, hints=Hints(is_stationary=True)).status == status
