"""The camera and the road, against exact geometry."""

import numpy as np
import pytest

from semraft.inference.rigid.camera import MovingCamera, StandingCamera, estimate_camera
from semraft.inference.rigid.matching import length
from semraft.inference.rigid.static_scene import depth_from_flow
from tests.unit.inference.rigid.street import HEIGHT, PIXELS, WIDTH, street

EVERYWHERE = np.ones((HEIGHT, WIDTH), bool)


@pytest.mark.parametrize("motion", ["forward", "turning", "reversing", "sideways"])
def test_static_flow_lies_on_the_epipolar_lines_despite_outliers(motion, rng):
    scene = street(motion)
    is_outlier = rng.random((HEIGHT, WIDTH)) < 0.25
    ends = scene.ends + is_outlier * rng.uniform(-30, 30, scene.ends.shape).astype(np.float32)
    camera, rigid_frac = estimate_camera(PIXELS, ends, EVERYWHERE)
    assert isinstance(camera, MovingCamera)
    assert camera.looks_ahead == (motion != "sideways")
    assert rigid_frac == pytest.approx(0.75, abs=0.04)
    parallax, _ = camera.parallax(scene.ends)
    assert length(camera.ends(parallax) - scene.ends).max() < 0.2
    # Parallax is affine in inverse depth. The assumed focal length is not the true one, which tilts it.
    terms = np.c_[1 / scene.depth_m.ravel(), PIXELS.reshape(2, -1).T, np.ones(HEIGHT * WIDTH)]
    solution = np.linalg.lstsq(terms, parallax.ravel(), rcond=None)[0]
    assert solution[0] > 0
    assert np.median(np.abs(terms @ solution - parallax.ravel())) < 0.01 * parallax.max()


def test_a_standing_camera_is_a_homography_that_ignores_traffic():
    scene = street("standing", car_m=(0.8, 0, 0))
    camera, _ = estimate_camera(PIXELS, scene.ends, EVERYWHERE)
    assert isinstance(camera, StandingCamera)
    assert length(camera.ends - street("standing").ends).max() < 0.05


def test_too_few_matches_give_no_camera():
    corner = np.zeros((HEIGHT, WIDTH), bool)
    corner[:12, :12] = True
    assert estimate_camera(PIXELS, street().ends, corner) is None


@pytest.mark.parametrize("motion", ["forward", "turning", "reversing"])
def test_the_road_is_found_and_extends_behind_the_cars(motion):
    scene = street(motion)
    camera, _ = estimate_camera(PIXELS, scene.ends, EVERYWHERE)
    depth = depth_from_flow(PIXELS, camera, scene.ends, EVERYWHERE, EVERYWHERE)
    assert length(camera.ends(depth.road) - scene.ends)[scene.road].max() < 0.3
    assert (depth.road < depth.parallax)[(scene.objects == 1) & (PIXELS[1] < 100)].all()


def test_walls_are_not_a_road():
    scene = street()
    camera, _ = estimate_camera(PIXELS, scene.ends, EVERYWHERE)
    assert depth_from_flow(PIXELS, camera, scene.ends, ~scene.road, EVERYWHERE).road is None
