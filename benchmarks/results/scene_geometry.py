"""Measure the accuracy and speed of the refinement with scene geometry, for docs/scene-geometry.md.

    python -m benchmarks.results.scene_geometry --data FOLDER [--public raft-small.pth]
        [--parts kitti world ...]

The script searches FOLDER for KITTI 2015 with its `semantic` and `instance` folders, Middlebury, FlyingChairs
and Sintel, and for `drives/NAME/*.jpg`, whose frames form non-overlapping pairs. Errors are means over pairs.
Times are CPU times on one thread, and the methods take turns on each pair.
"""

import argparse
import os
import time
import tracemalloc
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

os.environ.setdefault("OMP_NUM_THREADS", "1")

import cv2
import numpy as np
import torch
from benchmarks.results.real_pairs import real_pairs
from scipy import stats

import semraft
from semraft import runtime
from semraft.data.synthetic.world.driving_scene import scene
from semraft.inference import estimate
from semraft.inference.classical import opencv_flow
from semraft.inference.finishing import apply_finish
from semraft.inference.network import EARLY_UPDATES
from semraft.objects.labeling.labeler import Labeler
from semraft.objects.sources import objects_of_sample
from semraft.sample import Estimate, FlowSample

WORLD_SEED, WORLD_SIZE = 43, (192, 512)
"""The seed and size of the synthetic scenes. No constant was tuned on the scenes of this seed."""


def finisher(model: torch.nn.Module, sample: FlowSample) -> Callable[..., Estimate]:
    """Run the network once, and return a function that post-processes its flow, given a mode and objects."""
    padding = "none" if sample.dataset == "kitti" else "half"
    found = estimate(model, sample.image1, sample.image2, None, top_padding=padding, finish="none")
    return partial(apply_finish, sample.image1, sample.image2, found, found.flows[EARLY_UPDATES - 1])


def epe_and_fl(flow: np.ndarray, sample: FlowSample) -> tuple[float, float]:
    scores = semraft.evaluate_flow(flow, sample.flow, sample.valid)
    return scores["epe"], scores["fl"]


def print_row(*cells: object) -> None:
    print(f"| {' | '.join(map(str, cells))} |", flush=True)


def print_header(*cells: str) -> None:
    print()
    print_row(*cells)
    print_row(*["---"] * len(cells))


def kitti_samples(data: Path) -> list[FlowSample]:
    folder = next(
        path.parent for path in sorted(data.rglob("instance")) if (path.parent / "flow_occ").is_dir()
    )
    return list(semraft.open_dataset("kitti", folder, "val"))


def kitti(options: argparse.Namespace) -> None:
    """Score the flow of each network and of DIS on KITTI, refined with each source of labels."""
    samples, labelers = kitti_samples(options.data), (Labeler(mask_model=None), Labeler())
    labels = [
        (None, *(labeler(sample.image1).instances for labeler in labelers), objects_of_sample(sample))
        for sample in samples
    ]
    title = f"{len(samples)} KITTI pairs, EPE px / Fl %"
    print_header(
        title, "unprocessed", "fused", "geometry", "+ detected boxes", "+ detected masks", "+ KITTI's labels"
    )
    starts = {"included weights": "small", "public RAFT small": options.public, "DIS": "dis"}
    for name, weights in starts.items():
        if not weights:
            continue
        scores = []
        for sample, choices in zip(samples, labels, strict=True):
            if weights == "dis":
                images, flow = (sample.image1, sample.image2), opencv_flow(sample.image1, sample.image2)
                flows = [flow, flow, *(semraft.refine_flow(*images, flow, objects) for objects in choices)]
            else:
                finish = finisher(semraft.load(weights), sample)
                found = finish("none"), finish("fused"), *(finish("rigid", objects) for objects in choices)
                flows = [one.flows[-1] for one in found]
            scores.append([epe_and_fl(flow, sample) for flow in flows])
        cells = [f"{epe:.2f} / {fl:.1f}" for epe, fl in np.mean(scores, axis=0)]
        print_row(name, cells[0], "" if weights == "dis" else cells[1], *cells[2:])


def world(options: argparse.Namespace) -> None:
    """Score synthetic scenes with and without labels, and count the objects that are marked as moving."""
    model, scores, counts = semraft.load(), [], np.zeros((2, 2), int)
    for index in range(options.scenes):
        sample = scene(WORLD_SEED, index, WORLD_SIZE, "val", photographs=index % 2 == 1)
        finish, objects = finisher(model, sample), objects_of_sample(sample)
        found = finish("fused"), finish("rigid"), finish("rigid", objects)
        scores.append([epe_and_fl(one.flows[-1], sample) for one in found])
        for number in np.flatnonzero(np.bincount(objects.ravel())[1:] >= 400) + 1:
            masks = sample.moving1, found[2].moving1
            counts[
                tuple(int(mask is not None and mask[objects == number].mean() > 0.5) for mask in masks)
            ] += 1
    print_header(
        f"{options.scenes} world scenes", "fused", "geometry", "+ labels", "labels - none (95 % interval)"
    )
    for name, values in zip(("EPE px", "Fl %"), np.transpose(scores, (2, 1, 0)), strict=True):
        low, high = stats.ttest_rel(values[2], values[1]).confidence_interval()
        means = values.mean(axis=1)
        print_row(
            name,
            *(f"{mean:.2f}" for mean in means),
            f"{means[2] - means[1]:+.2f} ({low:+.2f} to {high:+.2f})",
        )
    static, moving = (f"{row[1]} of {row.sum()}" for row in counts)
    print(f"\nMarked as moving: {moving} moving objects and {static} static objects.")


def other_scenes(options: argparse.Namespace) -> None:
    """Check that the refinement does not increase the error on pairs that are not driving scenes."""
    model, samples = semraft.load(), real_pairs(options.data, ["middlebury", "chairs"])
    for folder in sorted(options.data.rglob("training/final")):
        samples += semraft.open_dataset("sintel-final", folder.parents[1], "train")
    print_header("pair", "fused, EPE px", "geometry", "ratio")
    for sample in samples:
        finish = finisher(model, sample)
        fused, rigid = (epe_and_fl(finish(name).flows[-1], sample)[0] for name in ("fused", "rigid"))
        print_row(sample.id, f"{fused:.2f}", f"{rigid:.2f}", f"{rigid / fused:.2f}")


def cpu_s(function: Callable[[], object]) -> float:
    start = time.process_time()
    function()
    return time.process_time() - start


def speed(options: argparse.Namespace) -> None:
    """Time `predict` with each post-processing mode, relative to the mode `fused`."""
    model, samples = semraft.load(), kitti_samples(options.data)
    seconds = []
    for sample in [samples[0], *samples]:  # The first call loads the kernels.
        predict = partial(semraft.predict, model, sample.image1, sample.image2)
        methods = {
            "fused": partial(predict, finish="fused"),
            "rigid (the default)": predict,
            "rigid with labels": partial(predict, objects=objects_of_sample(sample)),
            "fast": partial(predict, fast=True),
        }
        seconds.append([cpu_s(method) for method in methods.values()])
    print_header("1242 x 375", "s per pair", "relative to fused")
    for name, times in zip(methods, np.transpose(seconds[1:]), strict=True):
        print_row(name, f"{np.median(times):.2f}", f"{np.median(times / np.transpose(seconds[1:])[0]):.2f}")


def drive_pairs(data: Path) -> Iterator[tuple[np.ndarray, np.ndarray]]:
    for folder in sorted(data.glob("drives/*/")):
        frames = [semraft.read_image(path) for path in sorted(folder.glob("*.jpg"))]
        yield from zip(frames[::2], frames[1::2], strict=True)


def scaling(options: argparse.Namespace) -> None:
    """Time the refinement of DIS on real drives, and at larger sizes. The network's time is constant."""
    pairs = list(drive_pairs(options.data))
    seconds, unchanged = [], 0
    for images in [pairs[0], *pairs]:
        flow, start = opencv_flow(*images), time.process_time()
        refined = semraft.refine_flow(*images, flow)
        seconds.append(time.process_time() - start)
        unchanged += np.array_equal(refined, flow)
    median, slowest = np.median(seconds[1:]), max(seconds[1:])
    print(
        f"\n{len(pairs)} real pairs: median {median:.2f} s, slowest {slowest:.2f} s, {unchanged} not refined."
    )
    print_header("size", "s", "s per megapixel", "peak MB of arrays", "MB per megapixel")
    for size in ((1242, 375), (1280, 720), (1920, 1080), (3840, 2160)):
        images = [cv2.resize(image, size) for image in pairs[0]]
        flow = cv2.resize(
            opencv_flow(*pairs[0]) * np.divide(size, pairs[0][0].shape[1::-1], dtype="f4"), size
        )
        run, megapixels = partial(semraft.refine_flow, *images, flow), size[0] * size[1] / 1e6
        time_s = cpu_s(run)
        tracemalloc.start()
        run()
        peak_mb = tracemalloc.get_traced_memory()[1] / 1e6
        tracemalloc.stop()
        print_row(
            f"{size[0]} x {size[1]}",
            f"{time_s:.2f}",
            f"{time_s / megapixels:.2f}",
            f"{peak_mb:.0f}",
            f"{peak_mb / megapixels:.0f}",
        )


PARTS = {"kitti": kitti, "world": world, "other": other_scenes, "speed": speed, "scaling": scaling}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--public", default="", help="The public weights of RAFT small.")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--scenes", type=int, default=200)
    options = parser.parse_args()
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()
    for part in options.parts:
        PARTS[part](options)


if __name__ == "__main__":
    main()
