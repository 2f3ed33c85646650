"""Measure the manual's tables of the flow's accuracy on single real pairs.

    python -m benchmarks.results.accuracy --data FOLDER [--parts static-streets traffic ...] [--store]

benchmarks/README.md describes FOLDER. The parts `static-streets` and `adaptation` pool KITTI's pixels, as
`semraft evaluate` does, and the other scores are means over pairs. Detection downloads two models.

The part `adaptation` trains two networks in the folder `--runs`.
"""

import argparse
import os
import warnings
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

os.environ.setdefault("OMP_NUM_THREADS", "1")

import cv2
import numpy as np
import torch
from benchmarks.results.real_pairs import ddad_pairs, highway_pairs, real_pairs
from benchmarks.results.scene_geometry import kitti_samples, mean_scores, pool_scores, refined, scores
from benchmarks.results.tables import Table, add_store_option, report_table
from benchmarks.tools.selector_inputs import scale_error
from scipy import stats

import semraft
from semraft import runtime
from semraft.data.frames import Cut
from semraft.evaluation.validate import PADDED_BELOW
from semraft.inference.objects.sources import instances_of_sample
from semraft.inference.revision import METHOD_REVISION
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import Flow, FlowSample

PUBLIC = "weights/raft-small.pth"
FAST = {"finish": "rigid", "fast": True}
Method = Callable[[FlowSample], Flow]


def dis(sample: FlowSample) -> Flow:
    return opencv_flow(sample.image1, sample.image2)


def load_method(
    weights: str | Path = "small",
    find_objects: Callable[[FlowSample], object] | None = None,
    **options: object,
) -> Method:
    """Return a function that predicts a sample as `semraft evaluate` does."""
    model = semraft.load(weights)

    def predict(sample: FlowSample) -> Flow:
        padding = "none" if sample.dataset in PADDED_BELOW else "half"
        objects = find_objects(sample) if find_objects else None
        estimate = semraft.estimate(
            model, sample.image1, sample.image2, keep="last", top_padding=padding, objects=objects, **options
        )
        return estimate.flows[-1]

    return predict


def score_methods(methods: Sequence[Method], samples: Sequence[FlowSample]) -> list[float]:
    """Return the EPE and the Fl of one method after the other."""
    return [score for method in methods for score in mean_scores(list(map(method, samples)), samples)]


def score_columns(*titles: str) -> dict[str, str]:
    columns = {}
    for title in titles:
        columns |= {f"{title}: EPE": ".2f", f"{title}: Fl": ".1f"}
    return columns


def static_streets(options: argparse.Namespace) -> Table:
    """Score each way to predict on KITTI 2012."""
    samples = list(semraft.open_dataset("kitti-2012", options.data / "kitti2012_rebuilt", "val"))
    methods = {
        "DIS": dis,
        "`--fast`": load_method(**FAST),
        "the default": load_method(),
    }
    pair_scores = {name: np.zeros((len(samples), 2)) for name in methods}
    for number, sample in enumerate(samples):
        for name, method in methods.items():
            pair_scores[name][number] = scores([method(sample)], [sample])[0]
    changes = (pair_scores["`--fast`"] - pair_scores["the default"])[:, 1]
    low, high = stats.ttest_1samp(changes, 0).confidence_interval()
    print(f"`--fast` changes the mean Fl by {changes.mean():+.2f} points ({low:+.2f} to {high:+.2f}).")
    rows = [[name, *pool_scores(pair_scores[name], samples)] for name in methods]
    return Table({"method": "", "EPE": ".2f", "Fl": ".1f"}, rows)


def traffic(options: argparse.Namespace) -> Table:
    """Score inputs of rising quality on KITTI 2015, before and after the refinement, as means over pairs."""
    samples = kitti_samples(options.data)

    def average(results: Iterable[Iterable[Flow]]) -> list[float]:
        return [score for flows in results for score in scores(list(flows), samples).mean(axis=0)]

    from_dis = [dis, load_method(**FAST), load_method(find_objects=instances_of_sample, **FAST)]
    from_network = [load_method(finish="none"), load_method(), load_method(find_objects=instances_of_sample)]
    rows = [
        ["DIS (`--fast`)", *average(map(method, samples) for method in from_dis)],
        ["the included weights", *average(map(method, samples) for method in from_network)],
    ]
    rows[1][4] = rows[1][6] = "[see cars](cars.md#single-pairs)"  # That page has the Fl of the default.
    labels = [instances_of_sample(sample) for sample in samples]
    public = list(map(load_method(options.data / PUBLIC), samples))
    for name, factor in {"`raft-small.pth`": 1, "a quarter of its error": 0.25, "ground truth": 0}.items():
        input_flows = [
            scale_error(flow, sample, factor) for flow, sample in zip(public, samples, strict=True)
        ]
        results = input_flows, refined(input_flows, samples), refined(input_flows, samples, labels)
        rows.append([name, *average(results)])
    return Table({"input": ""} | score_columns("as given", "refined", "with labels"), rows)


def other_cameras(options: argparse.Namespace) -> Table:
    """Score other cameras, and scenes that are not drives."""
    datasets = {
        "DDAD": list(ddad_pairs(options.data)),
        "highway, road only": list(highway_pairs(options.data)),
        "Middlebury": real_pairs(options.data / "middlebury", ["middlebury"]),
        "FlyingChairs": real_pairs(options.data / "flyingchairs", ["chairs"]),
        "Sintel": list(semraft.open_dataset("sintel-final", options.data / "sintel_pairs", "train")),
    }
    methods = {
        "DIS": dis,
        "network only": load_method(finish="none"),
        "`fused`": load_method(finish="fused"),
        "default": load_method(),
        "`--fast`": load_method(**FAST),
    }
    rows = [
        [name, len(samples), *score_methods(list(methods.values()), samples)]
        for name, samples in datasets.items()
    ]
    return Table({"dataset": "", "pairs": "d"} | score_columns(*methods), rows)


def adaptation(options: argparse.Namespace) -> Table:
    """Adapt the public weights to two drives, and score the networks on KITTI's own ground truth."""
    public = options.data / PUBLIC
    runs = options.runs / f"revision-{METHOD_REVISION}"
    by_day = options.data / "kitti_raw/2011_09_26/2011_09_26_drive_0013_sync/image_02/data"
    at_night = options.data / "dashcams/night.mp4"
    networks = {
        "nothing": public,
        "KITTI's drive 0013, 144 frames": semraft.adapt(by_day, runs / "day", public).run,
        "a dashcam at night, 100 pairs and 100 steps": semraft.adapt(
            at_night, runs / "night", public, cut=Cut(0, 100), steps=100
        ).run,
    }
    datasets = {
        "KITTI 2015": kitti_samples(options.data),
        "KITTI 2012": list(semraft.open_dataset("kitti-2012", options.data / "kitti2012", "val")),
    }
    rows = []
    for name, weights in networks.items():
        method = load_method(weights, num_updates=12)
        outliers = []
        for samples in datasets.values():
            network_flows = list(map(method, samples))
            outliers += [
                mean_scores(flows, samples)[1] for flows in (network_flows, refined(network_flows, samples))
            ]
        rows.append([name, *outliers])
    columns = {f"{name}: {score}": ".1f" for name in datasets for score in ("Fl", "refined Fl")}
    return Table({"adapted to": ""} | columns, rows)


PARTS = {
    "static-streets": static_streets,
    "traffic": traffic,
    "other-cameras": other_cameras,
    "adaptation": adaptation,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--runs", type=Path, default=Path("runs"), help="The folder of the trained networks.")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    add_store_option(parser)
    options = parser.parse_args()
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    for name in options.parts:
        report_table(name, PARTS[name](options), options.store)


if __name__ == "__main__":
    main()
