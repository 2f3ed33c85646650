"""Score real and synthetic pairs with and without the scene estimation, for docs/scene-geometry.md.

    python -m benchmarks.results.scene_geometry --data FOLDER [--public raft-small.pth] [--parts kitti ...]

The script searches FOLDER for KITTI 2015 with its `semantic` and `instance` folders, Middlebury, Sintel,
FlyingChairs and the folders of `cameras`. Scores are "EPE in pixels / Fl in percent". KITTI's are over the
pixels of all pairs, and the others are means over pairs.

The part `speed` needs the git history. `detected` and `headline`, which gives the times, run only on
request, because they download two models.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
import warnings
from collections.abc import Sequence
from dataclasses import fields
from functools import cache, partial
from pathlib import Path
from timeit import timeit

os.environ.setdefault("OMP_NUM_THREADS", "1")

import cv2
import numpy as np
import torch
from benchmarks.results.real_pairs import ddad_pairs, highway_pairs, real_pairs
from benchmarks.results.tables import print_header, print_row
from benchmarks.tools import selector_inputs
from scipy import stats

import semraft
from semraft import SceneOptions, runtime
from semraft.inference import EARLY_UPDATES, estimate
from semraft.inference.classical import fuse_with_classical
from semraft.inference.finishing import run_network, run_short_pass
from semraft.inference.objects.sources import objects_of_sample
from semraft.inference.scene.dense import opencv_flow
from semraft.inference.settings import resolve_settings
from semraft.sample import Estimate, FlowSample

ROOT, RELEASE = Path(__file__).parents[2], "0bb8fdbc"
FIRST_SCENE = 5000
"""No setting was chosen on the synthetic scenes from this number on."""
TIMER = """
import sys, time, cv2, torch, semraft.runtime
torch.set_num_threads(1), cv2.setNumThreads(1), semraft.runtime.keep_freed_memory()
model, samples = semraft.load(), list(semraft.open_dataset("kitti", sys.argv[1], "val"))
for line in sys.stdin:
    index, fast = map(int, line.split())
    start = time.process_time()
    semraft.predict(model, samples[index].image1, samples[index].image2, fast=bool(fast))
    print(time.process_time() - start, flush=True)
"""


def scores(flows: Sequence[np.ndarray], samples: Sequence[FlowSample]) -> np.ndarray:
    """Return the EPE and Fl of each pair."""
    found = (
        semraft.evaluate_flow(flow, one.flow, one.valid) for flow, one in zip(flows, samples, strict=True)
    )
    return np.array([(one["epe"], one["fl"]) for one in found])


def cell(flows: Sequence[np.ndarray], samples: Sequence[FlowSample]) -> str:
    """Format the mean EPE and Fl. KITTI's pixels are pooled, as `semraft evaluate` pools them."""
    weights = [one.valid.sum() if one.dataset == "kitti" else 1 for one in samples]
    return "{:.2f} / {:.1f}".format(*np.average(scores(flows, samples), axis=0, weights=weights))


def run(weights: str, samples: Sequence[FlowSample], **options: object) -> list[Estimate]:
    """Predict the samples as `semraft evaluate` does."""
    model = semraft.load(weights)
    return [
        estimate(
            model,
            one.image1,
            one.image2,
            None,
            top_padding="none" if one.dataset == "kitti" else "half",
            **options,
        )
        for one in samples
    ]


def last(estimates: Sequence[Estimate]) -> list[np.ndarray]:
    return [one.flows[-1] for one in estimates]


def refined(
    flows: Sequence[np.ndarray | None],
    samples: Sequence[FlowSample],
    objects: Sequence[object] | None = None,
    options: SceneOptions = SceneOptions(),
) -> list[np.ndarray]:
    return [
        semraft.estimate_scene(one.image1, one.image2, flow, ids, options=options).flow
        for one, flow, ids in zip(samples, flows, objects or [None] * len(samples), strict=True)
    ]


@cache
def kitti_folder(data: Path) -> Path:
    return next(path.parent for path in sorted(data.rglob("instance")) if (path.parent / "flow_occ").is_dir())


@cache
def kitti_samples(data: Path) -> list[FlowSample]:
    return list(semraft.open_dataset("kitti", kitti_folder(data), "val"))


@cache
def reduced_flows(data: Path, weights: str) -> list[np.ndarray]:
    """Return the flows that the default post-processing starts from on KITTI."""
    return [network_flow(weights, sample) for sample in kitti_samples(data)]


def network_flow(weights: str, sample: FlowSample) -> np.ndarray:
    model = semraft.load(weights)
    settings = resolve_settings(model, finish="rigid")
    padding = "none" if sample.dataset == "kitti" else "half"
    run_pass = run_short_pass if settings.short_pass else run_network
    return run_pass(model, sample.image1, sample.image2, settings, top_padding=padding).flows[-1]


def kitti(options: argparse.Namespace) -> None:
    """Score inputs of rising quality, the confidence, and the effect of a label in a corner."""
    samples = kitti_samples(options.data)
    labels = [objects_of_sample(sample) for sample in samples]
    print_header(f"{len(samples)} KITTI pairs, input", "as given", "refined", "with KITTI's labels")
    dis, start = (
        [opencv_flow(one.image1, one.image2) for one in samples],
        reduced_flows(options.data, options.weights),
    )
    alone = last(run(options.weights, samples, finish="none"))
    rows = {"DIS (`--fast`)": (dis, [None] * len(samples)), f"`{options.weights}`": (alone, start)}
    if options.public:
        public = last(run(options.public, samples))
        for kept in (1, 0.5, 0.25, 0):
            flows = [selector_inputs.scale_error(*both, kept) for both in zip(public, samples, strict=True)]
            rows[f"`{Path(options.public).name}`, error x {kept}" if kept else "ground truth"] = flows, flows
    for name, (given, flows) in rows.items():
        print_row(
            name,
            cell(given, samples),
            *(cell(refined(flows, samples, ids), samples) for ids in (None, labels)),
        )

    doubtful, outliers, changes = 0, 0, []
    for sample, flow in zip(samples, start, strict=True):
        scene = semraft.estimate_scene(sample.image1, sample.image2, flow)
        errors, lengths = (
            np.linalg.norm(one[sample.valid], axis=1) for one in (scene.flow - sample.flow, sample.flow)
        )
        is_outlier, confidence = errors > np.maximum(3, 0.05 * lengths), scene.confidence[sample.valid]
        doubtful += is_outlier[confidence <= np.percentile(confidence, 20)].sum()
        outliers += is_outlier.sum()
        corners = [
            np.pad(np.ones((side, side), int), [(0, all_ - side) for all_ in flow.shape[:2]])
            for side in (1, 24)
        ]
        changes.append(
            [
                np.linalg.norm(one - scene.flow, axis=2).mean()
                for one in refined([flow] * 2, [sample] * 2, corners)
            ]
        )
    print(f"\nOutliers in the least confident fifth of the pixels: {doubtful / outliers:.0%}")
    print(
        "Mean change by a label of 1 and of 24 x 24 pixels in a corner: {:.3f} and {:.3f} px".format(
            *np.mean(changes, axis=0)
        )
    )


def detected(options: argparse.Namespace) -> None:
    """Score KITTI with model-labelled masks and boxes."""
    samples, start = kitti_samples(options.data), reduced_flows(options.data, options.weights)
    semraft.label(samples[0].image1[:64, :64])  # This loads the models.
    begin = time.process_time()
    found = [semraft.label(sample.image1) for sample in samples]
    print(f"\nLabeling takes {(time.process_time() - begin) / len(samples):.1f} s of CPU time per frame.")
    print_header("KITTI", "detected masks", "their boxes")
    choices = found, [one.boxes.astype(float) for one in found]
    print_row(f"`{options.weights}`", *(cell(refined(start, samples, ids), samples) for ids in choices))


def headline(options: argparse.Namespace) -> None:
    """Score and time each way to predict."""
    groups = [kitti_samples(options.data), list(ddad_pairs(options.data))]

    def detect(sample: FlowSample) -> np.ndarray:
        start = network_flow(options.weights, sample)
        return refined([start], [sample], [semraft.label(sample.image1)])[0]

    methods = {
        "DIS": lambda sample: opencv_flow(sample.image1, sample.image2),
        "`--finish none`": lambda sample: last(run(options.weights, [sample], finish="none"))[0],
        "`--fast`": lambda sample: last(run(options.weights, [sample], fast=True))[0],
        "default": lambda sample: last(run(options.weights, [sample], finish="rigid"))[0],
        "`--objects detect`": detect,
    }
    print_header("method", "KITTI", "DDAD", "CPU time on KITTI, s")
    for name, method in methods.items():
        cells, seconds = [], []
        for samples in groups[::-1]:  # KITTI is last, so its time excludes the loading.
            started_s = time.process_time()
            flows = [method(sample) for sample in samples]
            seconds.append((time.process_time() - started_s) / len(samples))
            cells.insert(0, cell(flows, samples))
        print_row(name, *cells, f"{seconds[-1]:.2f}")


def other_scenes(options: argparse.Namespace) -> None:
    """Score other cameras, and scenes that are no drives."""
    groups = {"DDAD": list(ddad_pairs(options.data)), "highway, the road": list(highway_pairs(options.data))}
    groups |= {name: real_pairs(options.data, [name.lower()]) for name in ("Middlebury", "Chairs")}
    folders = sorted(options.data.rglob("training/final"))
    groups["Sintel"] = [
        one for path in folders for one in semraft.open_dataset("sintel-final", path.parents[1], "train")
    ]
    print_header("pairs", "DIS", "network alone", "`fused`", "default", "`--fast`", "worst EPE / `fused`")
    for name, samples in groups.items():
        dis = [opencv_flow(one.image1, one.image2) for one in samples]
        unfinished = run(options.weights, samples, finish="none")
        fused = [
            fuse_with_classical(one.image1, one.image2, found.flows[-1], found.flows[:EARLY_UPDATES][-1])
            for one, found in zip(samples, unfinished, strict=True)
        ]
        default, fast = (
            last(run(options.weights, samples, finish="rigid", fast=fast)) for fast in (False, True)
        )
        ratio = (scores(default, samples) / scores(fused, samples).clip(1e-9))[:, 0].max()
        cells = (cell(flows, samples) for flows in (dis, last(unfinished), fused, default, fast))
        print_row(f"{name} ({len(samples)})", *cells, f"{ratio:.2f}")


def ablation(options: argparse.Namespace) -> None:
    """Turn off one stage at a time, on KITTI and on held-out synthetic scenes."""
    synthetic = [selector_inputs.render(FIRST_SCENE + index, "val")[0] for index in range(options.scenes)]
    synthetic = [sample for sample in synthetic if sample.dataset == "world"]
    sets = [
        (kitti_samples(options.data), reduced_flows(options.data, options.weights)),
        (synthetic, [network_flow(options.weights, sample) for sample in synthetic]),
    ]
    print_header("stage turned off", "KITTI", "with labels", f"{len(synthetic)} synthetic", "with labels")
    for stage in ["none", *(field.name for field in fields(SceneOptions) if field.type is bool)]:
        chosen, cells = SceneOptions(**({} if stage == "none" else {stage: False})), []
        for samples, flows in sets:
            labels = [objects_of_sample(sample) for sample in samples]
            results = [refined(flows, samples, ids, chosen) for ids in (None, labels)]
            cells += [cell(result, samples) for result in results]
        print_row(f"`{stage}`", *cells)
        if stage == "none":
            gain = stats.ttest_rel(
                *(scores(result, synthetic)[:, 1] for result in results)
            ).confidence_interval()
    print_row("all (the input)", *(text for samples, flows in sets for text in (cell(flows, samples), "")))
    print(f"\nLabels lower the synthetic Fl by {gain.low:.1f} to {gain.high:.1f} points (95 % interval).")


def speed(options: argparse.Namespace) -> None:
    """Measure the CPU time of `predict` on KITTI. This version and an earlier release take turns."""
    with tempfile.TemporaryDirectory() as folder:
        archive = subprocess.run(
            ["git", "archive", RELEASE, "src"], cwd=ROOT, capture_output=True, check=True
        )
        subprocess.run(["tar", "-x"], input=archive.stdout, cwd=folder, check=True)
        command, pipes = [sys.executable, "-c", TIMER, str(kitti_folder(options.data))], subprocess.PIPE
        timers = [
            subprocess.Popen(
                command, stdin=pipes, stdout=pipes, text=True, env=os.environ | {"PYTHONPATH": f"{root}/src"}
            )
            for root in (folder, ROOT)
        ]

        def cpu_s(timer: subprocess.Popen, index: int, fast: int) -> float:
            print(index, fast, file=timer.stdin, flush=True)
            return float(timer.stdout.readline())

        print_header("CPU time per KITTI pair", f"{RELEASE}, s", "this version, s", "median ratio")
        indices = [0, *range(len(kitti_samples(options.data)))]  # The first call compiles the kernels.
        for fast, name in enumerate(("default", "`--fast`")):
            old, new = np.transpose(
                [[cpu_s(timer, index, fast) for timer in timers] for index in indices][1:]
            )
            print_row(name, *(f"{np.median(values):.2f}" for values in (old, new, new / old)))
        for timer in timers:
            timer.communicate()
    model, samples = semraft.load(), kitti_samples(options.data)[:3]
    for name, method in (
        ("DIS", opencv_flow),
        ("`--finish none`", partial(semraft.predict, model, finish="none")),
    ):
        seconds = [
            timeit(partial(method, one.image1, one.image2), timer=time.process_time, number=1)
            for one in samples
        ]
        print_row(name, "", f"{np.median(seconds):.2f}", "")


PARTS = {
    "kitti": kitti,
    "other": other_scenes,
    "ablation": ablation,
    "speed": speed,
    "detected": detected,
    "headline": headline,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--weights", default="small", help="The network to score.")
    parser.add_argument("--public", default="", help="The RAFT authors' raft-small.pth.")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS)[:-2])
    parser.add_argument("--scenes", type=int, default=20, help="The number of synthetic scenes.")
    options = parser.parse_args()
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    for part in options.parts:
        PARTS[part](options)


if __name__ == "__main__":
    main()
