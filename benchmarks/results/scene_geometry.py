"""Examine the stages of the scene estimation, for benchmarks/results/scene-geometry.md.

    python -m benchmarks.results.scene_geometry --data FOLDER [--parts ablation ...]

The script searches FOLDER for KITTI 2015 with its `semantic` and `instance` folders. Scores are "EPE in
pixels / Fl in percent". benchmarks/results/accuracy.py measures the page's tables.

The part `speed` needs the git history. `detected` runs only on request, because it downloads two models.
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
from benchmarks.results.tables import print_header, print_row
from benchmarks.tools import selector_inputs
from scipy import stats

import semraft
from semraft import SceneOptions, runtime
from semraft.inference.objects.sources import instances_of_sample
from semraft.inference.pair.network_passes import run_network, run_short_pass
from semraft.inference.pair.pair_inputs import PairInputs, Request
from semraft.models.running.settings import resolve_settings
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import FlowSample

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
    pair_metrics = (
        semraft.evaluate_flow(flow, sample.flow, sample.valid)
        for flow, sample in zip(flows, samples, strict=True)
    )
    return np.array([(metrics["epe"], metrics["fl"]) for metrics in pair_metrics])


def pool_scores(pair_scores: np.ndarray, samples: Sequence[FlowSample]) -> np.ndarray:
    """Average the pairs' scores. KITTI's pixels are pooled, as `semraft evaluate` pools them."""
    weights = [sample.valid.sum() if sample.dataset.startswith("kitti") else 1 for sample in samples]
    return np.average(pair_scores, axis=0, weights=weights)


def mean_scores(flows: Sequence[np.ndarray], samples: Sequence[FlowSample]) -> np.ndarray:
    """Return the EPE and Fl of all pairs together."""
    return pool_scores(scores(flows, samples), samples)


def cell(flows: Sequence[np.ndarray], samples: Sequence[FlowSample]) -> str:
    return "{:.2f} / {:.1f}".format(*mean_scores(flows, samples))


def refined(
    flows: Sequence[np.ndarray | None],
    samples: Sequence[FlowSample],
    objects: Sequence[object] | None = None,
    options: SceneOptions = SceneOptions(),
) -> list[np.ndarray]:
    return [
        semraft.estimate_scene(sample.image1, sample.image2, flow, ids, options=options).flow
        for sample, flow, ids in zip(samples, flows, objects or [None] * len(samples), strict=True)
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
    return run_pass(
        model, PairInputs(sample.image1, sample.image2), settings, Request(top_padding=padding)
    ).flows[-1]


def kitti(options: argparse.Namespace) -> None:
    """Score the confidence, and the effect of a label in a corner."""
    samples = kitti_samples(options.data)
    start = reduced_flows(options.data, options.weights)
    doubtful, outliers, changes = 0, 0, []
    for sample, flow in zip(samples, start, strict=True):
        scene = semraft.estimate_scene(sample.image1, sample.image2, flow)
        errors, lengths = (
            np.linalg.norm(vectors[sample.valid], axis=1)
            for vectors in (scene.flow - sample.flow, sample.flow)
        )
        is_outlier, confidence = errors > np.maximum(3, 0.05 * lengths), scene.confidence[sample.valid]
        doubtful += is_outlier[confidence <= np.percentile(confidence, 20)].sum()
        outliers += is_outlier.sum()
        corners = [
            np.pad(np.ones((side, side), int), [(0, length - side) for length in flow.shape[:2]])
            for side in (1, 24)
        ]
        changes.append(
            [
                np.linalg.norm(labeled_flow - scene.flow, axis=2).mean()
                for labeled_flow in refined([flow] * 2, [sample] * 2, corners)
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
    detections = [semraft.label(sample.image1) for sample in samples]
    print(f"\nLabeling takes {(time.process_time() - begin) / len(samples):.1f} s of CPU time per frame.")
    print_header("KITTI", "detected masks", "their boxes")
    choices = detections, [instances.boxes.astype(float) for instances in detections]
    print_row(f"`{options.weights}`", *(cell(refined(start, samples, ids), samples) for ids in choices))


def turned(options: argparse.Namespace) -> None:
    """Score KITTI with images that are not upright."""
    samples = kitti_samples(options.data)
    model = semraft.load(options.weights)
    print_header("quarter turns", "KITTI")
    for turns in range(4):
        flows = []
        for sample in samples:
            flow = semraft.predict(model, np.rot90(sample.image1, turns), np.rot90(sample.image2, turns))
            turn_back = np.linalg.matrix_power(np.float32([[0, 1], [-1, 0]]), turns)
            flows.append(np.rot90(flow, -turns) @ turn_back)
        print_row(turns, cell(flows, samples))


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
            labels = [instances_of_sample(sample) for sample in samples]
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
            timeit(partial(method, sample.image1, sample.image2), timer=time.process_time, number=1)
            for sample in samples
        ]
        print_row(name, "", f"{np.median(seconds):.2f}", "")


PARTS = {
    "kitti": kitti,
    "turned": turned,
    "ablation": ablation,
    "speed": speed,
    "detected": detected,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--weights", default="small", help="The network to score.")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS)[:-1])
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
