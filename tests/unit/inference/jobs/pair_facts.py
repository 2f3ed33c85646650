"""The results of a pair with a known camera motion."""

import cv2
import numpy as np

from semraft.data.frames import FramePair
from semraft.inference.estimator.camera.state import Step
from semraft.inference.estimator.camera.travel import Travel
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.inference.writers.tables import PairFacts
from semraft.sample.geometry.types import CameraMotion, Scene

IMAGE, FLOW = np.zeros((40, 60, 3), np.uint8), np.zeros((40, 60, 2), np.float32)


def facts_of(number=0, distance_m=2.0, turn_deg=(0, 0, 0), duration_s=0.5, objects=(), **step):
    """Return a pair in which the camera drives ahead, and turns about its axes right, down and ahead."""
    rotation = cv2.Rodrigues(np.radians(np.array(turn_deg, float)))[0].T
    camera = CameraMotion(np.eye(3), rotation, -rotation[:, 2])
    scene = Scene(
        flow=FLOW,
        confidence=FLOW[..., 0],
        moving=FLOW[..., 0] > 0,
        status="standing" if step.get("is_repeated") else "driving",
        reason="",
        has_road=True,
        camera=camera,
        inverse_depth=None,
        static_flow=FLOW,
    )
    time_s = duration_s and number * duration_s
    pair = FramePair(str(number), IMAGE, IMAGE, str(number + 1), number, time_s, duration_s)
    travel = Travel(camera=camera, distance_m=distance_m, distance_std_m=0.1, duration_s=duration_s)
    return PairFacts(pair, number, time_s, Step(Hints(), travel=travel, **step), scene, list(objects))


def car(number, distance_m, is_moving=True, left=40, side=10):
    return ObjectMotion(
        id=number,
        is_labeled=True,
        class_name="car",
        box=(left, 10, left + side, 10 + side),
        mask=np.ones((side, side), bool),
        flow=(0.0, 0.0),
        relative_flow=None,
        is_moving=is_moving,
        time_to_collision_frames=None,
        time_to_collision_s=None,
        distance_m=distance_m,
    )
