"""Measure what a car's shape gains on real pairs, for docs/cars.md.

    python -m benchmarks.results.cars --data FOLDER [--parts pairs hard drives world] [--store]

A near car has 4,000 pixels and a median true flow of 15 px. It is scored on its mask, also where
the prediction gets only its box. Detection downloads two models, and its results are kept in `--cache`.
"""

import argparse
import os
import tempfile
import warnings
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple
from unittest import mock

os.environ.setdefault("OMP_NUM_THREADS", "1")

import cv2
import numpy as np
from benchmarks.results.objects import follow
from benchmarks.results.scene_geometry import kitti_samples, mean_scores, network_flow, refined
from benchmarks.results.tables import Cell, Table, add_store_option, report_table

import semraft
from semraft import Instances, SceneOptions, runtime
from semraft.data.datasets.kitti_raw import IMAGES
from semraft.inference.objects.labeling.class_names import CAR, common_class
from semraft.inference.objects.sources import instances_of_sample
from semraft.inference.scene.cars import stage
from semraft.sample import FlowSample

WITH_PARKED_CARS = 3, 6, 15, 21, 33, 39, 48, 51, 60, 63, 75, 111, 126, 132, 138, 141, 151, 180
"""The pairs of KITTI 2012 that show near cars."""
MIN_PIXELS, MIN_FLOW_PX, MIN_POINTS = 4000, 15, 30
HARM_POINTS = 5
CROP_SEED = 1
"""The settings were chosen on other crops."""
WAYS = "no labels", "outlines", "shapes"


class Case(NamedTuple):
    """A pair, the labels that its prediction gets, and the masks of the cars that are scored."""

    sample: FlowSample
    labels: object
    cars: list[np.ndarray]


def find_near_cars(sample: FlowSample, objects: Instances) -> list[np.ndarray]:
    masks = (objects.ids == n for n, name in enumerate(objects.classes or (), 1) if common_class(name) == CAR)
    return [
        mask
        for mask in masks
        if mask.sum() >= MIN_PIXELS
        and (mask & sample.valid).sum() >= MIN_POINTS
        and np.median(np.hypot(*sample.flow[mask & sample.valid].T)) >= MIN_FLOW_PX
    ]


def detect(sample: FlowSample, cache: Path) -> Instances:
    file = cache / f"{sample.dataset}-{sample.id.replace('/', '-')}.npz"
    if not file.exists():
        found = semraft.label(sample.image1)
        np.savez_compressed(file, ids=found.ids, classes=list(found.classes or ()))
    with np.load(file) as stored:
        return Instances(stored["ids"], tuple(stored["classes"].tolist()))


def to_case(sample: FlowSample, objects: Instances) -> Case:
    return Case(sample, objects, find_near_cars(sample, objects))


def with_boxes(cases: list[Case]) -> list[Case]:
    """Replace the labels with their boxes, which have no classes."""
    return [case._replace(labels=case.labels.boxes.astype(float)) for case in cases]


def load_cases(options: argparse.Namespace) -> tuple[list[Case], list[Case]]:
    """Return KITTI 2015 with its own masks, and KITTI 2012 with the detector's."""
    streets = semraft.open_dataset("kitti-2012", options.data / "kitti2012_rebuilt", "val")
    parked = [streets.read(pair) for pair in streets.pairs if int(pair.id) in WITH_PARKED_CARS]
    return (
        [to_case(sample, instances_of_sample(sample)) for sample in kitti_samples(options.data)],
        [to_case(sample, detect(sample, options.cache)) for sample in parked],
    )


def score_regions(flows: Iterable[np.ndarray], case: Case) -> np.ndarray:
    """Return a row for the pair and for each car, with its valid pixels and the Fl of each flow."""
    sample = case.sample
    regions = [sample.valid, *(mask & sample.valid for mask in case.cars)]
    scores = [[semraft.evaluate_flow(flow, sample.flow, one)["fl"] for one in regions] for flow in flows]
    return np.transpose([[one.sum() for one in regions], *scores])


def summarize(scores: list[np.ndarray]) -> list[Cell]:
    """Return the mean Fl of the pairs, the pooled Fl of the cars, and the cars that the last flow harms."""
    cars = np.vstack([one[1:] for one in scores])
    harmed = (cars[:, -1] > cars[:, -2] + HARM_POINTS).sum()
    of_pairs = np.mean([one[0, 1:] for one in scores], axis=0)
    return [*of_pairs, *np.average(cars[:, 1:], axis=0, weights=cars[:, 0]), f"{harmed} of {len(cars)}"]


def score_cases(cases: Iterable[Case], options: SceneOptions = SceneOptions()) -> list[Cell]:
    """Score the default prediction in each of `WAYS`."""
    scores = []
    for case in cases:
        given = network_flow("small", case.sample)
        ways = (None, options), (case.labels, replace(options, car_shape=False)), (case.labels, options)
        flows = (refined([given], [case.sample], [labels], chosen)[0] for labels, chosen in ways)
        scores.append(score_regions(flows, case))
    return summarize(scores)


def to_table(rows: dict[str, list[Cell]], ways: tuple[str, ...] = WAYS) -> Table:
    titles = [f"{region}: {way}" for region in ("all", "near cars") for way in ways]
    columns = dict.fromkeys(["Fl, %", *titles, "harmed cars"], ".1f")
    return Table(columns, [[name, *cells] for name, cells in rows.items()])


def pairs(options: argparse.Namespace) -> Table:
    """Score each kind of label."""
    traffic, parked = load_cases(options)
    groups = {
        "KITTI 2015, its masks": traffic,
        "KITTI 2015, `detect`": [one._replace(labels=detect(one.sample, options.cache)) for one in traffic],
        "KITTI 2015, boxes": with_boxes(traffic),
        "KITTI 2012, `detect`": parked,
        "KITTI 2012, boxes": with_boxes(parked),
    }
    return to_table({name: score_cases(cases) for name, cases in groups.items()})


def cut_cars(cases: list[Case]) -> Iterator[Case]:
    """Crop a pair for each near car, so that the image's border removes up to half of that car."""
    random = np.random.default_rng(CROP_SEED)
    for sample, objects, cars in cases:
        for mask in cars:
            left, right = np.flatnonzero(mask.any(axis=0))[[0, -1]]
            lost = round(random.uniform(0.1, 0.5) * (right - left))
            kept = np.s_[:, left + lost :] if left + right < mask.shape[1] else np.s_[:, : right - lost]
            arrays = {
                name: getattr(sample, name)[kept].copy() for name in ("image1", "image2", "flow", "valid")
            }
            cropped = FlowSample(id=sample.id, scene=sample.scene, dataset=sample.dataset, **arrays)
            if cut := find_near_cars(cropped, Instances(mask[kept].astype(np.int32), ("car",))):
                yield Case(cropped, Instances(objects.ids[kept].copy(), objects.classes), cut)


def hard(options: argparse.Namespace) -> Table:
    """Score cars that the border cuts, and wrong lenses, on both datasets together."""
    traffic, parked = load_cases(options)
    rows = {"cars cut by a crop": score_cases(cut_cars(traffic + parked))}
    for degrees in (60, 100):
        rows[f"a lens of {degrees} degrees"] = score_cases(
            traffic + parked, SceneOptions(field_of_view_deg=degrees)
        )
    return to_table(rows)


def drives(options: argparse.Namespace) -> Table:
    """Score a stream with KITTI's boxes on the detector's near cars of every fourth pair."""
    changes = {
        "outlines": ("semraft.inference.scene.cars.stage.MAX_CARS", 0),
        "shapes": ("semraft.inference.scene.cars.stage.MAX_CARS", stage.MAX_CARS),
    }
    rows = {}
    for file in sorted(options.data.rglob("*_sync/tracking*.txt")):
        dataset = semraft.open_dataset("kitti-raw-moving", file.parent)
        samples = [dataset[number] for number in range(0, len(dataset), 4)]
        frames = sorted((file.parent / IMAGES).iterdir())
        flows = []
        for change in changes.values():
            with mock.patch(*change):
                flows.append([one.flow for one in follow(frames, str(file), []) if one.frame % 4 == 0])
        cases = (to_case(sample, detect(sample, options.cache)) for sample in samples)
        scores = [score_regions(some, case) for case, *some in zip(cases, *flows, strict=True)]
        rows[f"drive {file.parent.name.split('_')[-2]}"] = summarize(scores)
    return to_table(rows, tuple(changes))


def world(options: argparse.Namespace) -> Table:
    """Score synthetic scenes, whose cars are two boxes and so have the wrong shape."""
    dataset = semraft.open_dataset("world", split="val", size=(320, 768))
    samples = [dataset[number] for number in range(100, 140)]
    given = [network_flow("small", sample) for sample in samples]
    labels = list(map(instances_of_sample, samples))
    rows = [
        [name, *mean_scores(refined(given, samples, labels, SceneOptions(car_shape=is_on)), samples)]
        for name, is_on in (("outlines", False), ("shapes", True))
    ]
    return Table({"40 scenes of `world`": "", "EPE": ".2f", "Fl": ".1f"}, rows)


def main() -> None:
    parts = {part.__name__: part for part in (pairs, hard, drives, world)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--cache", type=Path, help="An existing folder for the detections.")
    parser.add_argument("--parts", nargs="+", choices=parts, default=list(parts))
    add_store_option(parser)
    options = parser.parse_args()
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    with tempfile.TemporaryDirectory() as temporary:
        options.cache = options.cache or Path(temporary)
        for name in options.parts:
            report_table(f"cars-{name}", parts[name](options), options.store)


if __name__ == "__main__":
    main()
