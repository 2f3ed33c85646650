"""Score the camera's state on real and synthetic drives, for benchmarks/results/drives.md.

    python -m benchmarks.results.camera real --data FOLDER [--plot speeds.png]
    python -m benchmarks.results.camera steps [--seed N]

`real` needs `kitti_raw`, `kitti_odometry_01`, `dashcams`, `jam`, `drives` and `cameras` in FOLDER.
`steps` renders drives, compresses them with H.264, and turns off one step at a time.

The dashcam clips `city`, `night`, `reflections` and `rain` have no ground truth. It is known only that the
car never stops (model-labelled). The clips allow these checks:

- `rain` gets no speed. In the other three clips, each of the first 480 pairs gets a speed, and the
  acceleration never exceeds 1 g.
- The lane markings of successive frames should align better at the estimated speed than at a speed that
  differs by 25 to 50 %. In these three clips, this is true in 97 to 100 % of the half-second intervals. In
  the clip `hills`, with an assumed lens, it is true in 79 %.

Stop detection is tested on three cameras of KITTI and DDAD that are stationary beside moving traffic. The
stop is detected in 17 of their 18 pairs, which get the status `standing`.
"""

import argparse
import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from benchmarks.results.real_pairs import read_video

os.environ.setdefault("OMP_NUM_THREADS", "1")

import cv2
import numpy as np
import torch
from benchmarks.results.drives import compress, solve, to_pairs
from benchmarks.results.tables import print_header, print_row
from benchmarks.tools.footage import Dashcam, DrivePair, Footage, Motion, drive

import semraft
from semraft.data.datasets import kitti_raw
from semraft.data.files.pictures import read_image
from semraft.inference.estimator.camera.follower import CameraFollower
from semraft.inference.estimator.camera.road import road_homography
from semraft.inference.estimator.camera.state import Step
from semraft.inference.estimator.hints import RoadMotion
from semraft.inference.stream.options import StreamOptions
from semraft.sample import Image
from semraft.sample.geometry.lens import CAMERA_HEIGHT_M

KITTI_HEIGHT_M, KITTI_RATE = 1.65, 10.0
DASHCAM_FRAMES, GRAVITY = 481, 9.81
SIZE, FRAMES = (216, 384), 41
KINDS = {
    "town": Footage(frames_per_s=10.0),
    "highway": Footage(
        motion=Motion(speed=30.0), frames_per_s=30.0, flat_asphalt=True, dashcam=Dashcam(hood=True, text=True)
    ),
    "night": Footage(
        motion=Motion(speed=22.0), frames_per_s=30.0, flat_asphalt=True, condition="night", plain_sky=True
    ),
    "drops": Footage(
        motion=Motion(speed=25.0),
        frames_per_s=30.0,
        flat_asphalt=True,
        plain_sky=True,
        dashcam=Dashcam(drops=400),
    ),
    "reflections": Footage(
        motion=Motion(speed=25.0),
        frames_per_s=25.0,
        flat_asphalt=True,
        dashcam=Dashcam(hood=True, reflections=0.35),
    ),
    "stop": Footage(motion=Motion(speed=7.0, acceleration=-3.5), frames_per_s=15.0),
    "turn": Footage(motion=Motion(speed=8.0, turn_rate=0.3), frames_per_s=10.0),
    "slope": Footage(motion=Motion(slope=0.06), frames_per_s=10.0),
}
STEPS = {
    "none": {},
    "ratio of the corners' depths": {
        "semraft.inference.estimator.camera.state.distance_ratio": lambda *_: None
    },
    "the corners' term of the likelihood": {
        "semraft.inference.estimator.camera.odometry.Odometry.lowest_level": lambda _: 1e-4
    },
    "road tilt": {"semraft.inference.estimator.camera.road.Tilt.corrected": lambda tilt, *_: tilt},
    "heading from lane lines": {
        "semraft.inference.estimator.camera.heading.find_lane_direction": lambda *_: None
    },
    "fixed parts": {
        "semraft.inference.estimator.camera.fixed_parts.find_fixed_parts": lambda _, __, before, ___: before
    },
    "road behind reflections": {"semraft.inference.estimator.camera.state.find_veiled_road": lambda *_: None},
    "depth propagation": {
        "semraft.inference.estimator.history.use_known_depth": lambda _, scene, *__: (scene, None)
    },
    "confirmation of moving regions": {
        "semraft.inference.estimator.step.confirm_moving": lambda _, scene, *__: scene
    },
}
"""What replaces a function to turn each step off."""


class Clip(NamedTuple):
    frames: list[Image]
    rate: float
    intrinsics: np.ndarray | None = None
    height_m: float = CAMERA_HEIGHT_M
    poses: np.ndarray | None = None
    """The map from each camera's coordinates to the world's."""


def follow(clip: Clip) -> list[Step]:
    """Follow the camera's state through a clip as a job does, without the flow."""
    pairs = to_pairs(clip.frames, clip.rate)
    learner = CameraFollower(intrinsics=clip.intrinsics, height_m=clip.height_m)
    learner.warm_up(pairs)
    return [learner.observe(pair.image1, pair.image2, True, pair.duration_s) for pair in pairs]


def speeds_of(steps: Sequence[Step]) -> np.ndarray:
    """Return each pair's speed and its standard deviation, or NaN."""
    return np.array([(step.travel.speed_m_s, step.travel.speed_std_m_s) for step in steps], float).T


def read_folder(folder: Path) -> list[Image]:
    return [read_image(path) for path in sorted(folder.glob("*.[jp][pn]g")) if path.stem != "ego"]


def kitti_drives(data: Path) -> dict[str, Path]:
    return {folder.name.split("_")[-2]: folder for folder in sorted(data.glob("kitti_raw/*/*_sync"))}


def kitti_clips(data: Path) -> Iterator[tuple[str, Clip]]:
    for name, folder in kitti_drives(data).items():
        truth, frames = kitti_raw.RawDrive(folder), read_folder(folder / "image_02/data")
        poses = [np.eye(4)]
        for number, images in enumerate(pairwise(frames)):
            poses.append(poses[-1] @ np.linalg.inv(truth.flow(number, *images).motion))
        yield name, Clip(frames, KITTI_RATE, truth.intrinsics, KITTI_HEIGHT_M, np.array(poses)[:, :3])
    yield "turn", read_turn(data)


def read_turn(data: Path) -> Clip:
    folder = data / "kitti_odometry_01"
    intrinsics = np.loadtxt(folder / "calib.txt", usecols=range(1, 13))[0].reshape(3, 4)[:, :3]
    poses = np.loadtxt(folder / "poses.txt").reshape(-1, 3, 4)
    return Clip(read_folder(folder / "image_0"), KITTI_RATE, intrinsics, KITTI_HEIGHT_M, poses)


def score_kitti(data: Path, curves: dict[str, np.ndarray]) -> None:
    print_header(
        "drive",
        "speed: median error; 90th percentile, %",
        "within two standard deviations, %",
        "rotation, degrees",
        "end of the path, %",
    )
    for name, clip in kitti_clips(data):
        steps, poses = follow(clip), clip.poses
        truth = clip.rate * np.linalg.norm(np.diff(poses[:, :, 3], axis=0), axis=1)
        speeds, stds = speeds_of(steps)
        errors, pose, angles = 100 * np.nan_to_num(np.abs(speeds / truth - 1), nan=1), np.eye(4), []
        for step, (before, after) in zip(steps, pairwise(poses), strict=True):
            motion = np.eye(4)
            if camera := step.travel.camera:
                motion[:3] = np.c_[camera.rotation, camera.translation * (step.travel.distance_m or 0)]
            pose = pose @ np.linalg.inv(motion)
            angles.append(np.linalg.norm(cv2.Rodrigues(motion[:3, :3] @ before[:, :3].T @ after[:, :3])[0]))
        miss = np.linalg.norm(pose[:3, 3] - poses[0, :, :3].T @ (poses[-1, :, 3] - poses[0, :, 3]))
        print_row(
            name,
            f"{np.median(errors):.1f}; {np.quantile(errors, 0.9):.1f}",
            f"{100 * np.mean(np.abs(speeds - truth) <= 2 * stds):.0f}",
            f"{np.degrees(np.median(angles)):.3f}",
            f"{100 * miss * clip.rate / truth.sum():.1f}",
        )
        curves[name] = np.stack([speeds, truth])


def count_aligned(frames: Sequence[Image], steps: Sequence[Step], window: int) -> float:
    """Return the percentage of the windows in which the lane's marks align best at the reported speed.

    Its rivals are a quarter and a half slower, and a third and a half faster.
    """
    grays = [cv2.GaussianBlur(cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY), (0, 0), 1) for frame in frames]
    marks = [cv2.morphologyEx(gray, cv2.MORPH_TOPHAT, np.ones((1, 21), np.uint8)) for gray in grays]
    (height, width), wins, rows = grays[0].shape, [], np.indices(grays[0].shape)[0]
    for start in range(0, len(steps) - window + 1, window):
        votes = np.zeros(5)
        for number in range(start, start + window):
            if not (steps[number].travel.speed_m_s and (road := steps[number].hints.road)):
                continue
            x, y = road.camera.focus_of_expansion
            first, second = (image.astype(np.float32) for image in marks[number : number + 2])
            in_lane = (rows > y + 0.08 * height) & (np.abs(np.arange(width) - x) < 1.8 * (rows - y))
            count, parts = cv2.connectedComponents(
                cv2.dilate(np.uint8((second > 15) & in_lane), np.ones((9, 9)))
            )
            warps = (
                road_homography(RoadMotion(road.camera, factor * road.plane))
                for factor in (1, 0.5, 0.75, 1.33, 1.5)
            )
            guesses = [*(cv2.warpPerspective(first, warp, (width, height)) for warp in warps), first]
            misses = np.array(
                [
                    np.bincount(parts.ravel(), np.square(guess - second).ravel(), count)[1:]
                    for guess in guesses
                ]
            )
            # A bright part votes if a road explains most of its change, unlike traffic and reflections.
            votes += np.bincount(
                misses[:5].argmin(axis=0)[misses[:5].min(axis=0) < 0.25 * misses[5]], minlength=5
            )
        if votes.sum() >= 3:
            wins.append(votes.argmax() == 0)
    return 100 * np.mean(wins) if wins else np.nan


def score_dashcams(data: Path, curves: dict[str, np.ndarray]) -> None:
    print_header(
        "clip",
        "pairs without a speed, %",
        "stationary, %",
        "half seconds above 1 g, %",
        "half seconds whose marks align, %",
    )
    for path in sorted(data.glob("dashcams/*.mp4")):
        frames, rate = read_video(path, 0, DASHCAM_FRAMES)
        for first in (0, 398) if path.stem in ("city", "reflections") else (0,):
            steps, half = follow(Clip(frames[first:], rate)), round(rate / 2)
            speeds, name = speeds_of(steps)[0], path.stem + (f" from frame {first}" if first else "")
            is_sudden = np.abs(speeds[half:] - speeds[:-half]) * rate / half > GRAVITY
            shares = (f"{100 * flags.mean():.1f}" for flags in (np.isnan(speeds), speeds == 0, is_sudden))
            print_row(name, *shares, f"{count_aligned(frames[first:], steps, half):.0f}".replace("nan", ""))
            curves[name] = speeds[None]


def score_stationary(data: Path, curves: dict[str, np.ndarray]) -> None:
    crossing = read_folder(data / "drives/crossing")
    speeds = {
        "crossing": np.concatenate(
            [
                speeds_of(follow(Clip(crossing[first : first + 2], KITTI_RATE)))[0]
                for first in range(0, len(crossing), 2)
            ]
        ),
        "DDAD": speeds_of(follow(Clip(read_folder(data / "cameras/ddad_standing_front_left"), 10.0)))[0],
    }
    curves["jam"] = speeds_of(follow(Clip(read_folder(data / "jam/frames"), KITTI_RATE)))[:1]
    print_header("stationary camera", "pairs detected as stationary")
    for name, values in (speeds | {"jam, from frame 53": curves["jam"][0, 53:]}).items():
        print_row(name, f"{(values == 0).sum()} of {len(values)}")


def plot(curves: dict[str, np.ndarray], path: Path) -> None:
    """Draw each clip's speed over its pairs in black, and the ground truth in red."""
    panels = []
    for name, rows in curves.items():
        panel, top = np.full((120, 960, 3), 255, np.uint8), 1.2 * np.nanmax(np.r_[rows.ravel(), 1])
        for values, color in zip(rows, ((0, 0, 0), (0, 0, 255)), strict=False):
            for i in np.flatnonzero(np.isfinite(values)):
                cv2.circle(
                    panel, (round(960 * i / len(values)), round(115 - 115 * values[i] / top)), 1, color, -1
                )
        panel[-1] = 128
        panels.append(cv2.putText(panel, f"{name}, 0 to {top:.0f} m/s", (5, 14), 0, 0.45, (160, 80, 0)))
    cv2.imwrite(str(path), np.vstack(panels))


def render(seed: int) -> Iterator[tuple[Clip, list[DrivePair]]]:
    for index, footage in enumerate(KINDS.values()):
        pairs = list(drive(seed, index, SIZE, "val", frames=FRAMES, footage=footage))
        frames = compress([pairs[0].sample.image1, *(pair.sample.image2 for pair in pairs)], quality=28)
        height_m = float(1 / np.linalg.norm(pairs[0].road_plane))
        yield Clip(frames, footage.frames_per_s, pairs[0].intrinsics, height_m), pairs


def score_steps(seed: int) -> None:
    drives = list(render(seed))
    print_header(
        "step turned off",
        "speed, mean error, %",
        "pairs without a speed, %",
        "EPE / Fl",
        "static pixels marked as moving, %",
    )
    for name, replaced in STEPS.items():
        errors, flows = [], []
        with ExitStack() as stack:
            for target, replacement in replaced.items():
                stack.enter_context(patch(target, replacement))
            for clip, pairs in drives:
                truth = np.array([clip.rate * np.linalg.norm(pair.translation_m) for pair in pairs])
                errors += [np.abs(speeds_of(follow(clip))[0] - truth) / np.maximum(truth, 2)]
                options = StreamOptions(fast=True, intrinsics=clip.intrinsics, camera_height=clip.height_m)
                wanted = range(12, 18)
                for number, scene in zip(wanted, solve(clip.frames, wanted, options, clip.rate), strict=True):
                    sample = pairs[number].sample
                    metrics = semraft.evaluate_flow(scene.flow, sample.flow, sample.valid)
                    flows.append((metrics["epe"], metrics["fl"], 100 * scene.moving[~sample.moving1].mean()))
        epe, fl, marked = np.mean(flows, axis=0)
        print_row(
            name,
            f"{100 * np.nanmean(errors):.1f}",
            f"{100 * np.isnan(errors).mean():.1f}",
            f"{epe:.2f} / {fl:.1f}",
            f"{marked:.2f}",
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("part", choices=("real", "steps"))
    parser.add_argument("--data", type=Path)
    parser.add_argument("--plot", type=Path, help="draw the speeds over time to this image file")
    parser.add_argument("--seed", type=int, default=2, help="the settings were checked on the seeds 0 and 1")
    arguments = parser.parse_args()
    torch.set_num_threads(1), cv2.setNumThreads(1)
    if arguments.part == "steps":
        return score_steps(arguments.seed)
    if arguments.data is None:
        parser.error("real needs --data")
    curves: dict[str, np.ndarray] = {}
    for score in (score_kitti, score_dashcams, score_stationary):
        score(arguments.data, curves)
    if arguments.plot:
        plot(curves, arguments.plot)


if __name__ == "__main__":
    main()
