"""The cases of the scorecard. Each function scores one case through the public interface."""

import csv
import tempfile
import warnings
from collections.abc import Callable, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple

import cv2
import numpy as np
from benchmarks.results import (
    camera,
    conditions,
    drives,
    fixed_cameras,
    history,
    night,
    planes,
    turned,
    vehicles,
    walkers,
)
from benchmarks.results.real_pairs import highway_pairs, read_video, real_pairs
from benchmarks.results.scene_geometry import kitti_samples
from benchmarks.results.scorecard import scenes
from benchmarks.tools.assumed_scale import trusting_assumed_camera
from benchmarks.tools.conditions import compress_video, simulate

import semraft
from semraft import runtime
from semraft.data.frames import Cut
from semraft.inference.objects.sources import instances_of_sample
from semraft.inference.stream.stream import StreamResult
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import Flow, Image, Mask
from semraft.sample.geometry.sizes import resize_flow, resize_mask

SUBFOLDERS = (
    *("cameras", "dashcams", "fixed_cameras", "jam", "middlebury", "night_highway"),
    *("kitti2012", "kitti2012_rebuilt", "kitti2015_pairs", "kitti_history", "kitti_odometry_01"),
    *("kitti_raw", "kitti_unrectified", "sintel_pairs", "walkers"),
)
CHANGED_FRAC = 0.01
DASHCAM_FRAMES = 36
PLANE_PAIRS = 6
NO_DRIVE_FRAMES = 12
START_PAIRS = 2
PHOTOGRAPH_MOTIONS = {"pan": (3, 0, 1), "zoom": (0, 0, 1.01)}
VEHICLE_FRAMES = 6
"""The frames before a scored pair of vehicles. A fast stream carries its scene into that pair."""
Measures = dict[str, float]

load_model = cache(semraft.load)


class JobResult(NamedTuple):
    """What a job has written for one pair."""

    flow: Flow
    speed_m_s: float | None


class Frames(NamedTuple):
    """The folder of real data, and the seed that changes the lowest bit of some pixels."""

    data: Path
    seed: int

    def disturb(self, images: Sequence[Image]) -> list[Image]:
        if not self.seed:
            return list(images)
        rng = np.random.default_rng(self.seed)
        return [image ^ (rng.random((*image.shape[:2], 1), np.float32) < CHANGED_FRAC) for image in images]

    def estimate(self, images: Sequence[Image], **options: Any) -> semraft.Scene:
        return semraft.estimate(load_model(), *self.disturb(images), keep="last", **options).scene

    @trusting_assumed_camera()
    def stream(self, images: Sequence[Image], rate: float, **options: Any) -> list[StreamResult]:
        stream = semraft.Stream(load_model(), frames_per_s=rate, **options)
        return list(map(stream.push, self.disturb(images)))[1:]


@trusting_assumed_camera()
def run_job(images: Sequence[Image], rate: float, **options: Any) -> list[JobResult]:
    """Predict the images as a folder of frames. Unlike a stream, a job looks ahead."""
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryDirectory() as out:
        for number, image in enumerate(images):
            cv2.imwrite(f"{folder}/{number:02d}.bmp", image[..., ::-1])
        semraft.predict_files(
            load_model(), folder, out, frames_per_s=rate, formats=["npy", "pairs"], **options
        )
        rows = csv.DictReader(next(Path(out).glob("*pairs.csv")).read_text("utf-8").splitlines())
        speeds = [float(row["speed_m_s"]) if row["speed_m_s"] else None for row in rows]
        return list(map(JobResult, map(np.load, sorted(Path(out).glob("*.npy"))), speeds, strict=False))


def prepare_worker() -> None:
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()


def score_flow(flow: Flow, flow_gt: Flow, valid: Mask, objects: Mask | None = None) -> Measures:
    scores = semraft.evaluate_flow(flow, flow_gt, valid)
    measures = {"Fl, %": scores["fl"], "EPE, px": scores["epe"]}
    if objects is not None and objects.any():
        measures["Fl of objects, %"] = semraft.evaluate_flow(flow, flow_gt, valid & objects)["fl"]
    return measures


def score_street(
    frames: Frames,
    index: int,
    folder: str = "kitti2012_rebuilt",
    condition: str = "clean",
    fast: bool = False,
) -> Measures:
    (pair,) = conditions.read_pairs(frames.data / folder, slice(index, index + 1))
    clip = simulate(pair, condition, int(pair.name))
    scene = frames.estimate(clip.frames, fast=fast)
    return {"Fl, %": clip.score(scene.flow), "EPE, px": clip.measure_errors(scene.flow).mean()}


def score_traffic(frames: Frames, index: int, labels: str = "none") -> Measures:
    sample = kitti_samples(frames.data)[index]
    masks = instances_of_sample(sample)
    on_object = masks.ids > 0
    objects = {"none": None, "masks": masks, "boxes": masks.boxes, "one mask": on_object}[labels]
    scene = frames.estimate([sample.image1, sample.image2], objects=objects)
    return score_flow(scene.flow, sample.flow, sample.valid, on_object) | {
        "background marked as moving, %": 100 * scene.moving[~on_object].mean(),
        "usual share of moving objects, %": 100 * scene.moving[on_object].mean(),
    }


def score_ddad(frames: Frames, name: str) -> Measures:
    """Predict at the full size. The ground truth has half of it."""
    folder = frames.data / "cameras" / f"ddad_{name}"
    scene = frames.estimate(camera.read_folder(folder)[:2])
    flow_gt, valid = semraft.read_flow(min(folder.glob("flow/*.png")), encoding="kitti")
    measures = score_flow(2 * resize_flow(scene.flow, valid.shape), 2 * flow_gt, valid)
    if "standing" in name:
        on_cars = drives.read_mask(min(folder.glob("moving/*.png")), valid.shape)
        measures["crossing cars missed, %"] = 100 * np.mean(~resize_mask(scene.moving, valid.shape)[on_cars])
    return measures


def score_middlebury(frames: Frames, name: str) -> Measures:
    (sample,) = real_pairs(frames.data / "middlebury" / name, [name])
    return score_flow(frames.estimate([sample.image1, sample.image2]).flow, sample.flow, sample.valid)


def score_stream(frames: Frames, name: str, fast: bool = False) -> Measures:
    year, number = name.split("/")
    clip = next(clip for clip in history.read_kitti_clips(frames.data, year) if clip.name == number)
    last = frames.stream(clip.frames, history.FRAMES_PER_S, fast=fast)[-1]
    return score_flow(last.flow, clip.flow, clip.valid, clip.objects)


def score_leaving_road(frames: Frames, number: int) -> Measures:
    """Score the pixels that leave at the bottom. They have no match, and need the road of earlier pairs."""
    raw = frames.data / "kitti_raw"
    files = sorted((raw / "2011_09_26/2011_09_26_drive_0013_sync/image_02/data").iterdir())[: number + 2]
    last = frames.stream(list(map(semraft.read_image, files)), camera.KITTI_RATE, fast=True)[-1]
    flow_gt, valid = semraft.read_flow(raw / f"reference/0013/{number:010d}.png", encoding="kitti")
    is_leaving = np.arange(len(valid))[:, None] + flow_gt[..., 1] > len(valid) - 1
    return {"EPE, px": semraft.evaluate_flow(last.flow, flow_gt, valid & is_leaving)["epe"]}


def score_highway(frames: Frames, method: str) -> Measures:
    """Score blank asphalt as single pairs, or as a short range of a job."""
    truths = list(highway_pairs(frames.data))
    if method == "pairs":
        flows = [frames.estimate([truth.image1, truth.image2]).flow for truth in truths]
    else:
        first = int(truths[0].scene)
        images, rate = read_video(next(frames.data.glob("cameras/udacity_highway/*.mp4")), first, first + 20)
        flows = [pair.flow for pair in run_job(frames.disturb(images), rate, cut=Cut(0, len(truths)))]
    errors_px = [
        drives.mean_length(flow - truth.flow, truth.valid) for flow, truth in zip(flows, truths, strict=True)
    ]
    return {f"EPE of the {method}, px": np.mean(errors_px)}


def score_dashcam(frames: Frames, name: str) -> Measures:
    images, rate = read_video(frames.data / f"dashcams/{name}.mp4", 0, DASHCAM_FRAMES)
    pairs = frames.stream(images, rate, fast=True)[conditions.LEARNING_FRAMES :]
    pairs = [pair for pair in pairs if not pair.is_repeated]
    lane_px = np.array([conditions.measure_lane(name, pair.flow) for pair in pairs])
    speeds = [pair.speed_m_s for pair in pairs if pair.speed_m_s is not None]
    measures = {
        "usual flow of the lane, px": np.median(lane_px),
        "usual flow of the lowest rows, px": np.median([np.abs(pair.flow[-15:]).mean() for pair in pairs]),
        "lane at rest, pairs": np.count_nonzero(lane_px < 1),
        "no speed, pairs": len(pairs) - len(speeds),
        "marked as moving, %": 100 * np.mean([pair.scene.moving.mean() for pair in pairs]),
    }
    return measures | ({"usual speed, m/s": np.median(speeds)} if speeds else {})


def score_planes(frames: Frames, name: str) -> Measures:
    """Score the last pair of a short job on a dashcam's planes."""
    pair = next(pair for pair in planes.read_pairs(frames.data) if pair.name == name)
    images, rate = read_video(pair.clip, pair.frame + 1 - PLANE_PAIRS, pair.frame + 2)
    flow = run_job(frames.disturb(images), rate)[-1].flow
    return {f"Fl of the {region.kind}, %": region.score(flow)[0] for region in pair.regions}


def score_speed(frames: Frames, name: str) -> Measures:
    """Score a turn against its poses, and a stop in a traffic jam after the half second that it needs."""
    if name == "stop":
        images = camera.read_folder(frames.data / "jam/frames")[54:65]
        pairs = frames.stream(images, camera.KITTI_RATE, fast=True)[5:]
        return {"not stopped, pairs": sum(pair.speed_m_s != 0 for pair in pairs)}
    clip = camera.read_turn(frames.data)
    stated = {"intrinsics": clip.intrinsics, "camera_height": clip.height_m}
    pairs = frames.stream(clip.frames[:14], clip.rate, fast=True, **stated)[3:]
    truth = clip.rate * np.linalg.norm(np.diff(clip.poses[:, :, 3], axis=0), axis=1)
    errors = [abs((pair.speed_m_s or 0) - truth[pair.frame]) for pair in pairs]
    return {"error of the speed, m/s": np.mean(errors)}


def score_night(frames: Frames, method: str) -> Measures:
    images = camera.read_folder(frames.data / "night_highway/frames")
    return night.score_results(frames.data, frames.stream(images, night.RATE, fast=method == "fast"))


def score_compressed_night(frames: Frames, rate_factor: int) -> Measures:
    """The seed acts before the encoder, so that the scatter of the runs imitates other encoders."""
    images = frames.disturb(camera.read_folder(frames.data / "night_highway/frames"))
    images = compress_video(images, rate_factor, round(night.RATE))
    return night.score_results(frames.data, run_job(images, night.RATE, fast=True))


def score_dark_camera(frames: Frames, first: int) -> Measures:
    """Darken the fixed camera's road, and play it backward, so that its traffic approaches like a road."""
    images, rate = read_video(frames.data / "fixed_cameras/road.mp4", first, first + 21)
    dark = frames.disturb([image // 5 for image in images[::-1]])
    pairs = run_job(compress_video(dark, 20, round(rate)), rate, fast=True)
    lower_halves = [np.linalg.norm(pair.flow[len(pair.flow) // 2 :], axis=2) for pair in pairs]
    return {
        "flow of the ground, px": np.mean([np.median(flow_px) for flow_px in lower_halves]),
        "driving, pairs": sum(bool(pair.speed_m_s) for pair in pairs),
    }


def score_fixed_camera(frames: Frames, name: str) -> Measures:
    video, number, method = name.split()
    view = fixed_cameras.read_view(frames.data / f"fixed_cameras/{video}.mp4", int(number))
    if method == "stream":
        return view.score(frames.stream(view.frames, fixed_cameras.RATE, fast=True)[-1].flow)
    return view.score(frames.estimate(view.frames[-2:]).flow)


def score_worst_background(frames: Frames, name: str) -> Measures:
    """Score pairs of a fixed camera in both directions. One false road would vanish in their mean."""
    images, rate = read_video(frames.data / f"fixed_cameras/{name}.mp4", 0, max(FIXED_FRAMES[name]) + 5)
    excess_px = []
    for last in FIXED_FRAMES[name]:
        view = fixed_cameras.to_view(name, images, rate, last)
        for pair in (view.frames[-2:], view.frames[:-3:-1]):
            flows = frames.estimate(pair).flow, opencv_flow(*pair)
            ours_px, dis_px = (drives.mean_length(flow, view.background) for flow in flows)
            excess_px.append(ours_px - dis_px)
    return {"worst EPE of the background beyond DIS's, px": max(excess_px)}


def score_parking_lot(frames: Frames, side: str) -> Measures:
    """Score the empty third of a parking lot, on which one car suggests a road."""
    columns = np.s_[:, :: -1 if side == "mirrored" else 1]
    images = [semraft.read_image(frames.data / f"fixed_cameras/parking_{number}.jpg") for number in (1, 2)]
    flow = frames.estimate([image[columns].copy() for image in images]).flow[columns]
    return {"flow of the ground, px": np.linalg.norm(flow[:, flow.shape[1] * 2 // 3 :], axis=2).mean()}


def score_no_drive(frames: Frames, name: str) -> Measures:
    if name in PHOTOGRAPH_MOTIONS:
        (image,), _ = read_video(frames.data / "dashcams/city.mp4", 150, 151)
        images = scenes.move_photograph(image, NO_DRIVE_FRAMES, *PHOTOGRAPH_MOTIONS[name])
    else:
        images = scenes.draw_pattern(f"{name}=size=640x360", NO_DRIVE_FRAMES)
    pairs = run_job(compress_video(frames.disturb(images), 16, scenes.RATE), scenes.RATE, fast=True)
    return {"with a speed, pairs": sum(bool(pair.speed_m_s) for pair in pairs)}


def score_start(frames: Frames, name: str) -> Measures:
    """Compare the first pairs of a fast job, or those after a cut, with a default job that begins there."""
    way, first = name.split()
    start = int(first)
    images, rate = read_video(frames.data / "dashcams/reflections.mp4", start, start + DASHCAM_FRAMES)
    images = frames.disturb(images)
    reference = run_job(images, rate, cut=Cut(0, START_PAIRS))
    lead = read_video(frames.data / "dashcams/city.mp4", 150, 153)[0] if way == "cut" else []
    cut = Cut(0, len(lead) + START_PAIRS)
    pairs = run_job(lead + images, rate, cut=cut, fast=way == "fast")[-START_PAIRS:]
    flows = ([pair.flow for pair in job] for job in (pairs, reference))
    return {"worst disagreement, %": max(map(scenes.measure_disagreement, *flows, strict=True))}


def score_turned(frames: Frames, name: str) -> Measures:
    """Score a pair that shows no drive, in positions in which its flow may resemble a road's."""
    errors_px = [
        drives.mean_length(frames.estimate([pair.image1, pair.image2]).flow - pair.flow, pair.valid)
        for pair in turned.vary(turned.read_pair(frames.data, name))
    ]
    return {"worst EPE, px": max(errors_px)}


def score_longest_flow(frames: Frames, name: str) -> Measures:
    clip, start, stop = name.split()
    images, rate = read_video(frames.data / f"dashcams/{clip}.mp4", int(start), int(stop))
    pairs = frames.stream(images, rate, fast=True)
    return {"longest flow, px": max(np.linalg.norm(pair.flow, axis=2).max() for pair in pairs)}


def score_vehicles(frames: Frames, clip: str) -> Measures:
    """Score the fast flow on the faces of a clip's moving vehicles."""
    errors_px, is_missed = [], []
    for images, rate, regions in vehicles.read_moving(frames.data, clip, VEHICLE_FRAMES):
        last = frames.stream(images, rate, fast=True)[-1]
        for region in regions:
            errors_px.append(region.score(last.flow)[1])
            is_missed.append(last.scene.moving[region.ground_truth(last.flow.shape)[1]].mean() <= 0.5)
    return {"EPE, px": np.mean(errors_px), "not marked as moving, %": 100 * np.mean(is_missed)}


def score_walkers(frames: Frames, name: str) -> Measures:
    """Score the first span of a clip's walkers and corners, in a fast stream."""
    clip = walkers.read_clip(frames.data, name, walkers.FIRST + walkers.SPAN + 1)
    results = frames.stream(clip.frames, clip.rate, fast=True)[walkers.FIRST :]
    losses = walkers.score_clip(clip, [np.asarray(result.flow) for result in results])
    return {"lost walkers, %": 100 * np.mean(losses.walkers), "lost corners, %": 100 * losses.corners}


def score_in_stream(frames: Frames, name: str, earlier: int, fast: bool) -> Measures:
    """Score the roads or the moving vehicles of a pair that follows some frames of a stream."""
    pairs = [*planes.read_pairs(frames.data), *planes.read_pairs(frames.data, "vehicles")]
    pair = next(pair for pair in pairs if pair.name == name)
    images, rate = read_video(pair.clip, pair.frame - earlier, pair.frame + 2)
    flow = frames.stream(images, rate, fast=fast)[-1].flow
    if roads := [region.score(flow)[0] for region in pair.regions if region.kind == "road"]:
        return {"Fl of the road, %": np.mean(roads)}
    return {"EPE of the vehicles, px": np.mean([region.score(flow)[1] for region in pair.regions])}


class Group(NamedTuple):
    """Cases whose mean is guarded too, because it has less noise."""

    score: Callable[[Frames, Any], Measures]
    cases: Sequence[str | int]


CLIPS = ["2012/000027", "2012/000151", "2015/000002", "2015/000003", "2015/000010"]
DDAD = ["front", "front_left", "front_right", "rear", "rear_left", "rear_right", "standing_front_left"]
VIEWS = ["30 pair", "60 pair", "90 pair", "75 stream"]
FIXED_FRAMES = {"road": (210, 532), "crowd": (12, 190, 261)}
VEILED = ["city-780", "gentle_bend-838", "reflections-180", "reflections-440", "city-130"]
"""Three pairs with vehicles that keep pace, and two with a road behind reflections or a watermark."""
GROUPS = {
    # The search for reflections begins at the tenth frame, when the mean image is least reliable.
    "tenth-frame": Group(partial(score_in_stream, earlier=8, fast=False), VEILED),
    "after-30-frames": Group(partial(score_in_stream, earlier=30, fast=True), VEILED),
    "walkers": Group(score_walkers, walkers.HARD_CLIPS),
    "vehicles": Group(score_vehicles, ["hills", "reflections", "city", "gentle_bend", "freeway"]),
    "longest-flow": Group(score_longest_flow, ["reflections 335 347", "reflections 245 258"]),
    "worst-background": Group(score_worst_background, list(FIXED_FRAMES)),
    "starts": Group(score_start, ["fast 0", "cut 200"]),
    "no-drive": Group(score_no_drive, ["testsrc2", *PHOTOGRAPH_MOTIONS]),
    "parking-lot": Group(score_parking_lot, ["as filmed", "mirrored"]),
    "turned": Group(score_turned, ["Grove2", "Hydrangea", "Urban3", "cave_2"]),
    "night": Group(score_night, ["default", "fast"]),
    "compressed-night": Group(score_compressed_night, [30]),
    # The error of these pairs depends most on `KNOWN_ROAD_PRIOR`.
    "leaving-road": Group(score_leaving_road, [10, 12]),
    "traffic-masks": Group(partial(score_traffic, labels="masks"), range(6)),
    "traffic-boxes": Group(partial(score_traffic, labels="boxes"), range(0, 6, 2)),
    "traffic-one-mask": Group(partial(score_traffic, labels="one mask"), range(2, 5)),
    "traffic": Group(score_traffic, range(6)),
    "dashcams": Group(score_dashcam, list(conditions.LANES)),
    # Both roads are copied by the encoder. One pair has a blank wall under the sky, and one a dark dashboard.
    "planes": Group(score_planes, ["gentle_bend-48", "freeway-77"]),
    "speeds": Group(score_speed, ["turn", "stop"]),
    "highway": Group(score_highway, ["pairs", "job"]),
    "streams": Group(score_stream, CLIPS),
    "streams-fast": Group(partial(score_stream, fast=True), CLIPS),
    "ddad": Group(score_ddad, DDAD),
    "real-lens": Group(partial(score_street, folder="kitti_unrectified"), range(2)),
    "fixed-cameras": Group(
        score_fixed_camera, [f"{name} {view}" for name in ("road", "crowd") for view in VIEWS]
    ),
    "dark-camera": Group(score_dark_camera, [135]),
    "middlebury": Group(score_middlebury, ["Dimetrodon", "Grove2", "Hydrangea", "Urban2", "Urban3"]),
    **{
        f"simulated-{condition}": Group(
            partial(score_street, condition=condition, fast=True), range(4, 64, 16)
        )
        for condition in ("haze", "dusk", "night", "shutter1")
    },
    # Rounding decides whether one of those streets keeps its road under H.264, which would hide any fault.
    "simulated-codec": Group(partial(score_street, condition="codec", fast=True), [0, 16, 32, 60]),
    "streets": Group(score_street, range(0, 64, 4)),
    "streets-fast": Group(partial(score_street, fast=True), range(2, 64, 8)),
}
"""The long cases come first, so that the workers end together."""
