"""Rank real pairs by their share of confident flow and by their true error.

    python -m benchmarks.results.confidence --data FOLDER

A dashcam's pair ends a range of four pairs, and its error is the mean EPE of its planes.
KITTI's pairs are predicted one by one. A correlation of -1 would mean that the share orders them perfectly.
"""

import argparse
import csv
import tempfile
import warnings
from collections import defaultdict
from pathlib import Path
from statistics import fmean

import numpy as np
from benchmarks.results.dashcams import RANGE_PAIRS
from benchmarks.results.planes import PlanePair, read_pairs
from scipy.stats import spearmanr

import semraft
from semraft.data.frames import Cut
from semraft.inference.estimator.confidence import MIN_CONFIDENCE
from semraft.models.network import FlowNetwork
from semraft.sample import FlowSample

type Score = tuple[float, float]
"""The share of confident pixels, and the EPE in pixels."""


def score_dashcam(model: FlowNetwork, pair: PlanePair, fast: bool) -> Score:
    cut = Cut(pair.frame + 1 - RANGE_PAIRS, pair.frame + 1)
    with tempfile.TemporaryDirectory() as out:
        semraft.predict_files(model, pair.clip, out, formats=["npy", "pairs"], cut=cut, fast=fast)
        flow = np.load(max(Path(out).glob("*.npy")))
        *_, row = csv.DictReader(next(Path(out).glob("*_pairs.csv")).read_text("utf-8").splitlines())
    return float(row["confident_frac"] or "nan"), fmean(region.score(flow)[1] for region in pair.regions)


def score_kitti(model: FlowNetwork, sample: FlowSample) -> Score:
    images = sample.image1, sample.image2
    scene = semraft.estimate_scene(*images, semraft.predict(model, *images, finish="none"))
    errors_px = np.linalg.norm(scene.flow - sample.flow, axis=2)[sample.valid]
    return float(np.mean(scene.confidence > MIN_CONFIDENCE)), float(errors_px.mean())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    data = parser.parse_args().data
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    model = semraft.load()
    kitti = semraft.open_dataset("kitti-2012", data / "kitti2012_rebuilt", "val")
    groups = {"pairs of KITTI 2012": [score_kitti(model, kitti[index]) for index in range(len(kitti))]}
    for method, fast in (("by default", False), ("with --fast", True)):
        by_clip = defaultdict(list)
        for pair in read_pairs(data):
            by_clip[pair.clip].append(score_dashcam(model, pair, fast))
        groups[f"dashcam pairs {method}"] = [score for scores in by_clip.values() for score in scores]
        groups[f"clips {method}"] = [np.nanmean(scores, axis=0) for scores in by_clip.values()]
    for name, scores in groups.items():
        correlation = spearmanr(scores, nan_policy="omit").statistic
        print(f"{len(scores)} {name}: rank correlation {correlation:.2f}")


if __name__ == "__main__":
    main()
