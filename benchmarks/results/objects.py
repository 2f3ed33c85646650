"""Score the labeled objects of real and synthetic drives, for benchmarks/results/drives.md.

    python -m benchmarks.results.objects --data FOLDER [--parts traffic drives jam kitti synthetic] [--store]

The script searches FOLDER for drives of KITTI raw with a file `tracking*.txt` of the tracking benchmark, for
KITTI 2015, and for a folder with `frames` and `car_ahead.csv`. A `Stream` with `fast=True` gets the camera's
intrinsics and height. The dashcam clips NAME.mp4 get no camera, and their vehicles are the rows of
NAME_vehicles.csv (frame, left, top, right, bottom). Times are CPU times on one thread, in units of DIS.

In a KITTI traffic jam from Udacity's SFND_3D_Object_Tracking, the time to collision with the car ahead has a
median error of 7 % and a maximum error of 25 %. The ground truth was computed from lidar by a program that is
not included.
"""

import argparse
import csv
import tempfile
import time
import warnings
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count, islice, pairwise
from pathlib import Path
from unittest import mock

import av
import cv2
import numpy as np
import torch
from benchmarks.results import scene_geometry
from benchmarks.results.tables import Table, add_store_option, print_header, print_row, report_table
from benchmarks.timing.streams import time_dis
from benchmarks.tools.footage import draw_footage, drive

import semraft
from semraft import runtime
from semraft.data.datasets.kitti_raw import IMAGES, RawDrive
from semraft.data.frames import Cut
from semraft.data.lidar import transform
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.lens.calibration.automatic import find_camera
from semraft.inference.objects.sources import instances_of_sample, open_objects
from semraft.inference.stream.stream import StreamResult
from semraft.sample import FlowSample
from semraft.sample.instances import box_overlaps

KITTI_LENS = np.array([[721.5, 0, 609.6], [0, 721.5, 172.9], [0, 0, 1]])
PARKED_M_S, MOVING_M_S, MIN_HEIGHT_PX, MAX_TIME_S = 0.7, 3.0, 25, 6.0
STRETCHES = {"freeway": (0, 119), "reflections": (0, 150), "hills": (2390, 2540)}
MIN_VEHICLE_PX = 20
LABELS = ["none", "boxes", "detect"]
SEED, SIZE = 54, (288, 512)


def follow(
    frames: list[Path], labels: str, ratios: list[float], car_shape: bool = True
) -> Iterator[StreamResult]:
    """Yield a stream's results for "none", "detect" or a file of boxes. Append its time in units of DIS."""
    stream = semraft.Stream(
        semraft.load(),
        "detect" if labels == "detect" else None,
        fast=True,
        frames_per_s=10,
        intrinsics=KITTI_LENS,
        camera_height=1.65,
        car_shape=car_shape,
    )
    before = semraft.read_image(frames[0])
    boxes = None
    if labels not in ("none", "detect"):
        boxes = open_objects(labels, InputFrames.of_images(frames, before.shape[:2]))
    stream_s, dis_s = [], []
    for number, path in enumerate(frames):
        image = semraft.read_image(path)
        objects = None if boxes is None else boxes.instances(path, image)
        started_s = time.process_time()
        result = stream.push(image, objects)
        if number > 2:  # The first pairs load the kernels.
            stream_s.append(time.process_time() - started_s)
        if number % 8 == 1:
            dis_s.append(time_dis(before, image)[1])
        before = image
        if result is not None:
            yield result
    ratios.append(np.mean(stream_s) / np.mean(dis_s))


def true_objects(folder: Path) -> dict[int, list[tuple[np.ndarray, float, float, float]]]:
    """Return by frame the box, speed, distance and speed of approach of the objects that are well visible."""
    truth, objects_by_frame = RawDrive(folder), defaultdict(list)
    for line in next(folder.glob("tracking*.txt")).read_text().splitlines():
        frame, number, _, _, hidden, _, *box = line.split()[:10]
        frame, box, track = int(frame), np.array(box, float), truth.tracks.get(int(number))
        around = frame - 2, frame + 2
        if track is None or int(hidden) > 1 or box[3] - box[1] < MIN_HEIGHT_PX:
            continue
        if {frame, *around} <= track.corners.keys() & truth.poses.keys():
            before, after = (track.corners[neighbor].mean(axis=0) for neighbor in around)
            moved = transform(truth.poses[around[1]], after) - transform(truth.poses[around[0]], before)
            distance = track.corners[frame][:, 2].min()
            objects_by_frame[frame].append(
                (box, np.linalg.norm(moved) / 0.4, distance, (before[2] - after[2]) / 0.4)
            )
    return objects_by_frame


def score_objects(objects: list, truths: list, figures: dict[str, list]) -> None:
    """Add the figures of one frame. A value that is missing counts as an error of 100 %."""
    boxes = np.array([candidate.box for candidate in objects], float).reshape(-1, 4)
    for box, speed, distance, approach in truths:
        overlaps = box_overlaps(box[None], boxes)[0]
        match = objects[overlaps.argmax()] if overlaps.max(initial=0) > 0.3 else None
        if not PARKED_M_S <= speed <= MOVING_M_S:
            figures["parked" if speed < PARKED_M_S else "moving"].append(bool(match and match.is_moving))
            figures["undecided"].append(bool(match and not match.is_motion_known))
        if match and distance > 2:
            figures["distance"].append(abs((match.distance_m or 0) / distance - 1))
            if speed > MOVING_M_S and match.is_moving:
                figures["speed"].append(abs((match.speed_m_s or 0) / speed - 1))
            if distance < MAX_TIME_S * approach:
                figures["time"].append(abs((match.time_to_collision_s or 0) * approach / distance - 1))


def find_outliers(flow: np.ndarray, sample: FlowSample) -> np.ndarray:
    """Return whether the flow of each point with ground truth on a moving vehicle is an outlier."""
    is_scored = sample.valid & sample.moving1
    errors = np.linalg.norm((flow - sample.flow)[is_scored], axis=1)
    return (errors > 3) & (errors > 0.05 * np.linalg.norm(sample.flow[is_scored], axis=1))


def summarize_objects(figures: dict[str, list]) -> dict[str, str | float | None]:
    """Reduce the figures of a drive's frames to one column of the table."""

    def count_true(key: str) -> str:
        return f"{sum(figures[key])} of {len(figures[key])}"

    def median_pct(key: str) -> float | None:
        return 100 * np.median(figures[key]) if figures[key] else None

    return {
        "moving sightings marked": count_true("moving"),
        "parked sightings wrongly marked": count_true("parked"),
        "sightings found but unclassified": count_true("undecided"),
        "median distance error, %": median_pct("distance"),
        "median speed error, %": median_pct("speed"),
        "median error of times to collision below 6 s, %": median_pct("time"),
        "Fl on moving vehicles, %": 100 * np.mean(figures["vehicles"]) if figures["vehicles"] else None,
    }


def drives(options: argparse.Namespace) -> None:
    """Score the flow of every second pair, and all objects, without labels, with boxes and with masks."""
    columns = {}
    for file in sorted(options.data.rglob("*_sync/tracking*.txt")):
        folder, frames = file.parent, sorted((file.parent / IMAGES).iterdir())
        pairs, truths = semraft.open_dataset("kitti-raw", folder), true_objects(folder)
        samples = {number: pairs[number] for number in range(0, len(pairs), 2)}
        with_vehicles = semraft.open_dataset("kitti-raw-moving", folder)
        vehicles = {number: with_vehicles[number] for number in samples}
        ratios, static_fl = [], []
        for name in options.labels:
            figures, scores = defaultdict(list), []
            for result in follow(frames, str(file) if name == "boxes" else name, ratios):
                if result.frame in samples:
                    scores += list(scene_geometry.scores([result.flow], [samples[result.frame]]))
                    figures["vehicles"] += list(find_outliers(result.flow, vehicles[result.frame]))
                score_objects(result.objects, truths[result.frame], figures)
            column = summarize_objects(figures)
            static_fl.append(np.mean(scores, axis=0)[1])
            column["change of the Fl on the static scene, points"] = static_fl[-1] - static_fl[0]
            column["CPU time, relative to the drive's first column"] = ratios[-1] / ratios[0]
            columns[f"{folder.name.split('_')[-2]}: {name}"] = column
    rows = [[measure, *(drive_scores[measure] for drive_scores in columns.values())] for measure in column]
    report_table("moving-objects", Table(dict.fromkeys(["measure", *columns], ".1f"), rows), options.store)


def read_rows(path: Path) -> tuple[list[dict[str, str]], np.ndarray]:
    """Return the rows of a table of objects, and their boxes."""
    with path.open(newline="") as file:
        rows = list(csv.DictReader(file))
    boxes = [[float(row[side]) for side in ("left", "top", "right", "bottom")] for row in rows]
    return rows, np.array(boxes).reshape(-1, 4)


def score_traffic(table: Path, reference: Path) -> list[str]:
    """Return the vehicles that are marked as moving, the marks on no vehicle, and the stationary rows."""
    rows, boxes = read_rows(table)
    vehicles, true_boxes = read_rows(reference)
    hits, false_marks = [], []
    for frame in {vehicle["frame"] for vehicle in vehicles}:
        true = true_boxes[[vehicle["frame"] == frame for vehicle in vehicles]]
        marked = boxes[np.array([row["frame"] == frame and row["moving"] == "1" for row in rows], bool)]
        overlaps = box_overlaps(true, marked)
        hits += list(overlaps.max(axis=1, initial=0)[true[:, 3] - true[:, 1] >= MIN_VEHICLE_PX] > 0.3)
        false_marks += list(overlaps.max(axis=0) < 0.1)
    return [
        f"{sum(flags)} of {len(flags)}"
        for flags in (hits, false_marks, [row["moving"] == "0" for row in rows])
    ]


@contextmanager
def timed_calibration() -> Iterator[list[float]]:
    """Collect the CPU times that jobs take to find their cameras."""

    def find_timed(*arguments: object) -> semraft.Camera:
        started_s = time.process_time()
        camera = find_camera(*arguments)
        times_s.append(time.process_time() - started_s)
        return camera

    times_s: list[float] = []
    with mock.patch("semraft.inference.jobs.pipeline.find_camera", find_timed):
        yield times_s


def traffic(options: argparse.Namespace) -> None:
    """Score `semraft predict CLIP --fast` on the stretches of dashcam clips in which all vehicles move."""
    print_header(
        "clip", "labels", "vehicles found", "false marks", "stationary rows", "time", "of which calibration"
    )
    for name in options.clips:
        video, (first, last) = next(options.data.rglob(f"{name}.mp4")), STRETCHES[name]
        with av.open(str(video)) as opened:
            images = [frame.to_ndarray(format="rgb24") for frame in islice(opened.decode(video=0), 9)]
        for labels in (source for source in options.labels if source != "boxes"):
            out = options.out / f"{name}-{labels}"
            objects = "detect" if labels == "detect" else ""
            if objects:
                open_objects(objects, None)  # The job then finds the models loaded.
            dis_s = [time_dis(*pair)[1] for pair in pairwise(images)]
            started_s = time.process_time()
            with timed_calibration() as calibration_s:
                semraft.predict_files(
                    semraft.load(),
                    video,
                    out,
                    formats=["objects", "pairs"],
                    cut=Cut(first, last),
                    fast=True,
                    objects=objects,
                    workers=1,
                    restart=True,
                )
            pair_s = np.array([time.process_time() - started_s, sum(calibration_s)]) / (last - first)
            dis_s += [time_dis(*pair)[1] for pair in pairwise(images)]
            scores = score_traffic(next(out.glob("*objects.csv")), video.with_name(f"{name}_vehicles.csv"))
            print_row(name, labels, *scores, *(f"{units:.1f}" for units in pair_s / np.mean(dis_s)))


def jam(options: argparse.Namespace) -> None:
    """Score the time to collision of the car ahead in the frames 3 to 47, before the jam stops."""
    file = next(options.data.rglob("car_ahead.csv"))
    frames, distances = (
        sorted(file.with_name("frames").iterdir())[:49],
        np.loadtxt(file, delimiter=",", skiprows=1)[:, 1],
    )
    errors = []
    for result in islice(follow(frames, "detect", []), 3, None):
        ahead = [
            car for car in result.objects if car.is_labeled and car.box[0] < KITTI_LENS[0, 2] < car.box[2]
        ]
        time_s = max(ahead, key=lambda car: car.box[3]).time_to_collision_s or np.inf
        approach = (distances[result.frame - 2] - distances[result.frame + 2]) / 0.4
        errors.append(abs(time_s * approach / distances[result.frame] - 1))
    print(f"\njam, time to collision: median error {np.median(errors):.1%}, worst {max(errors):.1%}")


def kitti(options: argparse.Namespace) -> None:
    """Score single pairs of KITTI 2015 with their labels."""
    samples = scene_geometry.kitti_samples(options.data)
    flows = [
        semraft.predict(semraft.load(), sample.image1, sample.image2, objects=instances_of_sample(sample))
        for sample in samples
    ]
    print(f"\n{len(samples)} pairs of KITTI 2015 with labels: {scene_geometry.cell(flows, samples)}")


def synthetic(options: argparse.Namespace) -> None:
    """Score the pixels of moving objects in drives whose camera looks ahead, with exact labels."""
    model, wrong, total = semraft.load(), np.zeros(2), 0
    ahead = (index for index in count() if abs(draw_footage(SEED, index).motion.yaw_deg) < 20)
    for index in islice(ahead, options.drives):
        pairs = list(drive(SEED, index, SIZE, "val", frames=13))
        first, height_m = pairs[0], 1 / np.linalg.norm(pairs[0].road_plane)
        for independent in (False, True):
            stream = semraft.Stream(
                model,
                fast=True,
                frames_per_s=first.footage.frames_per_s,
                intrinsics=first.intrinsics,
                camera_height=height_m,
                independent=independent,
            )
            stream.push(first.sample.image1, first.sample.instances1)
            for sample in (pair.sample for pair in pairs):
                flow, moving = (
                    stream.push(sample.image2, sample.instances2).flow,
                    sample.valid & sample.moving1,
                )
                if moving.any():
                    wrong[int(independent)] += (
                        semraft.evaluate_flow(flow, sample.flow, moving)["fl"] * moving.sum()
                    )
                    total += moving.sum() * independent
    print(
        "\nsynthetic, Fl on moving objects: {:.1f} in a sequence, {:.1f} independent".format(*wrong / total)
    )


def keep_polynomial(pair, camera, box, mask, motion, is_stationary) -> np.ndarray:
    """Replace `fit_rigid_body` with the motion that it starts from."""
    return motion.targets(pair.pixels[:, *box])


def main() -> None:
    """Print the figures of the chosen parts."""
    parts = {part.__name__: part for part in (traffic, drives, jam, kitti, synthetic)}
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--out", type=Path, help="folder that keeps the tables of the dashcam clips")
    parser.add_argument("--clips", nargs="+", choices=STRETCHES, default=list(STRETCHES))
    parser.add_argument("--labels", nargs="+", choices=LABELS, default=LABELS)
    parser.add_argument("--parts", nargs="+", choices=parts, default=list(parts))
    parser.add_argument("--drives", type=int, default=16, help="number of synthetic drives")
    parser.add_argument("--without-rigid-bodies", action="store_true", help="give near objects a polynomial")
    add_store_option(parser)
    options = parser.parse_args()
    if options.store and (options.without_rigid_bodies or options.labels != LABELS):
        parser.error("the manual's table needs all labels and the rigid bodies")
    if options.without_rigid_bodies:
        mock.patch(
            "semraft.inference.estimator.scene.foreground.objects.fit_rigid_body", keep_polynomial
        ).start()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    cv2.setNumThreads(1)
    torch.set_num_threads(1)
    runtime.keep_freed_memory()  # As in the streams. Without it, DIS would be slower.
    with tempfile.TemporaryDirectory() as temporary:
        options.out = options.out or Path(temporary)
        for name in options.parts:
            parts[name](options)


if __name__ == "__main__":
    main()
