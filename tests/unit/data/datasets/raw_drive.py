"""A drive in the layout of KITTI's raw data, with exact poses and lidar scans."""

import cv2
import numpy as np
from scipy.spatial.transform import Rotation

from semraft.data.files.pictures import write_image

SIZE = (120, 320)
K = np.array([[300.0, 0, 158], [0, 300, 55], [0, 0, 1]])
NAME = "2011_09_26_drive_0001_sync"
TEXTURE = cv2.GaussianBlur(np.random.default_rng(0).uniform(-400, 650, (400, 600)).astype("f4"), (0, 0), 2)


def matrix(angles, place):
    return np.block([[Rotation.from_euler("xyz", angles).as_matrix(), np.c_[list(place)]], [0, 0, 0, 1]])


def apply(transform, points):
    return points @ transform[:3, :3].T + transform[:3, 3]


IMU_TO_LIDAR = matrix((0.01, 0, 0.02), (-0.8, 0.3, -0.8))
LIDAR_TO_CAMERA0 = np.array([[0, -1, 0, 0], [0, 0, -1, -0.08], [1, 0, 0, -0.27], [0, 0, 0, 1]])
RECTIFY, BASELINE = matrix((0.01, -0.02, 0.01), (0, 0, 0)), matrix((0, 0, 0), (0.06, 0, 0))
LIDAR_TO_CAMERA = BASELINE @ RECTIFY @ LIDAR_TO_CAMERA0


def imu_pose(time):
    """The world's axes point east, north and up. The car drives east and turns left."""
    return matrix((0.01, -0.02, 0.02 * time), (0.8 * time, 0.1 * time, 0))


def camera_pose(time):
    return imu_pose(time) @ np.linalg.inv(LIDAR_TO_CAMERA @ IMU_TO_LIDAR)


def cast(origins, directions, car_x=None):
    """Hit a wall at x = 20, or the back of a car, and return the points and which are on the car."""
    wall, car = (
        origins + directions * (x - origins[..., :1]) / directions[..., :1] for x in (20, car_x or 20)
    )
    on_car = (np.abs(car[..., 1] + 2) < 0.9) & (np.abs(car[..., 2] - 0.5) < 0.7) & (car_x is not None)
    return np.where(on_car[..., None], car, wall), on_car


def look(time, car_x=None):
    pixels = np.dstack([*np.meshgrid(np.arange(SIZE[1]), np.arange(SIZE[0])), np.ones(SIZE)])
    pose = camera_pose(time)
    return cast(pose[:3, 3], pixels @ np.linalg.inv(K).T @ pose[:3, :3].T, car_x)


def image(time, car_x=None):
    u, v = (look(time, car_x)[0][..., 1:] * 15 + (300, 200)).astype("f4").transpose(2, 0, 1)
    return np.dstack([cv2.remap(TEXTURE, u, v, cv2.INTER_CUBIC).clip(0, 255).astype("u1")] * 3)


def scan(time, car_x):
    """The lidar turns clockwise while the car drives, and faces forward at `time`."""
    columns = []
    for azimuth in np.arange(-0.6, 0.6, 0.008):
        pose = imu_pose(time - azimuth / (2 * np.pi)) @ np.linalg.inv(IMU_TO_LIDAR)
        rises = np.arange(-0.2, 0.2, 0.007)
        rays = np.c_[np.full_like(rises, np.cos(azimuth)), np.full_like(rises, np.sin(azimuth)), rises]
        columns.append(apply(np.linalg.inv(pose), cast(pose[:3, 3], rays @ pose[:3, :3].T, car_x)[0]))
    return np.pad(np.vstack(columns), ((0, 0), (0, 1))).astype("<f4")


def write_drive(root, car=lambda time: None):
    def entries(**arrays):
        lines = (f"{name}: {' '.join(map(str, values.ravel()))}\n" for name, values in arrays.items())
        return "calib_time: 09-Jan-2012 13:57:47\n" + "".join(lines)

    drive = root / "2011_09_26" / NAME
    for folder in ("image_02", "velodyne_points", "oxts"):
        (drive / folder / "data").mkdir(parents=True)
    cameras = entries(P_rect_02=K @ BASELINE[:3], R_rect_00=RECTIFY[:3, :3])
    (drive.parent / "calib_cam_to_cam.txt").write_text(cameras)
    for name, one in (("velo_to_cam", LIDAR_TO_CAMERA0), ("imu_to_velo", IMU_TO_LIDAR)):
        (drive.parent / f"calib_{name}.txt").write_text(entries(R=one[:3, :3], T=one[:3, 3]))
    for time in range(4):
        write_image(drive / f"image_02/data/{time:010d}.png", image(time, car(time)))
        scan(time, car(time)).tofile(drive / f"velodyne_points/data/{time:010d}.bin")
        east, north = np.degrees(imu_pose(time)[:2, 3] / 6378137)
        values = (49 + north, 8 + east / np.cos(np.radians(49)), 110, 0.01, -0.02, 0.02 * time, *[0] * 24)
        (drive / f"oxts/data/{time:010d}.txt").write_text(" ".join(map(str, values)))
    return drive


def write_car_boxes(folder, car, kind="Car"):
    """Label the car of `cast` with boxes that are 5 cm off in every second frame."""
    lines = []
    for time in range(4):
        bottom = np.array([car(time) + 2, -2 + 0.05 * (time % 2), -0.4])
        x, y, z = apply(np.linalg.inv(camera_pose(time) @ BASELINE), bottom)
        lines.append(f"{time} 0 {kind} 0 0 0 0 0 9 9 1.6 1.8 4 {x} {y} {z} {0.02 * time - np.pi / 2}\n")
    (folder / "tracking.txt").write_text("".join(lines))
