"""KITTI raw: drives with lidar and GPS, whose sparse flow is computed when a pair is read.

The conventions are those of the development kits of KITTI raw and of the tracking benchmark. A point X of the
lidar appears in the left color image at P_rect_02 R_rect_00 (R|T)_velo_to_cam X.

The reader undoes the car's motion during each scan, refines the poses with tracked points, and drops hidden
points. It also drops moving objects, which it finds in the neighboring scans and in the drive's boxes.
"""

import dataclasses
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
from semraft.data.files.pictures import read_dataset_image, whole
from semraft.data.labels.taxonomy import read_labels
from semraft.data.lidar import LidarFlow, lidar_flow, rigid, transform, vehicle_flow
from semraft.ops.classes import with_background
from semraft.sample import Choose, DamagedFile, Flow, FlowDataset, FramePart, Image, Mask, Pair, require_size
from semraft.sample.datasets import files_to_read
from semraft.storage.records import read_bytes, read_text
from semraft.system.notices import warn

IMAGES = "image_02/data"
SCANS = "velodyne_points/data"
POSES = "oxts/data"
TRACKLETS = "tracklet_labels.xml"
TRACKING_LABELS = "tracking*.txt"
EARTH_RADIUS_M = 6378137.0
BEAM_GAP_DEG = 0.4
NEIGHBORS = 2
"""Velocities are measured, and scans are compared, over this many frames before and after a frame."""
BOX_MARGIN_M = 0.2
"""A vehicle's points lie within this distance of its box, and this far above the road."""
_UNIT_BOX = np.array(list(product((-0.5, 0.5), (-0.5, 0.5), (0.0, 1.0))))
"""The corners of a box along its length, width and height. Its origin is the center of its bottom."""


class Track(NamedTuple):
    """An annotated object: its class, and by frame number its corners (8, 3) in camera coordinates."""

    kind: str
    corners: dict[int, np.ndarray]

    @property
    def is_person(self) -> bool:
        """Whether the object is a person, who is not rigid and may move without leaving the place."""
        return self.kind.startswith(("Pedestrian", "Person", "Cyclist"))

    def pose(self, number: int) -> tuple[np.ndarray, np.ndarray]:
        """Return the transform (4, 4) from the box's first corner to the camera, and the box's sides."""
        corners = self.corners[number]
        edges = corners[[4, 2, 1]] - corners[0]
        sides = np.linalg.norm(edges, axis=1)
        return rigid(edges.T / sides, corners[0]), sides


class RawDrive:
    """The calibration, poses and tracked boxes of a drive, all for the left color camera.

    Attributes:
        poses: The camera-to-world transform (4, 4) by frame number, from GPS and IMU.
        tracks: The objects by id, from `tracklet_labels.xml` or the tracking benchmark's `tracking*.txt`.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        day = _named(folder).parent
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
        self.tracks = _read_tracklets(folder / TRACKLETS, self.from_lidar)
        for path in () if self.tracks else sorted(folder.glob(TRACKING_LABELS))[:1]:
            self.tracks = _read_tracking_labels(path, from_camera0)

    def scan(self, number: int) -> np.ndarray:
        """Read the front half of a scan, in camera coordinates at the time of the image."""
        return self._timed_scan(number)[0]

    def _timed_scan(self, number: int) -> tuple[np.ndarray, np.ndarray]:
        """Return `scan`, and the time (N, 1) from the image to the measurement of each point, in frames."""
        path = self.folder / SCANS / f"{number:010d}.bin"
        with _parsing(path, "four float32 values per point"):
            points = np.frombuffer(read_bytes(path), "<f4").reshape(-1, 4)[:, :3]
        points = points[(points[:, 0] > 0) & np.isfinite(points).all(axis=1)]
        # The lidar turns clockwise once per frame, and triggers the camera when it faces forward.
        delays = -np.arctan2(points[:, 1], points[:, 0])[:, None] / (2 * np.pi)
        first, last = _span(self.poses, number)
        step, frames = np.linalg.solve(self.poses[first], self.poses[last]), max(last - first, 1)
        points, turn = transform(self.from_lidar, points), cv2.Rodrigues(step[:3, :3])[0].ravel()
        return points + delays * (np.cross(turn, points) + step[:3, 3]) / frames, delays

    def moves(self, track: Track, number: int) -> bool:
        """Return whether an object may be moving in a frame. People always may."""
        known = {at: self.poses[at] for at in track.corners.keys() & self.poses.keys()}
        first, last = _span(known, number)
        if first == last or track.is_person:
            return True
        start, end = (transform(known[at], track.corners[at].mean(axis=0)) for at in (first, last))
        driven_m = np.linalg.norm(known[last][:3, 3] - known[first][:3, 3])
        # The boxes of parked cars drift with the error of the poses, which grows with the distance driven.
        return bool(np.linalg.norm(end - start) > 0.03 * (last - first) + 0.1 * driven_m)

    def flow(self, number: int, image1: Image, image2: Image) -> LidarFlow:
        """Compute the flow of the static scene from a frame to the next one."""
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
            beam_gap_deg=BEAM_GAP_DEG,
        )

    def vehicle_flow(
        self, number: int, image1: Image, image2: Image, refine: bool = True
    ) -> tuple[Flow, Mask]:
        """Compute the flow of the moving vehicles that have a box in a frame and in the next one."""
        points, delays = self._timed_scan(number)
        to_first = np.linalg.solve(self.poses[number], self.poses[number + 1])
        vehicles = []
        for track in self.tracks.values():
            if track.is_person or not {number, number + 1} <= track.corners.keys():
                continue
            if not self.moves(track, number):
                continue
            pose, sides = track.pose(number)
            motion = track.pose(number + 1)[0] @ np.linalg.inv(pose)
            # The vehicle also moves while the lidar turns.
            timed = points - delays * (transform(to_first @ motion, points) - points)
            in_box = transform(np.linalg.inv(pose), timed)
            low = np.array([-BOX_MARGIN_M, -BOX_MARGIN_M, BOX_MARGIN_M])
            is_inside = np.asarray(((in_box > low) & (in_box < sides + BOX_MARGIN_M)).all(axis=1))
            points[is_inside] = timed[is_inside]
            vehicles.append((is_inside, motion))
        return vehicle_flow(image1, image2, points, self.intrinsics, vehicles, refine)


def index(root: Path, split: str) -> FlowDataset:
    """KITTI raw: real drives with sparse flow of the static scene, computed from lidar and GPS.

    Both `train` and `val` are all pairs, and each drive is a scene. Labels are read from a folder `classes`,
    as `semraft label` writes it, if every drive has one.

    Args:
        root: The folder of a drive (`2011_09_26_drive_0013_sync`), of a day, or of several days.

    Raises:
        ValueError: If there is no drive, or a calibration file is missing or corrupt.
    """
    return _index("kitti-raw", _find_drives("kitti-raw", root), split, with_vehicles=False)


def index_moving(root: Path, split: str) -> FlowDataset:
    """KITTI raw with flow also on moving vehicles, for the drives that have tracked boxes.

    The field `moving1` marks the valid pixels of these vehicles. See `index` for the rest.
    """
    name = "kitti-raw-moving"
    drives = _find_drives(name, root)
    boxed = [drive for drive in drives if (drive / TRACKLETS).is_file() or any(drive.glob(TRACKING_LABELS))]
    if not boxed:
        raise ValueError(
            f"{name}: no drive in {root} has {TRACKLETS} or {TRACKING_LABELS}: unpack the tracklets, or use "
            "kitti-raw for the static scene"
        )
    if len(boxed) < len(drives):
        warn(f"{name}: {len(drives) - len(boxed)} of {len(drives)} drives have no boxes and are left out")
    dataset = _index(name, boxed, split, with_vehicles=True)
    return dataclasses.replace(dataset, provides=dataset.provides | {"moving1"})


def _find_drives(name: str, root: Path) -> list[Path]:
    candidates = (path.parents[1] for depth in ("", "*/", "*/*/") for path in root.glob(f"{depth}{IMAGES}"))
    # `semraft label` repeats the folders of the images below these two.
    folders = sorted(
        drive for drive in candidates if not {"classes", "instances"} & {*drive.relative_to(root).parts}
    )
    if not folders:
        raise ValueError(f"{name}: {root} holds no drive with {IMAGES}: unpack the synced+rectified data")
    # The unsynchronized recordings have other frame rates, and their images are not rectified.
    synced = [drive for drive in folders if not _named(drive).name.endswith("_extract")]
    if not synced:
        raise ValueError(
            f"{name}: {folders[0]} is an unsynced+unrectified drive: download its synced+rectified data, "
            "whose folder ends in _sync"
        )
    return synced


def _named(folder: Path) -> Path:
    """Return an absolute path that ends in the folder's name. Links are followed only to resolve `..`."""
    return folder.resolve() if folder.name == ".." else folder.absolute()


def _find_labels(folder: Path) -> Path | None:
    """Return the folder of a drive's classes, whether its images, the drive, its day or all were labeled."""
    drive = _named(folder)
    nested = (top / "classes" / drive.relative_to(top) / IMAGES for top in (drive, *drive.parents[:2]))
    return next((path for path in (*nested, folder / "classes") if path.is_dir()), None)


def files_of_drive(folder: Path) -> list[Path]:
    """List the calibrations, poses, times and tracks that all pairs of a drive depend on."""
    return [
        *_named(folder).parent.glob("calib_*_to_*.txt"),
        *(folder / POSES).glob("[0-9]*.txt"),
        (folder / SCANS).with_name("timestamps.txt"),
        folder / TRACKLETS,
        *folder.glob(TRACKING_LABELS),
    ]


def _unscanned_frames(folder: Path) -> set[int]:
    """Return the frames for which KITTI has no scan. Their line among the lidar's times is blank."""
    path = (folder / SCANS).with_name("timestamps.txt")
    lines = read_text(path).splitlines() if path.is_file() else []
    return {number for number, line in enumerate(lines) if not line.strip()}


def _index(name: str, folders: list[Path], split: str, with_vehicles: bool) -> FlowDataset:
    labels = {folder: label_folder for folder in folders if (label_folder := _find_labels(folder))}
    if labels and (unlabeled := [folder for folder in folders if folder not in labels]):
        warn(f"{name}: no labels are read, because {len(unlabeled)} drives have none, such as {unlabeled[0]}")
    listing = pairs.new_listing()
    candidates = []
    for folder in folders:
        names = (Path(file) for file in listing(folder / IMAGES) if file.endswith((".png", ".jpg")))
        images = {int(file.stem): folder / IMAGES / file for file in names if file.stem.isdecimal()}
        drive = _named(folder).name
        for number in sorted({first for first in images if first + 1 in images} - _unscanned_frames(folder)):
            files = {"flow": folder / SCANS / f"{number:010d}.bin"}
            for frame, frame_number in ((1, number), (2, number + 1)):
                files |= {
                    f"image{frame}": images[frame_number],
                    f"pose{frame}": folder / POSES / f"{frame_number:010d}.txt",
                }
                if len(labels) == len(folders):
                    files[f"labels{frame}"] = labels[folder] / f"{frame_number:010d}.png"
            candidates.append(Pair(id=f"{drive}/{number:010d}", scene=f"kitti-raw/{drive}", files=files))
    read = functools.partial(_read, drives={}, with_vehicles=with_vehicles)
    return pairs.make_dataset(name, split, candidates, listing, read, sparse=True)


def _read(pair: Pair, choose: Choose, drives: dict[Path, RawDrive], with_vehicles: bool) -> pairs.Fields:
    """Compute the flow of a whole pair and return a window of it. `drives` caches the drives."""
    files, folder = pair.files, pair.files["image1"].parents[2]
    if folder not in drives:
        drives[folder] = RawDrive(folder)
    image1, image2 = read_dataset_image(files["image1"]), read_dataset_image(files["image2"])
    size = image1.shape[0], image1.shape[1]
    part = FramePart(choose(size), size, files["image1"].name)
    require_size(files["image2"], (image2.shape[0], image2.shape[1]), size, part.measured)
    number = int(files["image1"].stem)
    flow, valid, _ = drives[folder].flow(number, image1, image2)
    arrays = {"image1": image1, "image2": image2, "flow": flow, "valid": valid}
    if with_vehicles:
        own_flow, moving = drives[folder].vehicle_flow(number, image1, image2)
        flow[moving] = own_flow[moving]
        arrays |= {"valid": valid | moving, "moving1": moving}
    for role in files_to_read(pair).keys() & {"labels1", "labels2"}:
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
    except ValueError, LookupError, ElementTree.ParseError:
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
