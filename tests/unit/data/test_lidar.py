"""`lidar_flow` with other lidars than KITTI's, which look over a vehicle from behind the camera."""

import numpy as np
import pytest

import semraft
from semraft.data.lidar import rigid

IMAGE = np.zeros((240, 400, 3), np.uint8)
K = np.array([[500.0, 0, 200], [0, 500, 100], [0, 0, 1]])
FORWARD = rigid(np.eye(3), np.array([0, 0, 1.0]))
MIRRORED = np.diag([1.0, -1, 1, 1])
BEAMS_DEG = {
    "64": np.arange(-8, 20, 0.4),
    "32": np.arange(-8, 20, 1.33),
    "16": np.arange(-15, 16, 2.0),
    "uneven": np.r_[-7, -5, -3, np.arange(-2, 2, 0.33), np.arange(2, 20, 1.5)],
}


def cast(origin, rays, vehicle_m):
    """Return the points on the road, a wall or the back of a vehicle, and which are on the vehicle."""
    to_scene = np.minimum((1.6 - origin[1]) / rays[..., 1].clip(1e-6), 40 - origin[2])
    back = origin + rays * (vehicle_m - origin[2])
    is_hit = (np.abs(back[..., 0]) < 1) & (back[..., 1] > 0) & (back[..., 1] < 1.4)
    return np.where(is_hit[..., None], back, origin + rays * to_scene[..., None]), is_hit


def scan(beams, vehicle_m):
    aside, down = np.radians(np.meshgrid(np.arange(-22, 22, 0.2), BEAMS_DEG[beams]))
    rays = np.dstack([np.tan(aside), np.tan(down) / np.cos(aside), np.ones_like(down)])
    return cast(np.array([0, -0.4, -0.7]), rays.reshape(-1, 3), vehicle_m)[0]


def seen(vehicle_m):
    """Return the true flow and the mask of the vehicle."""
    pixels = np.dstack([*np.indices(IMAGE.shape[:2])[::-1], np.ones(IMAGE.shape[:2])])
    points, on_vehicle = cast(np.zeros(3), pixels @ np.linalg.inv(K).T, vehicle_m)
    return (pixels[..., :2] - K[:2, 2]) / (points[..., 2:] - 1), on_vehicle


@pytest.mark.parametrize("beams", BEAMS_DEG)
@pytest.mark.parametrize("vehicle_m", [6, 9])
def test_no_hidden_point_lies_on_a_vehicle_and_the_rest_is_kept(beams, vehicle_m):
    points = scan(beams, vehicle_m)
    flow, valid, _ = semraft.lidar_flow(IMAGE, IMAGE, points, K, np.eye(4), FORWARD, refine=False)
    truth, on_vehicle = seen(vehicle_m)
    assert np.mean(np.linalg.norm(flow - truth, axis=2)[valid & on_vehicle] > 1) < 0.01
    columns, rows = np.rint(points @ K[:2].T / points[:, 2:]).astype(int).T
    is_beside = (columns >= 0) & (columns < 100) & (rows >= 0) & (rows < 240)
    assert valid[rows[is_beside], columns[is_beside]].mean() > 0.9


@pytest.mark.parametrize("beams", BEAMS_DEG)
@pytest.mark.parametrize("step_m", [0, 2])
def test_only_a_moving_vehicle_is_left_out(beams, step_m):
    others = [
        (scan(beams, 9 + sign * (step_m - 1)), np.linalg.matrix_power(FORWARD, sign)) for sign in (-1, 1)
    ]
    found = semraft.lidar_flow(
        IMAGE, IMAGE, scan(beams, 9), K, np.eye(4), FORWARD, other_scans=others, refine=False
    )
    kept = found.valid[seen(9)[1]].sum()
    assert kept == 0 if step_m else kept > 150


@pytest.mark.parametrize(("name", "value"), [("intrinsics", K.T), ("pose1", MIRRORED), ("pose2", MIRRORED)])
def test_a_transposed_camera_and_a_reflection_are_rejected(name, value):
    arguments = {"intrinsics": K, "pose1": np.eye(4), "pose2": FORWARD, name: value}
    with pytest.raises(ValueError, match=name):
        semraft.lidar_flow(IMAGE, IMAGE, scan("16", 6), **arguments, refine=False)


def test_a_left_handed_world_gives_the_same_motion():
    with pytest.warns(semraft.SemraftWarning, match="left-handed"):
        found = semraft.lidar_flow(IMAGE, IMAGE, scan("16", 6), K, MIRRORED, MIRRORED @ FORWARD, refine=False)
    np.testing.assert_allclose(found.motion, np.linalg.inv(FORWARD))
