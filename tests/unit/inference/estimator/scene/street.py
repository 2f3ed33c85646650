"""A street of textured planes with exact flow, for any motion of the camera and of one car."""

from functools import cache
from typing import NamedTuple

import cv2
import numpy as np

from semraft.inference.estimator.hints import Hints, RoadMotion
from semraft.inference.estimator.scene.choice.proposals import add_labels, match_pair, propose
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.sample.geometry.types import CameraMotion, SceneOptions

HEIGHT, WIDTH, FOCAL_PX, CAMERA_HEIGHT_M = 160, 384, 260.0, 1.6
LENS = np.array([[FOCAL_PX, 0, WIDTH / 2], [0, FOCAL_PX, HEIGHT / 2 - 10], [0, 0, 1]])
PIXELS = np.indices((HEIGHT, WIDTH), np.float32)[::-1].copy()
MOTIONS = {
    "forward": ((0.0, 0.0, 0.8), 0.0),
    "turning": ((0.05, 0.0, 0.6), 0.04),
    "reversing": ((0.0, 0.0, -0.5), 0.0),
    "sideways": ((0.35, 0.0, 0.0), 0.0),
    "standing": ((0.0, 0.0, 0.0), 0.002),
}
"""The camera's translation in meters (right, down, ahead) and its rotation in radians, for each motion."""
CROSSING = 1.5, 0.0, 0.0
ROAD = RoadMotion(
    CameraMotion(LENS, np.eye(3), np.array([0, 0, -1.0])), np.array([0, 0.8 / CAMERA_HEIGHT_M, 0])
)
"""The road of the motion "forward", as a sequence would give it."""
_BORDER_PX = 96


class Street(NamedTuple):
    image1: np.ndarray
    image2: np.ndarray
    flow: np.ndarray
    depth_m: np.ndarray
    objects: np.ndarray
    """1 for the car that may move, 2 for a parked car."""
    road: np.ndarray

    @property
    def ends(self):
        return np.ascontiguousarray(PIXELS + self.flow.transpose(2, 0, 1))

    @property
    def targets(self):
        """The endpoints of every second row and column."""
        return np.ascontiguousarray(self.ends[:, ::2, ::2])

    def errors(self, flow):
        return np.linalg.norm(np.asarray(flow) - self.flow, axis=2)


def texture(seed):
    rng, size = np.random.default_rng(seed), (HEIGHT + 2 * _BORDER_PX, WIDTH + 2 * _BORDER_PX)
    noise = sum(blur * cv2.GaussianBlur(rng.normal(size=size), (0, 0), blur) for blur in (1.2, 3, 8))
    return np.clip(rng.uniform(60, 190, 3) + 55 * noise[..., None], 0, 255).astype(np.float32)


@cache
def street(motion="forward", car_m=(0.0, 0.0, 0.0), is_near=False):
    """Render two images by painting planes from far to near. `car_m` is the translation of the first car.

    A near car is seen from its side, from 2 to 8 m ahead.
    """
    translation, turn = MOTIONS[motion]
    rotation = cv2.Rodrigues(np.array([0, -turn, 0.0]))[0]
    x, y = np.indices((HEIGHT + 2 * _BORDER_PX, WIDTH + 2 * _BORDER_PX))[::-1] - _BORDER_PX
    rays = np.stack([(x - LENS[0, 2]) / FOCAL_PX, (y - LENS[1, 2]) / FOCAL_PX, np.ones(x.shape)], axis=2)

    def panel(depth_m, left_m, right_m, height_m):
        across, down = rays[..., 0] * depth_m, rays[..., 1] * depth_m
        mask = (across > left_m) & (across < right_m) & (down < CAMERA_HEIGHT_M)
        return np.array([0, 0, 1 / depth_m]), mask & (down > CAMERA_HEIGHT_M - height_m)

    planes = [  # The plane as n with n . X = 1, its pixels, its object number, and its own translation.
        (np.array([0, 0, 1 / 80]), np.ones(x.shape, bool), 0, 0),
        (np.array([0, 1 / CAMERA_HEIGHT_M, 0]), rays[..., 1] > CAMERA_HEIGHT_M / 80, 0, 0),
        (*panel(16, -16, -6, 9), 0, 0),
        (*panel(13, 5.5, 14, 6), 0, 0),
        (*panel(11, 2.2, 4.4, 1.5), 2, 0),
        (*panel(10, -3.5, -0.8, 1.5), 1, np.array(car_m)),
    ]
    if is_near:
        ahead_m = -1.5 / np.minimum(rays[..., 0], -1e-3)
        side = (ahead_m > 2.2) & (ahead_m < 8) & (np.abs(rays[..., 1] * ahead_m - 0.7) < 0.9)
        planes[-1] = np.array([-1 / 1.5, 0, 0]), side, 1, np.array(car_m)
    images = np.zeros((2, HEIGHT, WIDTH, 3), np.float32)
    flow, depth_m = np.zeros((HEIGHT, WIDTH, 2), np.float32), np.zeros((HEIGHT, WIDTH))
    objects, index_map = np.zeros((2, HEIGHT, WIDTH), np.int32)
    inner = np.s_[_BORDER_PX:-_BORDER_PX, _BORDER_PX:-_BORDER_PX]
    unpad = np.array([[1, 0, -_BORDER_PX], [0, 1, -_BORDER_PX], [0, 0, 1.0]])
    for index, (plane, mask, number, own_m) in enumerate(planes):
        in_space = rotation @ (np.eye(3) + np.outer(own_m - np.array(translation), plane))
        homography = LENS @ in_space @ np.linalg.inv(LENS)
        layer = np.dstack([texture(index), mask.astype(np.float32)])
        for image, matrix in zip(images, (unpad, homography @ unpad), strict=True):
            seen = cv2.warpPerspective(layer, matrix, (WIDTH, HEIGHT), borderMode=cv2.BORDER_REPLICATE)
            image += seen[..., 3:] * (seen[..., :3] - image)
        here = mask[inner]
        starts = PIXELS[:, here].T
        flow[here] = cv2.perspectiveTransform(starts[None].copy(), homography)[0] - starts
        depth_m[here], objects[here], index_map[here] = 1 / (rays[inner][here] @ plane), number, index
    return Street(*np.rint(images).astype(np.uint8), flow, depth_m, objects, index_map == 1)


def degraded(scene):
    """Return a flow like a network's: blurred at edges, slightly noisy, and too short out of frame."""
    noise = cv2.GaussianBlur(np.random.default_rng(1).normal(size=scene.flow.shape), (0, 0), 3)
    x, y = scene.ends
    leaves = (x < 0) | (y < 0) | (x > WIDTH - 1) | (y > HEIGHT - 1)
    flow = np.where(leaves[..., None], 0.4 * scene.flow, scene.flow)
    return (cv2.GaussianBlur(flow, (0, 0), 3) + 1.5 * noise).astype(np.float32)


def propose_for(image1, image2, flow, objects, hints, options):
    return propose(match_pair(SceneInputs(image1, image2, flow, objects, hints), options), hints, options)


def proposals_of(scene, flow, objects=None, hints=Hints()):
    options = SceneOptions(dis=False)
    plain = propose_for(scene.image1, scene.image2, flow, objects, hints, options)
    return plain if objects is None else add_labels(plain, objects, hints, options)
