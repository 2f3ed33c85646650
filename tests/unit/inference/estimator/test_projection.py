"""A depth that is false, or that no longer describes its pixel, gives no absurd flow."""

import numpy as np
import pytest
from benchmarks.results.real_pairs import read_video

import semraft
from semraft.inference.estimator.camera.depth import use_known_depth
from semraft.inference.estimator.carrying.static_scene import predict_scene
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.ego_motion.camera import to_parallax_model
from semraft.sample.geometry.types import Scene
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.scene.street import HEIGHT, LENS, PIXELS, ROAD, WIDTH

MODEL = to_parallax_model(LENS, ROAD.camera.rotation, ROAD.camera.translation, PIXELS)
FROM_EPIPOLE = PIXELS - LENS[:2, 2, None, None].astype(np.float32)
GROUND = (FROM_EPIPOLE[1] / 600).clip(0)
NOWHERE = np.zeros((HEIGHT, WIDTH), bool)


def flow_of(inverse_depth):
    return np.ascontiguousarray((MODEL.targets(inverse_depth) - PIXELS).transpose(1, 2, 0))


def scene_of(inverse_depth, flow=None, moving=NOWHERE, confidence=0.9):
    return Scene(
        flow=flow_of(inverse_depth) if flow is None else flow,
        confidence=np.full(NOWHERE.shape, confidence, np.float32),
        moving=moving,
        status="driving",
        reason="",
        has_road=True,
        camera=ROAD.camera,
        inverse_depth=inverse_depth,
        static_flow=flow_of(inverse_depth),
    )


def carry(scene, pairs):
    """Yield the next scenes of a steady drive, whose corners lie on the road."""
    y, x = np.mgrid[130:150:6, 150:300:10].reshape(2, -1)
    starts = np.c_[x, y].astype(np.float32)
    for _ in range(pairs):
        scene = predict_scene(scene, PIXELS, starts, starts + flow_of(GROUND)[y, x], Hints()).scene
        yield scene


def longest_px(flow):
    return np.linalg.norm(flow, axis=2).max()


@pytest.mark.parametrize("parallax", [0.5, 0.9, 1.0, 30.0])
def test_a_near_point_stays_on_its_epipolar_line(parallax):
    flow = flow_of(np.full_like(GROUND, parallax)).transpose(2, 0, 1)
    growth = 1 / max(1 - parallax, 0.3) - 1
    np.testing.assert_allclose(flow, growth * FROM_EPIPOLE, atol=1e-2)


@pytest.mark.parametrize(("column", "parallax"), [(195, 0.6), (160, 0.45), (120, 0.3)])
def test_a_carried_false_match_does_not_explode(column, parallax):
    depth = GROUND.copy()
    depth[66:74, column : column + 8] = parallax
    for scene in carry(scene_of(depth), 9):
        assert max(longest_px(scene.flow), longest_px(scene.static_flow)) < WIDTH / 2


def test_a_carried_car_that_keeps_its_distance_stays_in_place():
    car = (abs(PIXELS[0] - 70) < 40) & (abs(PIXELS[1] - 115) < 35)
    depth = np.where(car, GROUND[150, 0], GROUND)
    *_, last = carry(scene_of(depth, flow_of(GROUND) * ~car[..., None], car), 4)
    assert longest_px(last.flow[85:145, 35:105]) < 0.5


@pytest.mark.parametrize("column", [150, 100])
def test_a_false_match_of_an_earlier_pair_does_not_explode(column):
    blank = np.full((HEIGHT, WIDTH, 3), 90, np.uint8)
    depth = GROUND.copy()
    depth[50:62, column : column + 12] = 0.45
    _, known = use_known_depth(None, scene_of(depth), blank, blank, NOWHERE, NOWHERE)
    for _ in range(3):
        scene, known = use_known_depth(known, scene_of(GROUND), blank, blank, NOWHERE, NOWHERE)
        assert longest_px(scene.flow) < WIDTH / 2


@needs_real_data
@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_reflections_give_no_flow_above_half_of_the_width():
    frames, rate = read_video(REAL_DATA / "dashcams/reflections.mp4", 335, 347)
    stream = semraft.Stream(semraft.load(), frames_per_s=rate, fast=True)
    assert max(longest_px(result.flow) for result in list(map(stream.push, frames))[1:]) < 320
