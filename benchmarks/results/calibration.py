"""Score the commands that users run on cameras that nobody has calibrated, for benchmarks/results/drives.md.

    python -m benchmarks.results.calibration --data FOLDER [--parts turn hills ...]

FOLDER needs `kitti_raw`, `kitti_odometry_01` and `dashcams`. KITTI's frames are copied away from their
calibration. Each job is `semraft predict --fast`.

In KITTI's turn, the focal length is off by -0.5 % after cropping and by +0.4 % with simulated distortion. The
median speed errors are then 4.4 and 3.7 %. On `hills`, whose field of view is only 17 degrees, the yaw is
0.84 times what the steering angle implies.

Rectification is tested by warping KITTI 0009 through a simulated fisheye lens and passing its camera file.
The speed is 3.7 % higher than without distortion. The flow has 9.9 % outliers with distortion and 11.0 %
without, scored on the points that are visible in both versions.

On `hills`, self-calibration, including its video decoding, takes as much CPU time as predicting 207 pairs. On
`freeway`, which has no turn, it takes 1.5 % of the total time.
"""

import argparse
import csv
import os
import tempfile
import time
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from fractions import Fraction
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

os.environ.setdefault("OMP_NUM_THREADS", "1")

import av
import cv2
import numpy as np
from benchmarks.results.camera import KITTI_HEIGHT_M, KITTI_RATE, kitti_drives, read_folder
from benchmarks.results.tables import print_header, print_row
from benchmarks.tools.assumed_scale import trusting_assumed_camera

import semraft
from semraft.data.cameras.camera_file import read_camera, write_camera
from semraft.data.datasets.kitti_raw import RawDrive
from semraft.data.files.pictures import write_image
from semraft.data.frames import Cut
from semraft.inference.jobs import pipeline
from semraft.sample import Image
from semraft.sample.geometry.sizes import resize, scaling

WHEELBASE_M, STEERING_RATIO = 2.85, 14.8
"""The car that recorded `hills`."""
HILLS = Cut(1650, 2050)
CASE_FRAMES, CASE_SIZE = 31, (188, 620)


class Result(NamedTuple):
    out: Path
    columns: dict[str, np.ndarray]
    notices: list[str]
    calibration_s: float
    job_s: float

    @property
    def speeds(self) -> np.ndarray:
        return self.columns["speed_m_s"]


def read_columns(path: Path, *names: str) -> dict[str, np.ndarray]:
    with path.open() as file:
        rows = list(csv.DictReader(file))
    return {name: np.array([float(row[name] or "nan") for row in rows]) for name in names}


@contextmanager
def collect_notices() -> Iterator[list[str]]:
    notices: list[str] = []
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        yield notices
    notices += [str(warning.message) for warning in caught]


def predict(source: Path, work: Path, formats: Sequence[str] = (), **options: object) -> Result:
    """Run a job, and measure the CPU time of its calibration, which includes the decoding."""
    out = Path(tempfile.mkdtemp(dir=work))
    find_camera = pipeline.find_camera
    spent_s = []

    def timed(*arguments: object) -> semraft.Camera:
        start_s = time.process_time()
        camera = find_camera(*arguments)
        spent_s.append(time.process_time() - start_s)
        return camera

    model = semraft.load()
    start_s = time.process_time()
    with patch.object(pipeline, "find_camera", timed), collect_notices() as notices:
        semraft.predict_files(
            model, source, out, formats=["pairs", *formats], fast=True, workers=1, **options
        )
    job_s = time.process_time() - start_s
    columns = read_columns(next(out.glob("*_pairs.csv")), "frame", "yaw_deg", "speed_m_s", "speed_std_m_s")
    return Result(out, columns, notices, sum(spent_s), job_s)


def write_frames(frames: Sequence[Image], work: Path) -> Path:
    folder = Path(tempfile.mkdtemp(dir=work))
    for number, frame in enumerate(frames):
        write_image(folder / f"{number:06d}.png", np.ascontiguousarray(frame))
    return folder


def write_video(frames: Sequence[Image], work: Path, pixel_aspect: Fraction = Fraction(1)) -> Path:
    path = Path(tempfile.mkdtemp(dir=work)) / "drive.mp4"
    with av.open(str(path), "w") as file:
        stream = file.add_stream("libx264", rate=round(KITTI_RATE), options={"crf": "17", "threads": "1"})
        stream.codec_context.height, stream.codec_context.width = frames[0].shape[:2]
        stream.codec_context.sample_aspect_ratio = pixel_aspect
        for frame in frames:
            file.mux(stream.encode(av.VideoFrame.from_ndarray(np.ascontiguousarray(frame), "rgb24")))
        file.mux(stream.encode())
    return path


def refilm(
    frames: Sequence[Image], pinhole: np.ndarray, size: tuple[int, int], focal_px: float, k: float | None
) -> list[Image]:
    """Show frames through a centered lens of the division model, or through a fisheye if `k` is None."""
    x, y = np.meshgrid(*((np.arange(side) - (side - 1) / 2) / focal_px for side in size[::-1]))
    radius = np.hypot(x, y) + 1e-9
    depth = radius / np.tan(radius) if k is None else 1 + k * radius**2
    places = (np.dstack([x / depth, y / depth, np.ones(size)]) @ pinhole[:2].T).astype(np.float32)
    return [cv2.remap(frame, places, None, cv2.INTER_CUBIC) for frame in frames]


def median_error(estimates: np.ndarray, truth: np.ndarray) -> float:
    """Return the median error in percent. A missing value counts as 100 %."""
    return float(100 * np.median(np.nan_to_num(np.abs(estimates / truth - 1), nan=1)))


def true_speeds(poses: np.ndarray) -> np.ndarray:
    return KITTI_RATE * np.linalg.norm(np.diff(poses[:, :3, 3], axis=0), axis=1)


def score_turn(data: Path, work: Path) -> None:
    folder = data / "kitti_odometry_01"
    frames = read_folder(folder / "image_0")
    pinhole = np.loadtxt(folder / "calib.txt", usecols=range(1, 13))[0].reshape(3, 4)[:, :3]
    truth = true_speeds(np.loadtxt(folder / "poses.txt").reshape(-1, 3, 4))
    lenses = {
        "whole": (frames, pinhole[0, 0]),
        "cropped to 560 px": (refilm(frames, pinhole, (300, 560), 600, 0), 600),
        "distorted": (refilm(frames, pinhole, (220, 760), 540, -0.3), 540),
    }
    for name, (images, focal_px) in lenses.items():
        result = predict(
            write_frames(images, work), work, camera_height=KITTI_HEIGHT_M, frames_per_s=KITTI_RATE
        )
        estimated_px = read_camera(next(result.out.glob("*_camera.yaml"))).intrinsics[0, 0]
        errors = f"{100 * (estimated_px / focal_px - 1):+.1f} %; {median_error(result.speeds, truth):.1f} %"
        print_row(f"KITTI's turn with only its height, {name}: focal length; median speed error", errors)


@trusting_assumed_camera()
def score_hills(data: Path, work: Path) -> None:
    result = predict(data / "dashcams/hills.mp4", work, cut=HILLS)
    wheel = read_columns(data / "dashcams/hills_steering.csv", "steering_wheel_rad")["steering_wheel_rad"]
    distances_m = result.speeds / 20
    steered = -np.degrees(
        distances_m * wheel[result.columns["frame"].astype(int)] / STEERING_RATIO / WHEELBASE_M
    )
    turned = result.columns["yaw_deg"]
    known = np.isfinite(steered + turned)
    ratio = turned[known] @ steered[known] / (steered[known] @ steered[known])
    print_row(
        "`hills` with no option: the turn against the steering",
        f"{ratio:.2f} ({known.mean():.0%} of the pairs)",
    )
    pair_s = (result.job_s - result.calibration_s) / len(turned)
    print_row("CPU time of its calibration, in pairs", f"{result.calibration_s / pair_s:.0f}")


def score_freeway(data: Path, work: Path) -> None:
    video = data / "dashcams/freeway.mp4"
    result = predict(video, work)
    truth = read_columns(data / "dashcams/freeway_speed.csv", "speed_m_s")["speed_m_s"][: len(result.speeds)]
    print_row(
        "`freeway`: CPU time of the calibration",
        f"{100 * result.calibration_s / result.job_s:.1f} %",
    )
    with collect_notices():
        camera = semraft.calibrate(video, known_speed=(1, 100))
    speeds = predict(video, work, camera=camera).speeds
    print_row("`freeway` after `--known-speed 1 100`: median error", f"{median_error(speeds, truth):.1f} %")


def score_height(data: Path, work: Path) -> None:
    for name, folder in kitti_drives(data).items():
        frames = write_frames(read_folder(folder / "image_02/data"), work)
        with collect_notices() as notices:
            camera = semraft.calibrate(
                frames, objects=next(folder.glob("tracking*.txt")), frames_per_s=KITTI_RATE
            )
        source, std = camera.height_certainty
        error = f"{100 * (camera.height_m / KITTI_HEIGHT_M - 1):+.1f} % ({source}, +-{100 * std:.0f} %)"
        print_row(f"height from the labeled cars of {name}", error)
        is_said = any("lens is undetermined" in notice for notice in notices)
        print_row("the lens of that straight drive", "undetermined" if is_said else camera.describe()[0])


def score_fisheye(data: Path, work: Path) -> None:
    """Compare both lenses on the points of the ground truth that the fisheye shows, each in its pixels."""
    folder = kitti_drives(data)["0009"]
    frames = read_folder(folder / "image_02/data")
    pinhole = RawDrive(folder).intrinsics
    size = (288, 1008)
    intrinsics = np.array(
        [[pinhole[0, 0], 0, (size[1] - 1) / 2], [0, pinhole[0, 0], (size[0] - 1) / 2], [0, 0, 1]]
    )
    camera = semraft.Camera(size=size, intrinsics=intrinsics, model="equidistant", distortion=(0.0,) * 4)
    write_camera(work / "fisheye.yaml", camera)
    options = {"camera_height": KITTI_HEIGHT_M, "frames_per_s": KITTI_RATE}
    fisheye_frames = refilm(frames, pinhole, size, pinhole[0, 0], None)
    wide = predict(write_frames(fisheye_frames, work), work, ["npy"], camera=work / "fisheye.yaml", **options)
    # The control has the rows that the fisheye has at its center.
    top = round(pinhole[1, 2] - pinhole[0, 0] * np.tan(size[0] / 2 / pinhole[0, 0]))
    bottom = round(2 * pinhole[1, 2]) - top
    controls = {"the whole frames": (0, len(frames[0])), "the rows of its center": (top, bottom)}
    dataset = semraft.open_dataset("kitti-raw", folder)
    samples = {number: dataset[number] for number in range(0, len(frames) - 1, 2)}
    for name, (first, stop) in controls.items():
        cropped = write_frames([frame[first:stop] for frame in frames], work)
        shifted = pinhole - np.array([[0, 0, 0], [0, 0, first], [0, 0, 0]])
        plain = predict(cropped, work, ["npy"], intrinsics=shifted, **options)
        outliers = []
        for number, sample in samples.items():
            starts = np.argwhere(sample.valid)[:, ::-1]
            truth = sample.flow[sample.valid]
            distorted_starts, distorted_ends = (
                camera.to_pixels((points - pinhole[:2, 2]) / pinhole[0, 0])
                for points in (starts, starts + truth)
            )
            x, y = distorted_starts.round().astype(int).T
            is_seen = (x >= 0) & (x < size[1]) & (y >= 0) & (y < size[0])
            is_seen &= (starts[:, 1] >= first) & (starts[:, 1] < stop)
            flows = (
                np.load(wide.out / f"{number:06d}.npy")[y[is_seen], x[is_seen]],
                np.load(plain.out / f"{number:06d}.npy")[starts[is_seen, 1] - first, starts[is_seen, 0]],
            )
            truths = (distorted_ends - distorted_starts)[is_seen], truth[is_seen]
            outliers.append(
                [
                    semraft.evaluate_flow(
                        flow[None], flow_gt[None].astype(np.float32), np.ones((1, len(flow_gt)), bool)
                    )["fl"]
                    for flow, flow_gt in zip(flows, truths, strict=True)
                ]
            )
        change = 100 * (np.nanmedian(wide.speeds / plain.speeds) - 1)
        wide_fl, plain_fl = np.mean(outliers, axis=0)
        print_row(
            f"0009 through a fisheye with its file, against {name} without distortion: speed; Fl",
            f"{change:+.1f} %; {wide_fl:.1f} against {plain_fl:.1f}",
        )


def score_cases(data: Path, work: Path) -> None:
    folder = kitti_drives(data)["0009"]
    drive = RawDrive(folder)
    whole = read_folder(folder / "image_02/data")[:CASE_FRAMES]
    frames = [resize(frame, CASE_SIZE) for frame in whole]
    pinhole = scaling(whole[0].shape, CASE_SIZE) @ drive.intrinsics
    focal_px = pinhole[0, 0]
    lens = {"field_of_view": np.degrees(2 * np.arctan(CASE_SIZE[1] / 2 / focal_px))}
    truth_m = np.linalg.norm(drive.poses[CASE_FRAMES - 1][:3, 3] - drive.poses[0][:3, 3])
    inner = pinhole - np.array([[0, 0, 100], [0, 0, 20], [0, 0, 0]])
    y, x = np.mgrid[20:168, 100:520].astype(np.float32)

    def swing(frame: Image, number: int) -> Image:
        turn = cv2.Rodrigues(np.array([0, 0.17 * np.sin(number / 2.5), 0]))[0]
        return cv2.warpPerspective(frame, inner @ turn @ np.linalg.inv(pinhole), x.shape[::-1])

    def shake(frame: Image, number: int) -> Image:
        phase = 2 * np.pi * (0.1 * number + 0.03 * y / CASE_SIZE[0])
        return cv2.remap(frame, x + 1.5 * np.sin(19 * phase), y + 1.5 * np.cos(27 * phase), cv2.INTER_CUBIC)

    narrow = [resize(frame, (188, 464)) for frame in whole]
    cases = {
        "as it is": (frames, lens),
        "a fisheye with `--fisheye`": (
            refilm(frames, pinhole, (144, 504), focal_px, None),
            {"field_of_view": np.degrees(504 / focal_px), "fisheye": True},
        ),
        "intrinsics for another size": (
            [resize(frame, (282, 930)) for frame in whole],
            {"intrinsics": pinhole},
        ),
        "pixels of 4:3": (narrow, lens),
        "black bars at the sides": ([np.pad(frame, [(0, 0), (100, 100), (0, 0)]) for frame in frames], lens),
        "upside down": ([frame[::-1, ::-1] for frame in frames], lens),
        "on its side": ([np.rot90(frame) for frame in frames], {"intrinsics": (focal_px, focal_px, 86, 315)}),
        "swinging by 10 degrees": (
            [swing(frame, number) for number, frame in enumerate(frames)],
            {"intrinsics": inner},
        ),
        "a vibrating rolling shutter": (
            [shake(frame, number) for number, frame in enumerate(frames)],
            {"intrinsics": inner},
        ),
    }
    for name, (images, options) in cases.items():
        video = write_video(images, work, Fraction(4, 3) if images is narrow else Fraction(1))
        result = predict(video, work, camera_height=KITTI_HEIGHT_M, **options)
        known = result.speeds[np.isfinite(result.speeds)]
        speed_error = "no speed"
        if len(known):
            error = known.mean() * (CASE_FRAMES - 1) / KITTI_RATE / truth_m - 1
            speed_error = f"{100 * error:+.0f} % in {len(known)} of {len(result.speeds)} pairs"
        print_row(
            f"0009 at half its size, {name}", speed_error + (", with a notice" if result.notices else "")
        )


PARTS = {
    "turn": score_turn,
    "hills": score_hills,
    "freeway": score_freeway,
    "height": score_height,
    "fisheye": score_fisheye,
    "cases": score_cases,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    arguments = parser.parse_args()
    cv2.setNumThreads(1)
    print_header("what", "found")
    for name in arguments.parts:
        with tempfile.TemporaryDirectory() as work:
            PARTS[name](arguments.data, Path(work))


if __name__ == "__main__":
    main()
