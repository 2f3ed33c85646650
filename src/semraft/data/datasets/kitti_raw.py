"""KITTI raw: drives with lidar and GPS, whose sparse flow is computed when a pair is read.

The conventions are those of the development kits of KITTI raw and of the tracking benchmark. A point X of the
lidar appears in the left color image at P_rect_02 R_rect_00 (R|T)_velo_to_cam X.
"""

import functools
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

import cv2
import numpy as np
import scipy

from semraft.data.datasets import pairs
from semraft.data.files.pictures import read_image, whole
from semraft.data.labels.taxonomy import read_labels
from semraft.data.lidar import LidarFlow, lidar_flow, rigid, transform
from semraft.ops.classes import with_background
from semraft.sample import Choose, DamagedFile, FlowDataset, FramePart, Image, Pair, require_size
from semraft.storage.records import read_bytes, read_text

IMAGES, SCANS, POSES = "image_02/data", "velodyne_points/data", "oxts/data"
EARTH_RADIUS_M = 6378137.0
NEIGHBORS = 2
"""Velocities are measured, and scans are compared, over this many frames before and after a frame."""
_UNIT_BOX = np.array(list(product((-0.5, 0.5), (-0.5, 0.5), (0.0, 1.0))))
"""The corners of a box along its length, width and height. Its origin is the center of its bottom."""


class Track(NamedTuple):
    """An annotated object: its class, and by frame number its corners (8, 3) in camera coordinates."""

    kind: str
    corners: dict[int, np.ndarray]


class RawDrive:
    """The calibration, poses and tracked boxes of a drive, all for the left color camera.

    Attributes:
        poses: The camera-to-world transform (4, 4) by frame number, from GPS and IMU.
        tracks: The objects by id, from `tracklet_labels.xml` or the tracking benchmark's `tracking*.txt`.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        day = folder.absolute().parent
        projection, rectify = _read_calibration(day / "calib_cam_to_cam.txt", P_rect_02=12, R_rect_00=9)
        from_lidar, from_imu = (
            rigid(*_read_calibration(day / f"calib_{name}.txt", R=9, T=3))
            for name in ("velo_to_cam", "imu_to_velo")
        )
        self.intrinsics, baseline = np.hsplit(projection.reshape(3, 4), [3])
        from_camera0 = rigid(np.eye(3), np.linalg.solve(self.intrinsics, baseline))
        self.from_lidar = from_camera0 @ rigid(rectify) @ from_lidar
        to_imu = np.linalg.inv(self.from_lidar @ from_imu)
        self.poses = {number: pose @ to_imu for number, pose in _read_poses(folder / POSES)}
        self.tracks = _read_tracklets(folder / "tracklet_labels.xml", self.from_lidar)
        for path in () if self.tracks else sorted(folder.glob("tracking*.txt"))[:1]:
            self.tracks = _read_tracking_labels(path, from_camera0)

    def scan(self, number: int) -> np.ndarray:
        """Read the front half of a scan, in camera coordinates at the time of the image."""
        path = self.folder / SCANS / f"{number:010d}.bin"
        with _parsing(path, "four float32 values per point"):
            points = np.frombuffer(read_bytes(path), "<f4").reshape(-1, 4)[:, :3]
        points = points[(points[:, 0] > 0) & np.isfinite(points).all(axis=1)]
        # The lidar turns clockwise once per frame, and triggers the camera when it faces forward.
        delays = -np.arctan2(points[:, 1], points[:, 0])[:, None] / (2 * np.pi)
        first, last = _span(self.poses, number)
        step, frames = np.linalg.solve(self.poses[first], self.poses[last]), max(last - first, 1)
        points, turn = transform(self.from_lidar, points), cv2.Rodrigues(step[:3, :3])[0].ravel()
        return np.asarray(points + delays * (np.cross(turn, points) + step[:3, 3]) / frames)

    def moves(self, track: Track, number: int) -> bool:
        """Return whether an object may be moving in a frame. People always may."""
        known = {at: self.poses[at] for at in track.corners.keys() & self.poses.keys()}
        first, last = _span(known, number)
        if first == last or track.kind.startswith(("Pedestrian", "Person", "Cyclist")):
            return True
        start, end = (transform(known[at], track.corners[at].mean(axis=0)) for at in (first, last))
        driven_m = np.linalg.norm(known[last][:3, 3] - known[first][:3, 3])
        # The boxes of parked cars drift with the error of the poses, which grows with the distance driven.
        return bool(np.linalg.norm(end - start) > 0.03 * (last - first) + 0.1 * driven_m)

    def flow(self, number: int, image1: Image, image2: Image) -> LidarFlow:
        """Compute the flow from a frame to the next one."""
        others = (at for at in _span(self.poses, number) if at != number)
        scanned = (at for at in others if (self.folder / SCANS / f"{at:010d}.bin").exists())
        present = (track for track in self.tracks.values() if number in track.corners)
        return lidar_flow(
            image1,
            image2,
            self.scan(number),
            self.intrinsics,
            self.poses[number],
            self.poses[number + 1],
            other_scans=[(self.scan(at), self.poses[at]) for at in scanned],
            moving_boxes=[track.corners[number] for track in present if self.moves(track, number)],
        )


def index(root: Path, split: str) -> FlowDataset:
    """KITTI raw: real drives with sparse flow of the static scene, computed from lidar and GPS.

    Both `train` and `val` are all pairs, and each drive is a scene. Labels are read from a drive's folder
    `classes`, as `semraft label` writes it, if every drive has one.

    Args:
        root: The folder of a drive (`2011_09_26_drive_0013_sync`), of a day, or of several days.

    Raises:
        ValueError: If there is no drive, or a calibration file is missing or corrupt.
    """
    found = (path for depth in ("", "*/", "*/*/") for path in root.glob(f"{depth}{IMAGES}"))
    # The unsynchronized recordings have other frame rates, and their images are not rectified.
    folders = sorted(path.parents[1] for path in found if not path.parents[1].name.endswith("_extract"))
    if not folders:
        raise ValueError(f"kitti-raw: {root} holds no drive with {IMAGES}: unpack the synced+rectified data")
    has_labels = all((folder / "classes").is_dir() for folder in folders)
    listing, candidates = pairs.new_listing(), []
    for folder in folders:
        names = (Path(name) for name in listing(folder / IMAGES) if name.endswith((".png", ".jpg")))
        images = {int(name.stem): folder / IMAGES / name for name in names if name.stem.isdecimal()}
        for number in sorted(number for number in images if number + 1 in images):
            files = {"flow": folder / SCANS / f"{number:010d}.bin"}
            for frame, at in ((1, number), (2, number + 1)):
                files |= {f"image{frame}": images[at], f"pose{frame}": folder / POSES / f"{at:010d}.txt"}
                files |= {f"labels{frame}": folder / "classes" / f"{at:010d}.png"} if has_labels else {}
            name = folder.absolute().name
            candidates.append(Pair(id=f"{name}/{number:010d}", scene=f"kitti-raw/{name}", files=files))
    read = functools.partial(_read, drives={})
    return pairs.make_dataset("kitti-raw", split, candidates, listing, read, sparse=True)


def _read(pair: Pair, choose: Choose, drives: dict[Path, RawDrive]) -> pairs.Fields:
    """Compute the flow of a whole pair and return a window of it. `drives` caches the drives."""
    files, folder = pair.files, pair.files["image1"].parents[2]
    if folder not in drives:
        drives[folder] = RawDrive(folder)
    image1, image2 = read_image(files["image1"]), read_image(files["image2"])
    size = image1.shape[0], image1.shape[1]
    part = FramePart(choose(size), size, files["image1"].name)
    require_size(files["image2"], (image2.shape[0], image2.shape[1]), size, part.measured)
    flow, valid, _ = drives[folder].flow(int(files["image1"].stem), image1, image2)
    arrays = {"image1": image1, "image2": image2, "flow": flow, "valid": valid}
    for role in files.keys() & {"labels1", "labels2"}:
        labels = read_labels(files[role], "common-ids", part._replace(window=whole(size)))
        arrays[role] = with_background(labels)
    return {role: part.window.of(array).copy() for role, array in arrays.items()}, part


def _span(frames: dict[int, np.ndarray], number: int) -> tuple[int, int]:
    """Return the first and the last of the frames that are neighbors of a frame."""
    near = [at for at in range(number - NEIGHBORS, number + NEIGHBORS + 1) if at in frames]
    return near[0], near[-1]


@contextmanager
def _parsing(path: Path, expected: str) -> Iterator[None]:
    try:
        yield
    except DamagedFile:
        raise
    except (ValueError, LookupError, ElementTree.ParseError):
        raise DamagedFile(path, f"is corrupt: expected {expected}") from None


def _read_calibration(path: Path, **sizes: int) -> list[np.ndarray]:
    if not path.is_file():
        raise DamagedFile(path, "is missing: unpack the day's calibration beside its drives")
    with _parsing(path, f"the entries {' and '.join(sizes)}"):
        entries = dict(line.partition(":")[::2] for line in read_text(path).splitlines())
        return [np.array(entries[name].split(), float).reshape(size) for name, size in sizes.items()]


def _rotation(axes: str, angles: float | np.ndarray) -> np.ndarray:
    # SciPy imports a subpackage on its first use, which saves every other command a quarter of a second.
    return np.asarray(scipy.spatial.transform.Rotation.from_euler(axes, angles).as_matrix())


def _read_poses(folder: Path) -> Iterator[tuple[int, np.ndarray]]:
    """Yield the IMU-to-world transforms, in a Mercator projection that is true to scale at the first one."""
    radius_m = 0.0
    for path in sorted(path for path in folder.glob("[0-9]*.txt") if path.stat().st_size):
        with _parsing(path, "latitude, longitude, altitude, roll, pitch and yaw"):
            values, number = np.array(read_text(path).split()[:6], float).reshape(6), int(path.stem)
            latitude, longitude = np.radians(np.asarray_chkfinite(values)[:2])
        radius_m = radius_m or EARTH_RADIUS_M * np.cos(latitude)
        place = np.array([radius_m * longitude, radius_m * np.arctanh(np.sin(latitude)), values[2]])
        yield number, rigid(_rotation("xyz", values[3:]), place)


def _read_tracklets(path: Path, from_lidar: np.ndarray) -> dict[int, Track]:
    """Read KITTI raw's boxes, which are in the lidar's coordinates and turn about its z axis."""
    tracks: dict[int, Track] = {}
    with _parsing(path, "KITTI's tracklets"):
        items = ElementTree.fromstring(read_bytes(path)).findall("tracklets/item") if path.exists() else []
        for key, item in enumerate(items):
            box = _UNIT_BOX * [float(item.findtext(side, "")) for side in "lwh"]
            tracks[key] = Track(item.findtext("objectType", ""), {})
            for number, pose in enumerate(item.findall("poses/item"), int(item.findtext("first_frame", ""))):
                *place, yaw = (float(pose.findtext(name, "")) for name in ("tx", "ty", "tz", "rz"))
                corners = box @ _rotation("z", yaw).T + place
                tracks[key].corners[number] = transform(from_lidar, corners)
    return tracks


def _read_tracking_labels(path: Path, from_camera0: np.ndarray) -> dict[int, Track]:
    """Read the tracking benchmark's boxes, which are in camera 0's coordinates and turn about its y axis."""
    tracks: dict[int, Track] = {}
    with _parsing(path, "the 17 columns of KITTI's tracking labels"):
        for row in filter(None, map(str.split, read_text(path).splitlines())):
            height, width, length, x, y, z, yaw = map(float, row[10:17])
            if row[2] != "DontCare":
                box = (_UNIT_BOX * (length, width, -height))[:, [0, 2, 1]]
                corners = transform(from_camera0, box @ _rotation("y", yaw).T + np.array([x, y, z]))
                tracks.setdefault(int(row[1]), Track(row[2], {})).corners[int(row[0])] = corners
    return tracks
