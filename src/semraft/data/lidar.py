"""Sparse ground-truth flow from a lidar scan, the poses of the camera and the boxes of moving vehicles."""

from collections.abc import Iterable
from typing import NamedTuple

import cv2
import numpy as np
import scipy

from semraft.data.lidar_beams import GAP_RAD, is_behind, wide_gaps
from semraft.sample import Flow, Image, Mask
from semraft.system.notices import warn

NEAR_M, FAR_M = 2.0, 80.0
"""The range of depths that is used. Nearer points belong to the vehicle itself."""
MIN_WIDE_FRAC = 0.05
"""A scan has few beams if this fraction of its points lies beside a wide gap."""
MOVING_RADIUS_M = 3.0
"""The side of a car slides along itself, so only its ends show that it moves. This radius covers the rest."""
TRACKED_POINTS = 600
MIN_TRACKED_POINTS = 30
MIN_VEHICLE_POINTS = 10
"""A vehicle gets flow only if this many tracked points, and a quarter of them all, confirm its motion."""
BOX_ERROR_M = 0.1
"""The usual error of the motion between two annotated boxes."""


class LidarFlow(NamedTuple):
    """The result of `lidar_flow`."""

    flow: Flow
    """The flow in pixels, which is 0 where it is not valid."""
    valid: Mask
    motion: np.ndarray
    """The refined transform (4, 4) from the coordinates of camera 1 to those of camera 2."""


def lidar_flow(
    image1: Image,
    image2: Image,
    points: np.ndarray,
    intrinsics: np.ndarray,
    pose1: np.ndarray,
    pose2: np.ndarray,
    *,
    other_scans: Iterable[tuple[np.ndarray, np.ndarray]] = (),
    moving_boxes: Iterable[np.ndarray] = (),
    refine: bool = True,
    beam_gap_deg: float | None = None,
) -> LidarFlow:
    """Compute the sparse flow of the static scene from 3D points and two camera poses.

    Camera coordinates are in meters, with x right, y down and z forward. Points that a nearer surface hides
    in image 1 are left out. Moving objects are left out only if `other_scans` or `moving_boxes` reveal them.

    Args:
        image1: The first frame, undistorted, as RGB uint8 (H, W, 3).
        image2: The second frame.
        points: The scan (N, 3) in the coordinates of camera 1, corrected for the motion during the scan.
        intrinsics: The camera's matrix K (3, 3) in pixels.
        pose1: The camera-to-world transform (4, 4) of the first frame.
        pose2: The transform of the second frame.
        other_scans: Scans from about 0.2 s before and after, each as its points in the coordinates of the
            camera at that time, and that camera's pose. A point moves if another scan sees through its place.
        moving_boxes: The corners (8, 3) of each moving object, in the coordinates of camera 1.
        refine: Correct the motion between the poses with points that are tracked in the images. Poses from
            GPS need this, because an error of a few centimeters shifts the flow by pixels.
        beam_gap_deg: The vertical angle between the lidar's beams. A surface may end anywhere between two
            beams, so farther points within this angle of it are left out. Default: measured from the scan.

    Raises:
        ValueError: An array has the wrong shape, K is transposed, or a pose is not a rigid transform.

    Examples:
        >>> image, pose2 = np.zeros((60, 80, 3), np.uint8), np.eye(4)
        >>> pose2[0, 3] = 0.5  # The camera moves to the right.
        >>> intrinsics = np.array([[100.0, 0, 40], [0, 100, 30], [0, 0, 1]])
        >>> points = np.array([[0.0, 0, 10]])
        >>> found = semraft.lidar_flow(image, image, points, intrinsics, np.eye(4), pose2, refine=False)
        >>> found.flow[found.valid].tolist()
        [[-5.0, 0.0]]
    """
    if np.shape(image1)[2:] != (3,) or np.shape(image1) != np.shape(image2) or image1.dtype != np.uint8:
        raise ValueError(f"expected two uint8 images (H, W, 3), got {np.shape(image1)}, {np.shape(image2)}")
    if beam_gap_deg is not None and not 0 < beam_gap_deg < 90:
        raise ValueError(
            f"beam_gap_deg is {beam_gap_deg}: expected a positive angle in degrees, such as 1.33"
        )
    gap_rad = None if beam_gap_deg is None else float(np.radians(beam_gap_deg))
    camera = _Camera(_intrinsics(intrinsics), image1.shape[:2], gap_rad)
    pose1 = _pose("pose1", pose1)
    motion = _motion_to("pose2", pose2, pose1)
    if np.linalg.det(pose1) < 0:
        warn(
            "pose1 and pose2 are reflections, which is right only if the world's axes are left-handed: check "
            "that the camera's axes are x right, y down and z forward"
        )
    points = _array("points", points, (-1, 3))
    points = points[camera.shows(points)]
    moving = _moving_region(camera, points, pose1, other_scans)
    for box in moving_boxes:
        corners = _array("moving_boxes", box, (8, 3))
        if corners[:, 2].max() > NEAR_M:
            outline = camera.project(np.maximum(corners, (-np.inf, -np.inf, NEAR_M / 4)))
            cv2.fillConvexPoly(moving, cv2.convexHull(outline.astype(np.int32)), (1,))
    if moving.any():
        points = points[cv2.dilate(moving, camera.window(2, points))[camera.pixels(points)] == 0]
    if refine:
        motion = _refine_motion(camera, image1, image2, points, motion)
    return LidarFlow(*camera.draw_flow(points, transform(motion, points)), motion)


def vehicle_flow(
    image1: Image,
    image2: Image,
    points: np.ndarray,
    intrinsics: np.ndarray,
    vehicles: Iterable[tuple[np.ndarray, np.ndarray]],
    refine: bool = True,
) -> tuple[Flow, Mask]:
    """Compute the sparse flow of rigid objects, and where it is valid. See `lidar_flow` for the arguments.

    Each of the `vehicles` is a mask of its points, and its transform (4, 4) from the coordinates of camera 1
    to the coordinates of camera 2.
    """
    camera = _Camera(intrinsics, image1.shape[:2], GAP_RAD)
    is_shown = camera.shows(points)
    grays = [cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2)]
    texture = cv2.cornerMinEigenVal(grays[0], 5)
    starts = ends = np.zeros((0, 3))
    for is_inside, motion in vehicles:
        vehicle_points = points[is_inside & is_shown]
        shift = _refine_vehicle(camera, grays, texture, vehicle_points, motion) if refine else np.zeros(3)
        if shift is not None:
            vehicle_points = vehicle_points[_is_off_the_rim(camera, vehicle_points)]
            starts = np.vstack([starts, vehicle_points])
            ends = np.vstack([ends, transform(motion, vehicle_points) + shift])
    return camera.draw_flow(starts, ends)


def transform(matrix: np.ndarray, points: np.ndarray) -> np.ndarray:
    """Apply a rigid transform (4, 4) to points (..., 3)."""
    return np.asarray(points @ matrix[:3, :3].T + matrix[:3, 3])


def rigid(rotation: np.ndarray, translation: np.ndarray | float = 0.0) -> np.ndarray:
    """Build a transform (4, 4) from the nine values of a rotation and the three of a translation."""
    matrix = np.eye(4)
    matrix[:3, :3], matrix[:3, 3] = rotation.reshape(3, 3), np.ravel(translation)
    return matrix


class _Camera(NamedTuple):
    intrinsics: np.ndarray
    size: tuple[int, ...]
    gap_rad: float | None
    """The angle between the beams, or None if it is to be measured."""

    def project(self, points: np.ndarray) -> np.ndarray:
        return np.asarray(points @ self.intrinsics[:2].T / points[:, 2:])

    def pixels(self, points: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        columns, rows = np.rint(self.project(points)).astype(int).T
        return rows, columns

    def sees(self, points: np.ndarray) -> np.ndarray:
        seen = (points[:, 2] > NEAR_M) & (points[:, 2] < FAR_M) & np.isfinite(points).all(axis=1)
        places = np.rint(self.project(points[seen]))
        seen[seen] = ((places >= 0) & (places < self.size[::-1])).all(axis=1)
        return np.asarray(seen)

    def shows(self, points: np.ndarray) -> np.ndarray:
        """Return True for the visible points. The lidar is mounted elsewhere, so it also sees hidden ones."""
        shown = self.sees(points)
        points = points[shown]
        nearest = cv2.erode(self.surfaces(points), self.window(0.8))
        shown[shown] = ~is_behind(points[:, 2], nearest[self.pixels(points)])
        return shown

    def draw_flow(self, starts: np.ndarray, ends: np.ndarray) -> tuple[Flow, Mask]:
        """Return the flow of points from camera 1's coordinates to camera 2's, and where it is valid."""
        order = np.argsort(-starts[:, 2], kind="stable")  # The nearest point of a pixel is written last.
        order = order[ends[order, 2] > NEAR_M / 2]
        pixels = self.pixels(starts[order])
        flow = np.zeros((*self.size, 2), np.float32)
        flow[pixels] = self.project(ends[order]) - self.project(starts[order])
        valid = np.zeros(self.size, bool)
        valid[pixels] = True
        return flow, valid

    def window(self, gaps: float, scan: np.ndarray | None = None) -> np.ndarray:
        """Return a window that reaches this many times `GAP_RAD`, and at least the next beams of `scan`."""
        wide = np.zeros(0) if scan is None else wide_gaps(scan, self.gap_rad)
        usual_rad = np.median(wide[wide > 0]) if np.count_nonzero(wide) > MIN_WIDE_FRAC * len(wide) else 0
        # The gaps look wider on a near object if the lidar is behind the camera.
        reaches_rad = max(gaps * GAP_RAD, 1.3 * usual_rad), gaps * GAP_RAD
        return np.ones([2 * round(reach * self.intrinsics[1, 1]) + 1 for reach in reaches_rad], np.uint8)

    def depths(self, points: np.ndarray) -> np.ndarray:
        """Return the smallest depth in each pixel, or a huge value where there is no point."""
        depth = np.full(self.size, np.finfo(np.float32).max)
        np.minimum.at(depth, self.pixels(points), points[:, 2].astype(np.float32))
        return depth

    def free_depths(self, scan: np.ndarray) -> np.ndarray:
        """Return how far a scan has seen around each pixel, or a huge value where that is unknown."""
        depth = self.depths(scan)
        window = self.window(1.5, scan)
        nearest = cv2.erode(depth, window)
        # Below the lowest beam, the road is always nearer than that beam's points.
        window[: (window.shape[0] - window.shape[1]) // 2] = 0
        return np.where(cv2.erode(depth, window) < FAR_M, nearest, np.finfo(np.float32).max)

    def surfaces(self, points: np.ndarray) -> np.ndarray:
        """Return `depths`, with each upright surface continued to the beams above and below it."""
        depth = self.depths(points)
        rows, columns = self.pixels(points)
        reaches_px = np.rint(wide_gaps(points, self.gap_rad) * self.intrinsics[1, 1]).astype(int)
        for offset in range(1, reaches_px.max(initial=0) + 1):
            in_reach = reaches_px >= offset
            for moved in (rows[in_reach] - offset, rows[in_reach] + offset):
                pixels = moved.clip(0, len(depth) - 1), columns[in_reach]
                np.minimum.at(depth, pixels, points[in_reach, 2].astype(np.float32))
        return depth


def _moving_region(
    camera: _Camera, points: np.ndarray, pose: np.ndarray, scans: Iterable[tuple[np.ndarray, np.ndarray]]
) -> np.ndarray:
    """Mark the pixels of the points at whose place another scan finds free space, and of their neighbors."""
    moved, region = np.zeros(len(points), bool), np.zeros(camera.size, np.uint8)
    for scan, other_pose in scans:
        scan = _array("other_scans", scan, (-1, 3))
        warped_points = transform(_motion_to("other_scans", other_pose, pose), points)
        seen = camera.sees(warped_points)
        behind = camera.free_depths(scan[camera.sees(scan)])[camera.pixels(warped_points[seen])]
        moved[seen] |= (behind > 1.02 * warped_points[seen, 2] + 0.3) & (behind < FAR_M)
    # Beams hit leaves and wires by chance, so most of a point's neighbors must agree.
    if moved.any() and len(points) > 12:
        moved[moved] = (
            moved[scipy.spatial.KDTree(points, balanced_tree=False).query(points[moved], 12)[1]].mean(axis=1)
            > 0.7
        )
        distances_m = scipy.spatial.KDTree(points[moved]).query(points, distance_upper_bound=MOVING_RADIUS_M)[
            0
        ]
        near = points[np.isfinite(distances_m)]
        # The lowest points of each square meter are the road.
        cells = np.unique(np.floor(near[:, 0]) + 1j * np.floor(near[:, 2]), return_inverse=True)[1]
        lowest = np.full(len(near), -np.inf)
        np.maximum.at(lowest, cells, near[:, 1])
        region[camera.pixels(np.vstack([points[moved], near[near[:, 1] < lowest[cells] - 0.1]]))] = 1
    return region


def _refine_motion(
    camera: _Camera, image1: Image, image2: Image, points: np.ndarray, motion: np.ndarray
) -> np.ndarray:
    """Fit the motion to the points with the most texture, which are tracked from their predicted places."""
    grays = [cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2)]
    points = _sort_by_texture(camera, cv2.cornerMinEigenVal(grays[0], 5), points, motion)
    points, ends = _track(camera, grays, points[: 3 * TRACKED_POINTS : 3], motion)
    if len(points) >= MIN_TRACKED_POINTS:
        guess = cv2.Rodrigues(motion[:3, :3])[0], motion[:3, 3:].copy()
        fits, turn, shift, inliers = cv2.solvePnPRansac(
            points, ends, camera.intrinsics, np.zeros(4), *guess, True, 100, 1.0
        )
        if fits and len(inliers) >= MIN_TRACKED_POINTS:
            return rigid(cv2.Rodrigues(turn)[0], shift)
    warn(
        "too few lidar points could be tracked in a pair of images, so its poses are used without refinement"
    )
    return motion


def _is_off_the_rim(camera: _Camera, points: np.ndarray) -> np.ndarray:
    """Return False for the outermost points of an object. A beam that grazes it is drawn just beside it."""
    if not len(points):
        return np.zeros(0, bool)
    rows, columns = camera.pixels(points)
    hull = np.zeros(camera.size, np.uint8)
    cv2.fillConvexPoly(hull, cv2.convexHull(np.c_[columns, rows].astype(np.int32)), (1,))
    return np.asarray(cv2.erode(hull, camera.window(0.5))[rows, columns] > 0)


def _refine_vehicle(
    camera: _Camera, grays: list[np.ndarray], texture: np.ndarray, points: np.ndarray, motion: np.ndarray
) -> np.ndarray | None:
    """Return the shift in meters that fits a vehicle's motion to tracked points, or None if they disagree."""
    points = _sort_by_texture(camera, texture, points, motion)
    points, ends = _track(camera, grays, points[: min(len(points) // 2, TRACKED_POINTS)], motion)
    if len(points) < MIN_VEHICLE_POINTS:
        return None
    moved = transform(motion, points)

    def misses(shift: np.ndarray) -> np.ndarray:
        return np.concatenate([(camera.project(moved + shift) - ends).ravel(), shift / BOX_ERROR_M])

    shift = scipy.optimize.least_squares(misses, np.zeros(3), loss="soft_l1").x
    shift = scipy.optimize.least_squares(misses, shift, loss="cauchy", f_scale=0.5).x
    tolerance_px = 1 + 0.02 * np.linalg.norm(ends - camera.project(points), axis=1)
    confirming = (np.linalg.norm(camera.project(moved + shift) - ends, axis=1) < tolerance_px).sum()
    return shift if confirming >= max(MIN_VEHICLE_POINTS, len(points) / 4) else None


def _sort_by_texture(
    camera: _Camera, texture: np.ndarray, points: np.ndarray, motion: np.ndarray
) -> np.ndarray:
    """Return the points that stay in the image, from the most textured to the least."""
    points = points[camera.sees(transform(motion, points))]
    return np.asarray(points[np.argsort(-texture[camera.pixels(points)], kind="stable")])


def _track(
    camera: _Camera, grays: list[np.ndarray], points: np.ndarray, motion: np.ndarray
) -> tuple[np.ndarray, np.ndarray]:
    """Track points from their predicted places. Return those that were found, and their pixels in image 2."""
    starts, ends = (camera.project(cloud).astype(np.float32) for cloud in (points, transform(motion, points)))
    if not len(points):
        return points, ends
    tracked, status, _ = cv2.calcOpticalFlowPyrLK(
        grays[0], grays[1], starts, ends, winSize=(11, 11), maxLevel=2, flags=cv2.OPTFLOW_USE_INITIAL_FLOW
    )
    return points[status[:, 0] > 0], tracked[status[:, 0] > 0].astype(np.float32)


def _array(name: str, values: np.ndarray, shape: tuple[int, int]) -> np.ndarray:
    array = np.asarray(values, float)
    if array.ndim != 2 or array.shape[1] != shape[1] or shape[0] not in (-1, len(array)):
        raise ValueError(f"{name}: expected the shape {str(shape).replace('-1', 'N')}, got {array.shape}")
    return array


def _intrinsics(values: np.ndarray) -> np.ndarray:
    matrix = _array("intrinsics", values, (3, 3))
    if not (np.isfinite(matrix).all() and matrix[1, 1] > 0 and np.allclose(matrix[2, :2], 0, atol=1e-6)):
        raise ValueError(
            "intrinsics: expected the rows [fx 0 cx], [0 fy cy] and [0 0 1] with positive focal lengths; "
            "transpose a matrix from MATLAB"
        )
    return matrix


def _motion_to(name: str, pose: np.ndarray, pose1: np.ndarray) -> np.ndarray:
    """Return the transform from the coordinates of camera 1 to those of the camera with another pose."""
    motion = np.linalg.solve(_pose(name, pose), pose1)
    if np.linalg.det(motion) < 0:
        mirrored = "pose1" if np.linalg.det(pose1) < 0 else name
        raise ValueError(f"{mirrored}: is a reflection, not a rigid transform: check the signs of its axes")
    return motion


def _pose(name: str, values: np.ndarray) -> np.ndarray:
    pose = _array(name, values, (4, 4))
    is_rotation = np.allclose(pose[:3, :3] @ pose[:3, :3].T, np.eye(3), atol=1e-3)
    if not (is_rotation and np.isfinite(pose).all() and np.allclose(pose[3], (0, 0, 0, 1))):
        raise ValueError(f"{name}: expected a rigid camera-to-world transform whose last row is 0 0 0 1")
    return pose
