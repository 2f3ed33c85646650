"""Rebuild the flow of KITTI 2012's static scenes from its laser disparity and a fitted camera motion.

    python -m benchmarks.tools.rebuild_kitti2012 KITTI2012/training OUT/training [--pairs 0 3 6]

The source needs the folders `image_0`, `disp_noc` and `calib`. By default, the 64 pairs of the manual's
tables are rebuilt. The result is not KITTI's ground truth. Only the six parameters of the camera's motion
are fitted, without a network, DIS or semraft's geometry. If the source has `flow_occ`, the printed table
compares the result with it.
"""

import argparse
import shutil
from dataclasses import dataclass
from pathlib import Path

import cv2
import numpy as np
from benchmarks.results.tables import format_cell, print_header, print_row
from scipy.ndimage import distance_transform_edt
from scipy.optimize import least_squares

import semraft
from semraft.sample import Flow, Mask

MANUAL_PAIRS = sorted({*range(0, 194, 3), 151} - {45, 174})
INPUTS = ("image_0/{}_10.png", "image_0/{}_11.png", "disp_noc/{}_10.png", "calib/{}.txt")
MAX_GAP_PX = 2
"""A keypoint must be closer than this to a laser point."""
MATCH_RATIO = 0.75
RANSAC_ERROR_PX = 1.5
CAUCHY_SCALE_PX = 0.3
MAX_CORRECTION_PX = 3
MARGIN_PX = 8
TRACKING_ROUNDS = 2
Pose = np.ndarray
"""The motion of static points: a rotation vector in radians, and then a translation in meters."""


@dataclass(frozen=True)
class Pair:
    """Two gray frames, and the geometry of the first.

    Attributes:
        depth_m: The depth of the laser point that is nearest to each pixel.
        gap_px: The distance to that point.
    """

    image1: np.ndarray
    image2: np.ndarray
    intrinsics: np.ndarray
    depth_m: np.ndarray
    gap_px: np.ndarray

    @property
    def pixels(self) -> np.ndarray:
        return np.dstack(np.indices(self.image1.shape, float)[::-1])

    def lift(self, pixels: np.ndarray, depth_m: np.ndarray) -> np.ndarray:
        """Return the 3D points that these pixels show."""
        rays = np.insert(pixels, 2, 1, axis=-1) @ np.linalg.inv(self.intrinsics).T
        return rays * depth_m[..., None]

    def project(self, pose: Pose, points: np.ndarray) -> np.ndarray:
        """Return the pixels at which frame 2 shows these 3D points."""
        seen = (points @ cv2.Rodrigues(pose[:3])[0].T + pose[3:]) @ self.intrinsics.T
        return seen[..., :2] / seen[..., 2:]

    def find_targets(self, pose: Pose) -> np.ndarray:
        """Return the position in frame 2 of each pixel of frame 1."""
        return self.project(pose, self.lift(self.pixels, self.depth_m))

    def is_inside(self, pixels: np.ndarray, margin_px: int = 0) -> Mask:
        last = np.array(self.image1.shape[::-1]) - 1
        return ((pixels >= margin_px) & (pixels <= last - margin_px)).all(axis=-1)


def list_inputs(source: Path, name: str) -> list[Path]:
    return [source / pattern.format(name) for pattern in INPUTS]


def read_pair(source: Path, name: str) -> Pair:
    *frames, disparity_file, calibration = list_inputs(source, name)
    image1, image2 = (cv2.imread(str(file), cv2.IMREAD_GRAYSCALE) for file in frames)
    disparity_px = cv2.imread(str(disparity_file), cv2.IMREAD_UNCHANGED) / 256
    _, *numbers = calibration.read_text("utf-8").splitlines()[1].split()
    right_projection = np.array(numbers, float).reshape(3, 4)
    gap_px, nearest = distance_transform_edt(disparity_px == 0, return_indices=True)
    depth_m = -right_projection[0, 3] / disparity_px[tuple(nearest)]
    return Pair(image1, image2, right_projection[:, :3].copy(), depth_m, gap_px)


def sample_nearest(values: np.ndarray, pixels: np.ndarray) -> np.ndarray:
    x, y = np.rint(pixels).astype(int).T
    return values[y, x]


def fit_pose(pair: Pair, start: Pose, points: np.ndarray, seen: np.ndarray) -> Pose:
    """Minimize the robust reprojection error of 3D points that frame 2 shows at the pixels `seen`."""

    def residuals(pose: Pose) -> np.ndarray:
        return (pair.project(pose, points) - seen).ravel()

    return least_squares(residuals, start, loss="cauchy", f_scale=CAUCHY_SCALE_PX).x


def estimate_pose(pair: Pair) -> Pose:
    """Estimate the pose from SIFT matches."""
    sift = cv2.SIFT.create(contrastThreshold=0.02)
    keypoints1, descriptors1 = sift.detectAndCompute(pair.image1, np.uint8(pair.gap_px < MAX_GAP_PX))
    keypoints2, descriptors2 = sift.detectAndCompute(pair.image2, None)
    candidates = cv2.BFMatcher().knnMatch(descriptors1, descriptors2, k=2)
    matches = [best for best, second in candidates if best.distance < MATCH_RATIO * second.distance]
    starts = np.array([keypoints1[match.queryIdx].pt for match in matches])
    ends = np.array([keypoints2[match.trainIdx].pt for match in matches])
    points = pair.lift(starts, sample_nearest(pair.depth_m, starts))
    _, rotation, translation, _ = cv2.solvePnPRansac(
        points, ends, pair.intrinsics, None, iterationsCount=500, reprojectionError=RANSAC_ERROR_PX
    )
    return fit_pose(pair, np.append(rotation, translation), points, ends)


def high_pass(image: np.ndarray) -> np.ndarray:
    return np.uint8(np.clip(128.0 + image - cv2.GaussianBlur(np.float32(image), (0, 0), 6), 0, 255))


def refine_pose(pair: Pair, pose: Pose) -> Pose:
    """Refine a pose with tracked corners. Frame 2 is warped back first, which removes the change of scale."""
    corners = cv2.goodFeaturesToTrack(pair.image1, 3000, 0.001, 7, mask=np.uint8(pair.gap_px == 0))[:, 0]
    targets = np.float32(pair.find_targets(pose))
    warped = cv2.remap(pair.image2, targets, None, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE)
    tracked, is_found, _ = cv2.calcOpticalFlowPyrLK(
        high_pass(pair.image1), high_pass(warped), corners, None, winSize=(13, 13), maxLevel=1
    )
    is_kept = is_found.ravel() > 0
    is_kept &= pair.is_inside(sample_nearest(targets, corners), MARGIN_PX)
    is_kept &= np.linalg.norm(tracked - corners, axis=1) < MAX_CORRECTION_PX
    depth_m = sample_nearest(pair.depth_m, corners[is_kept])
    seen = pair.project(pose, pair.lift(tracked[is_kept], depth_m))
    return fit_pose(pair, pose, pair.lift(corners[is_kept], depth_m), seen)


def rebuild_flow(pair: Pair) -> Flow:
    pose = estimate_pose(pair)
    for _ in range(TRACKING_ROUNDS):
        pose = refine_pose(pair, pose)
    return np.float32(pair.find_targets(pose) - pair.pixels)


def write_pair(source: Path, out: Path, name: str) -> float | None:
    """Write a pair's frames and flow. Return the EPE against KITTI's own flow, if the source has it."""
    pair = read_pair(source, name)
    flow = rebuild_flow(pair)
    valid = pair.gap_px == 0
    masks = {"flow_occ": valid, "flow_noc": valid & pair.is_inside(pair.pixels + flow)}
    for folder in ("image_0", *masks):
        (out / folder).mkdir(parents=True, exist_ok=True)
    for frame in list_inputs(source, name)[:2]:
        shutil.copy(frame, out / "image_0")
    for folder, mask in masks.items():
        semraft.write_flow(out / folder / f"{name}_10.png", flow, mask, encoding="kitti")
    reference = source / "flow_occ" / f"{name}_10.png"
    if not reference.exists():
        return None
    true_flow, is_known = semraft.read_flow(reference, encoding="kitti")
    return semraft.evaluate_flow(flow, true_flow, valid & is_known)["epe"]


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("source", type=Path)
    parser.add_argument("out", type=Path)
    parser.add_argument("--pairs", type=int, nargs="+", default=MANUAL_PAIRS, help="The pairs' numbers.")
    options = parser.parse_args(arguments)
    names = [f"{number:06d}" for number in options.pairs]
    if options.out.exists():
        parser.error(f"{options.out} exists. Name a new folder, so that no ground truth is replaced.")
    if missing := [file for name in names for file in list_inputs(options.source, name) if not file.exists()]:
        parser.error(f"{missing[0]} is missing. Name KITTI 2012's folder `training`, with its calibration.")
    print_header("pair", "EPE against KITTI's flow, px")
    for name in names:
        print_row(name, format_cell(write_pair(options.source, options.out, name), ".2f"))


if __name__ == "__main__":
    main()
