"""A mask that covers only a part of a near vehicle is completed."""

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.frames import FramePair
from semraft.inference.estimator.body import Body
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.inference.estimator.step import refine_scene
from semraft.inference.estimator.tracking.facts import Outlook
from semraft.sample.geometry.types import SceneOptions
from tests.unit.inference.estimator.scene.street import CROSSING, LENS, ROAD, street

pytestmark = pytest.mark.extended

CAR = Body(LENS, np.eye(3), np.array([0.15, 0, -0.08]), depth_m=10.0, length_m=0.1, inner=0.0)
"""The motion of the crossing car, as its track would give it."""


def enlarged(array):
    return cv2.resize(array, None, fx=2, fy=2)


def test_the_rest_of_a_vehicle_gets_the_flow_of_its_incomplete_mask():
    scene = street(car_m=CROSSING)
    car = enlarged(np.uint8(scene.objects == 1))
    part = car.copy()
    part[:, :248] = 0
    # Without its corners, the mask is not taken for a box.
    part = cv2.morphologyEx(part, cv2.MORPH_OPEN, cv2.getStructuringElement(cv2.MORPH_ELLIPSE, (41, 41)))
    hints = Hints(road=ROAD, bodies=(CAR,), incomplete=frozenset({1})).resized(scene.objects.shape, car.shape)
    inputs = SceneInputs(*map(enlarged, scene[:2]), None, np.int32(part), hints)
    found = refine_scene(inputs, SceneOptions(unlabeled_objects=False))
    errors = np.linalg.norm(found.flow - 2 * enlarged(scene.flow), axis=2)
    rest = cv2.erode(car, np.ones((13, 13))) > part
    around = cv2.dilate(car, np.ones((61, 61))) > cv2.dilate(car, np.ones((13, 13)))
    assert (errors[rest] > 3).mean() < 0.2
    assert found.moving[rest].mean() > 0.8
    assert found.moving[around].mean() < 0.02


def test_only_a_carried_mask_counts_as_incomplete():
    scene = street(car_m=CROSSING)
    labels = semraft.Stream(semraft.load(), fast=True)._feed.labels
    objects = semraft.Instances(scene.objects)
    first = FramePair("0", scene.image1, scene.image2, "1")
    second = FramePair("1", scene.image2, scene.image1, "2")
    given = labels.find(first, first.image1, objects, None, (), Outlook(0.1))
    carried = labels.find(second, second.image1, None, None, (), Outlook(0.1))
    assert given.incomplete == set()
    assert carried.incomplete == {1, 2}
