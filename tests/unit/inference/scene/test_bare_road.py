"""Flat road keeps the road's flow, and a car beside it keeps its own."""

import cv2
import numpy as np
import pytest

from semraft.inference.scene import CameraMotion, Hints, RoadMotion
from semraft.inference.scene.pipeline import refine_scene
from tests.unit.inference.scene.street import CAMERA_HEIGHT_M, LENS, street

ROAD = RoadMotion(
    CameraMotion(LENS, np.eye(3), np.array([0, 0, -1.0])), np.array([0, 0.8 / CAMERA_HEIGHT_M, 0])
)


@pytest.mark.extended
def test_flat_road_does_not_take_the_flow_of_a_car_that_keeps_its_distance():
    scene = street(car_m=(0.0, 0.0, 0.8))
    car = scene.objects == 1
    bare = scene.road.copy()
    bare[:, 190:] = False
    # Faint dirt on the windshield matches at the car's flow, which is zero.
    dirt = cv2.GaussianBlur(np.random.default_rng(0).normal(0, 9, bare.shape), (0, 0), 1.5)
    asphalt = (70 + dirt[..., None]).astype(np.uint8)
    door = np.s_[85:102, 120:150]
    images = [np.where(bare[..., None], asphalt, image) for image in scene[:2]]
    for image in images:
        image[door] = 70
    given = np.where(bare[..., None], np.float32(0), scene.flow)
    found = refine_scene(*images, given, hints=Hints(road=ROAD))
    away = bare & (cv2.dilate(car.astype(np.uint8), np.ones((17, 17))) == 0)
    away[:90] = False
    assert (scene.errors(found.flow)[away] > 2).mean() < 0.03
    assert not found.moving[away].any()
    assert (scene.errors(found.flow)[car] > 1).mean() < 0.1
    assert scene.errors(found.flow)[door].max() < 1
