"""Score the depth and the bare road of drives without labels, for benchmarks/results/drives.md.

    python -m benchmarks.results.depth --data FOLDER [--fast] [--parts road lane jam sky lidar ...]

FOLDER holds `dashcams`, `jam` and `kitti_raw`. Each part runs `semraft predict` and reads its files. KITTI's
drives get their intrinsics and height, and the dashcam clips get no camera. The part `vehicles` runs no
prediction, and checks the ground truth of the dataset `kitti-raw-moving`.

On three synthetic drives, 91 to 96 % of the points within 50 m get a depth, with a median error of 3.5 to 3.7
%. The difficult cases give these results with `--fast`:

- In drive 0009, 2.3 % of the sky wrongly gets a depth below 50 m.
- In a traffic jam, the depth of the car ahead is NaN, as intended.
- In the clip `freeway`, no region outside the vehicles is marked as moving.
- In the clip `reflections`, starting at frame 398, the flow of the near lane has an error of 2.8 %.
- In the dataset `kitti-raw-moving`, the ground-truth flow of moving vehicles differs from the motion of
  tracked corners by a median of 0.24 px.
"""

import argparse
import tempfile
import warnings
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import cv2
import numpy as np
import scipy
import torch
from benchmarks.results.camera import KINDS, KITTI_HEIGHT_M, KITTI_RATE, kitti_drives, read_folder
from benchmarks.results.drives import compress, decode
from benchmarks.results.objects import read_rows
from benchmarks.results.tables import print_header, print_row
from benchmarks.tools.assumed_scale import trusting_assumed_camera
from benchmarks.tools.footage import drive

import semraft
from semraft.data.datasets.kitti_raw import IMAGES, RawDrive
from semraft.data.frames import WHOLE, Cut
from semraft.inference.estimator.tracking.tracker import MIN_REGION_FRAC
from semraft.sample import Image
from semraft.sample.geometry.sizes import scaling, shrink

SHADOW_FRAC = 0.25
"""A vehicle's box is widened by this fraction of its height, because its shadow moves with it."""
LANE_PAIRS = range(398, 418)
NEAR_LANE = np.array([[210, 235], [400, 235], [430, 285], [120, 285]])
"""The outline of the near lane in these pairs of `reflections`, below the mirrored dashboard."""
HALF = (188, 621)
RIGHT_FRAC, NEAR_SKY_M = 0.3, 50
SEED, SIZE, FRAMES = 2, (216, 384), 21


@trusting_assumed_camera()
def predict(options: argparse.Namespace, source: Path, kind: str, cut: Cut = WHOLE, **camera) -> list[Path]:
    """Run a job that writes one format, and return its files in the order of the pairs."""
    out = Path(tempfile.mkdtemp(prefix=f"{kind}-", dir=options.out))
    semraft.predict_files(
        semraft.load(), source, out, formats=[kind], cut=cut, fast=options.fast, workers=1, **camera
    )
    return sorted(out.glob("*_moving.png" if kind == "moving" else "*.npy"))


def predict_depths(options: argparse.Namespace, frames: Sequence[Image], **camera) -> np.ndarray:
    """Return the depths of a job on some frames."""
    with tempfile.TemporaryDirectory() as folder:
        for number, frame in enumerate(frames):
            cv2.imwrite(f"{folder}/{number:06d}.png", frame[..., ::-1])
        return np.array([np.load(path) for path in predict(options, Path(folder), "depth", **camera)])


def predict_halved(options: argparse.Namespace, frames: Sequence[Image]) -> np.ndarray:
    """Return the depths of frames of KITTI that were reduced to `HALF` and went through H.264."""
    intrinsics = scaling(frames[0].shape, HALF) @ RawDrive(kitti_drives(options.data)["0009"]).intrinsics
    # H.264 needs an even width.
    halved = compress([shrink(frame, HALF)[:, :-1].copy() for frame in frames], quality=17)
    return predict_depths(
        options, halved, intrinsics=intrinsics, camera_height=KITTI_HEIGHT_M, frames_per_s=KITTI_RATE
    )


def road(options: argparse.Namespace) -> None:
    """Count the frames of `freeway` in which a region outside the vehicles' boxes is marked as moving."""
    rows, boxes = read_rows(options.data / "dashcams/freeway_vehicles.csv")
    labeled = np.array([int(row["frame"]) for row in rows])
    margins = SHADOW_FRAC * (boxes[:, 3] - boxes[:, 1])
    boxes = np.rint(boxes + margins[:, None] * [-1, -1, 1, 1]).astype(int).clip(0)
    areas = []
    for frame, path in enumerate(predict(options, options.data / "dashcams/freeway.mp4", "moving")):
        moving = cv2.imread(str(path), cv2.IMREAD_GRAYSCALE)
        # Only every tenth frame has boxes, so the boxes of the two nearest such frames count.
        nearest = sorted(set(labeled), key=lambda other: abs(other - frame))[:2]
        for left, top, right, bottom in boxes[np.isin(labeled, nearest)]:
            moving[top:bottom, left:right] = 0
        areas.append(cv2.connectedComponentsWithStats(moving)[2][1:, cv2.CC_STAT_AREA].max(initial=0))
    wrong = np.flatnonzero(np.array(areas) >= MIN_REGION_FRAC * moving.size)
    print(f"\nfreeway, frames with a moving region outside the vehicles: {len(wrong)} of {len(areas)}")
    print(f"they are {wrong.tolist()}, and the largest region has {max(areas)} px")


def level_road_flow(size: tuple[int, ...], focus_x: float, focus_y: float, rate: float) -> np.ndarray:
    """Return the flow of a level road, whose points approach by `rate` for each row below the focus."""
    offsets = np.dstack(np.indices(size)[::-1]) - (focus_x, focus_y)
    approach = (rate * offsets[..., 1:]).clip(0, 0.9)
    return (offsets * approach / (1 - approach)).astype(np.float32)


def fit_lane_flow(frames: Sequence[Image]) -> np.ndarray:
    """Return the flow of the level road that aligns the dashes best, at one speed for all frames."""
    grays = np.array(
        [cv2.GaussianBlur(cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY), (0, 0), 1) for frame in frames]
    )
    marks = (grays - np.median(grays, axis=0)).clip(0).astype(np.float32)  # The reflections stay in place.
    height, width = size = grays.shape[1:]
    pixels = np.dstack(np.indices(size, np.float32)[::-1])
    # The dashes are followed from above the near lane into it.
    rows = slice(NEAR_LANE[0, 1] - 25, NEAR_LANE[0, 1] + 15)
    columns = slice(NEAR_LANE[3, 0], NEAR_LANE[2, 0])

    def mismatch(values: Sequence[float]) -> float:
        targets = (pixels + level_road_flow(size, *values))[rows, columns]
        pairs = [
            (first[rows, columns], cv2.remap(second, targets, None, 1)) for first, second in pairwise(marks)
        ]
        return -np.corrcoef(np.swapaxes(pairs, 0, 1).reshape(2, -1))[0, 1]

    starts = [(width / 2, height / 2, rate) for rate in np.geomspace(5e-4, 8e-3, 12)]
    optimum = scipy.optimize.minimize(mismatch, min(starts, key=mismatch), method="Nelder-Mead")
    return level_road_flow(size, *optimum.x)


def lane(options: argparse.Namespace) -> None:
    """Score the flow of the near lane in the first pairs of a job that starts below a reflection."""
    video = options.data / "dashcams/reflections.mp4"
    truth = fit_lane_flow(decode(str(video))[LANE_PAIRS.start : LANE_PAIRS.stop + 1])
    is_lane = cv2.fillConvexPoly(np.zeros(truth.shape[:2], np.uint8), NEAR_LANE, 1) > 0
    paths = predict(options, video, "npy", Cut(LANE_PAIRS.start, LANE_PAIRS.start + 32))
    misses = [np.linalg.norm((np.load(path) - truth)[is_lane], axis=1) for path in paths[: len(LANE_PAIRS)]]
    errors = np.mean(misses, axis=1) / np.linalg.norm(truth[is_lane], axis=1).mean()
    print(f"\nreflections, error of the near lane's flow: mean {errors.mean():.1%}, worst {errors.max():.1%}")


def jam(options: argparse.Namespace) -> None:
    """Score the depth on the rear of the car ahead, which looks like a static thing farther away."""
    depths = predict_halved(options, read_folder(options.data / "jam/frames")[:31])
    # The lidar is 0.27 m behind the camera.
    truths = np.loadtxt(options.data / "jam/car_ahead.csv", delimiter=",", skiprows=1)[:, 1] - 0.27
    errors = []
    for frame, (depth, truth) in enumerate(zip(depths, truths, strict=False)):
        rear = np.array([[-25, 35], [25, 60]]) * 6.17 / truth + (313 + 0.3 * frame, 86)
        (left, top), (right, bottom) = rear.astype(int)
        errors += list(np.abs(depth[top:bottom, left:right] / truth - 1).ravel())
    right, missing = np.mean(np.less(errors, RIGHT_FRAC)), np.isnan(errors).mean()
    print(f"\njam, the car ahead: {right:.1%} within {RIGHT_FRAC:.0%}, and {missing:.1%} NaN")


def sky(options: argparse.Namespace) -> None:
    """Score the depth of the sky of drive 0009, which is found by its color."""
    frames = read_folder(kitti_drives(options.data)["0009"] / IMAGES)[:21]
    depths_m = []
    for frame, depth in zip(frames, predict_halved(options, frames), strict=False):
        top = shrink(frame, HALF)[:50, :-1]
        is_bright = np.pad((top[..., 2] > 235) & (top[..., 1] > 215), ((0, 1), (0, 0)))
        depths_m += list(depth[:51][cv2.erode(np.uint8(is_bright), np.ones((7, 7))) > 0])
    near, missing = np.mean(np.less(depths_m, NEAR_SKY_M)), np.isnan(depths_m).mean()
    print(f"\n0009, the sky: {near:.1%} nearer than {NEAR_SKY_M} m, and {missing:.1%} NaN")


def print_depth_header() -> None:
    print_header("drive", "points with a depth", "median error", f"off by more than {RIGHT_FRAC:.0%}")


def print_depth_row(name: str, ratios: Sequence[np.ndarray]) -> None:
    """Print the figures of depths that were divided by their true values."""
    errors = np.abs(np.concatenate(ratios) - 1)
    known = errors[np.isfinite(errors)]
    figures = len(known) / len(errors), np.median(known), np.mean(known > RIGHT_FRAC)
    print_row(name, *(f"{figure:.1%}" for figure in figures))


def lidar(options: argparse.Namespace) -> None:
    """Score the depth of every fourth pair at the lidar's static points, which `kitti-raw` marks as valid."""
    print_depth_header()
    for name, folder in kitti_drives(options.data).items():
        truth, dataset = RawDrive(folder), semraft.open_dataset("kitti-raw", folder)
        camera = {"intrinsics": truth.intrinsics, "camera_height": KITTI_HEIGHT_M, "frames_per_s": KITTI_RATE}
        ratios = []
        for number, path in list(enumerate(predict(options, folder / IMAGES, "depth", **camera)))[::4]:
            depth, points = np.load(path), truth.scan(number)
            points = points[points[:, 2] > 1]
            points = points[np.argsort(-points[:, 2])]  # The nearest point of a pixel is written last.
            x, y = np.rint(truth.intrinsics[:2] @ points.T / points[:, 2]).astype(int)
            is_inside = (x >= 0) & (x < depth.shape[1]) & (y >= 0) & (y < depth.shape[0])
            depth_m = np.full_like(depth, np.inf)
            depth_m[y[is_inside], x[is_inside]] = points[is_inside, 2]
            ratios.append((depth / depth_m)[dataset[number].valid])
        print_depth_row(name, ratios)


def synthetic(options: argparse.Namespace) -> None:
    """Score all static pixels within 50 m, also the facades and trees that a lidar does not reach."""
    print_depth_header()
    for index, (name, footage) in enumerate(KINDS.items()):
        if name not in ("town", "highway", "turn"):
            continue
        pairs = list(drive(SEED, index, SIZE, "val", frames=FRAMES, footage=footage))
        depths = predict_depths(
            options,
            compress([pairs[0].sample.image1, *(pair.sample.image2 for pair in pairs)], quality=23),
            intrinsics=pairs[0].intrinsics,
            camera_height=1 / np.linalg.norm(pairs[0].road_plane),
            frames_per_s=footage.frames_per_s,
        )
        ratios = [
            (depth * pair.inverse_depth)[(pair.inverse_depth > 1 / 50) & ~pair.sample.moving1]
            for depth, pair in zip(depths, pairs, strict=True)
        ]
        print_depth_row(f"synthetic {name}", ratios)


def track_corners(image1: Image, image2: Image, mask: np.ndarray) -> tuple[tuple, np.ndarray]:
    """Return the rows and columns of the corners in a mask that can be tracked both ways, and their flow."""
    first, second = (cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (image1, image2))
    starts = cv2.goodFeaturesToTrack(first, 300, 0.01, 4, mask=np.uint8(mask))
    if starts is None:
        return ([], []), np.zeros((0, 2))
    ends, is_found, _ = cv2.calcOpticalFlowPyrLK(first, second, starts, None, winSize=(15, 15), maxLevel=4)
    back, is_back, _ = cv2.calcOpticalFlowPyrLK(second, first, ends, None, winSize=(15, 15), maxLevel=4)
    is_kept = (is_found & is_back & (np.linalg.norm(back - starts, axis=2) < 0.3))[:, 0] > 0
    return tuple(starts[is_kept, 0].astype(int).T[::-1]), (ends - starts)[is_kept, 0]


def vehicles(options: argparse.Namespace) -> None:
    """Compare the flow that `kitti-raw-moving` gives to moving vehicles with tracked corners."""
    print_header("motion of the vehicles", "corners", "median distance, px", "over 3 px")
    for name, refine in (("their boxes alone", False), ("kitti-raw-moving", True)):
        distances = []
        for folder in kitti_drives(options.data).values():
            truth = RawDrive(folder)
            for number, images in enumerate(pairwise(read_folder(folder / IMAGES))):
                flow, valid = truth.vehicle_flow(number, *images, refine)
                places, tracked = track_corners(*images, valid)
                distances += list(np.linalg.norm(flow[places] - tracked, axis=1))
        far = np.mean(np.greater(distances, 3))
        print_row(name, len(distances), f"{np.median(distances):.2f}", f"{far:.1%}")


def main() -> None:
    """Print the figures of the chosen parts."""
    parts = {part.__name__: part for part in (road, lane, jam, sky, lidar, synthetic, vehicles)}
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--out", type=Path, help="existing folder that keeps the jobs' files")
    parser.add_argument("--fast", action="store_true", help="score the fast pipeline")
    parser.add_argument("--parts", nargs="+", choices=parts, default=list(parts))
    options = parser.parse_args()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    cv2.setNumThreads(1)
    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory() as temporary:
        options.out = options.out or Path(temporary)
        for name in options.parts:
            parts[name](options)


if __name__ == "__main__":
    main()
