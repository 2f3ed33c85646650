"""Measure what labels and a car's shape gain on real pairs, for benchmarks/results/cars.md.

    python -m benchmarks.results.cars --data FOLDER [--decoders RUN ...] [--parts PART ...] [--store]

A near car has 4,000 pixels and a median true flow of 15 px. It is scored on its mask, also where
the prediction gets only its box. Detection downloads two models, and its results are kept in `--cache`.
docs/train.md has the commands that train the decoders. Their rows are named after their folders.
"""

import argparse
import os
import tempfile
import warnings
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple

os.environ.setdefault("OMP_NUM_THREADS", "1")

import cv2
import numpy as np
from benchmarks.results.objects import follow
from benchmarks.results.scene_geometry import kitti_folder, kitti_samples, mean_scores, network_flow, refined
from benchmarks.results.tables import Cell, Table, add_store_option, report_table

import semraft
from semraft import Instances, SceneOptions, runtime
from semraft.data.datasets.kitti_raw import IMAGES
from semraft.data.labels.synonyms import CAR, common_class
from semraft.data.objects.ids import as_regions, split_into_parts
from semraft.data.objects.own_vehicle import is_own_vehicle
from semraft.inference.objects.decoder_objects import DecoderSource
from semraft.inference.objects.pretrained.labeler import shared_labeler
from semraft.inference.objects.sources import instances_of_sample
from semraft.models.running.settings import resolve_settings
from semraft.sample import FlowSample

WITH_PARKED_CARS = 3, 6, 15, 21, 33, 39, 48, 51, 60, 63, 75, 111, 126, 132, 138, 141, 151, 180
"""The pairs of KITTI 2012 that show near cars."""
MIN_PIXELS, MIN_FLOW_PX, MIN_POINTS = 4000, 15, 30
HARM_POINTS = 5
CROP_SEED = 1
"""The settings were chosen on other crops."""
LOSS_POINTS = 1
NO_SHAPE = "without the shape"
LOOSE_FRAC = 0.1
GAP_PX = 6
"""A class map that is made from masks closes gaps of this width between cars, as a segmenter does."""


class Case(NamedTuple):
    """A pair, the labels that its prediction gets, and the masks of the cars that are scored."""

    sample: FlowSample
    labels: object
    cars: list[np.ndarray]


get_labels = attrgetter("labels")


def find_near_cars(sample: FlowSample, objects: Instances) -> list[np.ndarray]:
    masks = (objects.ids == n for n, name in enumerate(objects.classes or (), 1) if common_class(name) == CAR)
    return [
        mask
        for mask in masks
        if mask.sum() >= MIN_PIXELS
        and (mask & sample.valid).sum() >= MIN_POINTS
        and np.median(np.hypot(*sample.flow[mask & sample.valid].T)) >= MIN_FLOW_PX
    ]


def detect(sample: FlowSample, cache: Path) -> tuple[Instances, dict[str, np.ndarray]]:
    """Return the objects of `--objects detect`, and the detector's own boxes."""
    file = cache / f"{sample.dataset}-{sample.id.replace('/', '-')}.npz"
    if not file.exists():
        labeler = shared_labeler()
        detections = labeler.detect(sample.image1)
        detections = [
            detection
            for detection in detections
            if not is_own_vehicle(detection.box, detection.name, sample.valid.shape)
        ]
        masks = labeler.outline(detections, sample.image1)
        np.savez_compressed(
            file,
            ids=masks.ids,
            classes=list(masks.classes or ()),
            may_be_car=np.zeros(masks.count, bool) if masks.may_be_car is None else masks.may_be_car,
            boxes=[detection.box for detection in detections],
            labels=[detection.name for detection in detections],
            scores=[detection.score for detection in detections],
        )
    with np.load(file) as stored:
        objects = Instances(stored["ids"], tuple(stored["classes"].tolist()), may_be_car=stored["may_be_car"])
        return objects, {key: stored[key] for key in ("boxes", "labels", "scores")}


def to_case(sample: FlowSample, objects: Instances) -> Case:
    return Case(sample, objects, find_near_cars(sample, objects))


def to_class_map(objects: Instances) -> Instances:
    """Merge the masks of each class into connected regions."""
    names = ["", *sorted({"car", *(objects.classes or ())})]
    classes = np.array([0, *map(names.index, objects.classes or ())])[objects.ids]
    is_car = (classes == names.index("car")).view(np.uint8)
    is_gap = cv2.morphologyEx(is_car, cv2.MORPH_CLOSE, np.ones((GAP_PX + 1,) * 2, np.uint8)) > classes
    ids, values = split_into_parts(np.where(is_gap, names.index("car"), classes))
    return as_regions(Instances(ids, tuple(names[value] for value in values)))


def to_loose_boxes(objects: Instances) -> dict[str, object]:
    margins = LOOSE_FRAC * (objects.boxes[:, 2:] - objects.boxes[:, :2])
    return {"boxes": objects.boxes + np.hstack([-margins, margins]), "labels": objects.classes}


def segment(source: DecoderSource, case: Case) -> Instances:
    return source.find_objects(case.sample.image1)


def load_decoders(runs: list[Path]) -> dict[str, Callable[[Case], object]]:
    """Return the labels of `--objects decoder` for each run, as a function of the case."""
    forms = {}
    for run in runs:
        model = semraft.load(run)
        forms[f"decoder `{run.name}`"] = partial(segment, DecoderSource(model, resolve_settings(model)))
    return forms


def load_cases(options: argparse.Namespace) -> tuple[list[Case], list[Case]]:
    """Return KITTI 2015 with its own masks, and KITTI 2012 with the detector's."""
    streets = semraft.open_dataset("kitti-2012", options.data / "kitti2012_rebuilt", "val")
    parked = [streets.read(pair) for pair in streets.pairs if int(pair.id) in WITH_PARKED_CARS]
    return (
        [to_case(sample, instances_of_sample(sample)) for sample in kitti_samples(options.data)],
        [to_case(sample, detect(sample, options.cache)[0]) for sample in parked],
    )


def score_regions(flows: Iterable[np.ndarray], case: Case) -> np.ndarray:
    """Return a row for the pair and for each car, with its valid pixels and the Fl of each flow."""
    sample = case.sample
    regions = [sample.valid, *(mask & sample.valid for mask in case.cars)]
    scores = [
        [semraft.evaluate_flow(flow, sample.flow, region)["fl"] for region in regions] for flow in flows
    ]
    return np.transpose([[region.sum() for region in regions], *scores])


def summarize(scores: list[np.ndarray]) -> list[Cell]:
    """Return the mean Fl of the pairs, the pooled Fl of the cars, and what the second flow harms."""
    pair_fl = np.array([rows[0, 1:] for rows in scores])
    cars = np.vstack([rows[1:] for rows in scores])
    return [
        *pair_fl.mean(axis=0),
        *np.average(cars[:, 1:], axis=0, weights=cars[:, 0]),
        f"{(np.diff(pair_fl) > LOSS_POINTS).sum()} of {len(pair_fl)}",
        f"{(np.diff(cars[:, 1:]) > HARM_POINTS).sum()} of {len(cars)}",
    ]


def score_forms(
    cases: Iterable[Case], forms: dict[str, Callable[[Case], object]], options: SceneOptions = SceneOptions()
) -> dict[str, list[Cell]]:
    """Score the default prediction with each form of labels against the prediction without labels."""
    scores = {name: [] for name in forms}
    for case in cases:
        input_flow = network_flow("small", case.sample)
        (plain,) = refined([input_flow], [case.sample], [None], options)
        for name, form in forms.items():
            chosen = replace(options, car_shape=not name.endswith(NO_SHAPE))
            (labeled,) = refined([input_flow], [case.sample], [form(case)], chosen)
            scores[name].append(score_regions([plain, labeled], case))
    return {name: summarize(form_scores) for name, form_scores in scores.items()}


def score_dataset(
    year: int, cases: Iterable[Case], forms: dict[str, Callable[[Case], object]]
) -> dict[str, list[Cell]]:
    return {f"KITTI {year}, {name}": cells for name, cells in score_forms(cases, forms).items()}


def to_table(rows: dict[str, list[Cell]], ways: tuple[str, str] = ("no labels", "labels")) -> Table:
    titles = [f"{region}: {way}" for region in ("all", "near cars") for way in ways]
    columns = dict.fromkeys(["Fl, %", *titles, "pairs that lose", "harmed cars"], ".1f")
    return Table(columns, [[name, *cells] for name, cells in rows.items()])


def pairs(options: argparse.Namespace) -> Table:
    """Score each form of labels."""
    traffic, parked = load_cases(options)
    class_maps = kitti_folder(options.data) / "semantic"
    boxes = {
        "DETR's boxes": lambda case: detect(case.sample, options.cache)[1],
        "exact boxes": lambda case: case.labels.boxes.astype(float),
        "loose boxes": lambda case: to_loose_boxes(case.labels),
    }
    traffic_forms = {
        "its masks": get_labels,
        f"its masks, {NO_SHAPE}": get_labels,
        "its class maps": lambda case: class_maps / f"{case.sample.id}_10.png",
        "a binary mask": lambda case: case.labels.ids > 0,
        "`detect`": lambda case: detect(case.sample, options.cache)[0],
    }
    parked_forms = {"`detect`": get_labels, "class maps": lambda case: to_class_map(case.labels)}
    decoders = load_decoders(options.decoders)
    rows = score_dataset(2015, traffic, traffic_forms | boxes | decoders)
    return to_table(rows | score_dataset(2012, parked, parked_forms | boxes | decoders))


def mirror(case: Case) -> Case:
    """Flip a pair, its masks and its cars horizontally."""
    sample, objects, cars = case
    arrays = {name: getattr(sample, name)[:, ::-1].copy() for name in ("image1", "image2", "flow", "valid")}
    arrays["flow"][..., 0] *= -1
    flipped = FlowSample(id=sample.id, scene=sample.scene, dataset=sample.dataset, **arrays)
    return Case(flipped, replace(objects, ids=objects.ids[:, ::-1].copy()), [car[:, ::-1] for car in cars])


def mirrored(options: argparse.Namespace) -> Table:
    """Score regions on the mirrored pairs, which shows how much of a score is due to chance."""
    traffic, parked = (map(mirror, cases) for cases in load_cases(options))
    forms = {"class maps": lambda case: to_class_map(case.labels)} | load_decoders(options.decoders)
    return to_table(score_dataset(2015, traffic, forms) | score_dataset(2012, parked, forms))


def cut_cars(cases: list[Case]) -> Iterator[Case]:
    """Crop a pair for each near car, so that the image's border removes up to half of that car."""
    random = np.random.default_rng(CROP_SEED)
    for sample, objects, cars in cases:
        for mask in cars:
            left, right = np.flatnonzero(mask.any(axis=0))[[0, -1]]
            lost = round(random.uniform(0.1, 0.5) * (right - left))
            window = np.s_[:, left + lost :] if left + right < mask.shape[1] else np.s_[:, : right - lost]
            arrays = {
                name: getattr(sample, name)[window].copy() for name in ("image1", "image2", "flow", "valid")
            }
            cropped = FlowSample(id=sample.id, scene=sample.scene, dataset=sample.dataset, **arrays)
            if cut := find_near_cars(cropped, Instances(mask[window].astype(np.int32), ("car",))):
                yield Case(cropped, Instances(objects.ids[window].copy(), objects.classes), cut)


def hard(options: argparse.Namespace) -> Table:
    """Score cars that the border cuts, and wrong lenses, on both datasets together."""
    traffic, parked = load_cases(options)
    rows = score_forms(cut_cars(traffic + parked), {"cars cut by a crop": get_labels})
    for degrees in (60, 100):
        lens = SceneOptions(field_of_view_deg=degrees)
        rows |= score_forms(traffic + parked, {f"a lens of {degrees} degrees": get_labels}, lens)
    return to_table(rows)


def drives(options: argparse.Namespace) -> Table:
    """Score a stream with KITTI's boxes on the detector's near cars of every fourth pair."""
    rows = {}
    for file in sorted(options.data.rglob("*_sync/tracking*.txt")):
        dataset = semraft.open_dataset("kitti-raw-moving", file.parent)
        samples = [dataset[number] for number in range(0, len(dataset), 4)]
        frames = sorted((file.parent / IMAGES).iterdir())
        flows = [
            [pair.flow for pair in follow(frames, str(file), [], car_shape) if pair.frame % 4 == 0]
            for car_shape in (False, True)
        ]
        cases = (to_case(sample, detect(sample, options.cache)[0]) for sample in samples)
        scores = [score_regions(pair_flows, case) for case, *pair_flows in zip(cases, *flows, strict=True)]
        rows[f"drive {file.parent.name.split('_')[-2]}"] = summarize(scores)
    return to_table(rows, ("outlines", "shapes"))


def world(options: argparse.Namespace) -> Table:
    """Score synthetic scenes, whose cars are two boxes and so have the wrong shape."""
    dataset = semraft.open_dataset("world", split="val", size=(320, 768))
    samples = [dataset[number] for number in range(100, 140)]
    input_flows = [network_flow("small", sample) for sample in samples]
    labels = list(map(instances_of_sample, samples))
    rows = [
        [name, *mean_scores(refined(input_flows, samples, labels, SceneOptions(car_shape=is_on)), samples)]
        for name, is_on in (("outlines", False), ("shapes", True))
    ]
    return Table({"40 scenes of `world`": "", "EPE": ".2f", "Fl": ".1f"}, rows)


def main() -> None:
    parts = {part.__name__: part for part in (pairs, mirrored, hard, drives, world)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--cache", type=Path, help="An existing folder for the detections.")
    parser.add_argument("--decoders", type=Path, nargs="+", default=[], help="Runs that have a decoder.")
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
