"""Score the pairs that `--fast` carries, against the same video with every pair solved.

    python -m benchmarks.results.carrying {planes,traffic} --data FOLDER

`planes` scores the real dashcams on five ranges, whose last pairs have each age of a carried scene.
`traffic` scores synthetic drives at 30 frames/s. Their flow is a third of KITTI's, so an outlier begins at
1 px. The rules of the carrying were chosen with another seed.
"""

import argparse
import warnings
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import count, islice
from pathlib import Path
from unittest.mock import patch

import numpy as np
from benchmarks.results.dashcams import COLUMNS, predict_range, score_method
from benchmarks.results.planes import read_pairs
from benchmarks.results.tables import Table, report_table
from benchmarks.tools.footage import draw_footage, drive

import semraft
from semraft.inference.estimator.carrying import schedule
from semraft.models.network import FlowNetwork
from semraft.sample import FlowSample

RANGE_PAIRS = range(8, 13)
SIZE = 288, 512
FRAMES = 16
CLIPS = 16
SEED = 21
RATE = 30
MIN_MOVING_FRAC = 0.01
TRAFFIC_COLUMNS = {"method": "", "Fl": ".1f", "EPE": ".2f", "moving: Fl": ".1f", "moving: EPE": ".2f"}


def score_planes(model: FlowNetwork, data: Path) -> list[float]:
    pairs = read_pairs(data)
    methods = (partial(predict_range, model=model, count=length, fast=True) for length in RANGE_PAIRS)
    return list(np.array([score_method(method, pairs) for method in methods], float).mean(axis=0))


def draw_clips() -> Iterator[list[FlowSample]]:
    """Yield the drives whose last pair has traffic."""
    for index in count():
        footage = replace(draw_footage(SEED, index), frames_per_s=float(RATE))
        samples = [pair.sample for pair in drive(SEED, index, SIZE, "val", frames=FRAMES, footage=footage)]
        if (samples[-1].valid & samples[-1].moving1).mean() > MIN_MOVING_FRAC:
            yield samples


def score_traffic(model: FlowNetwork, clips: list[list[FlowSample]]) -> list[float]:
    """Average over the pairs with traffic, without the first ones, which are always solved."""
    rows = []
    for samples in clips:
        stream = semraft.Stream(model, frames_per_s=RATE, fast=True)
        stream.push(samples[0].image1)
        for index, sample in enumerate(samples):
            errors_px = np.linalg.norm(stream.push(sample.image2).flow - sample.flow, axis=2)
            is_outlier = errors_px > np.maximum(1, 0.05 * np.linalg.norm(sample.flow, axis=2))
            regions = sample.valid, sample.valid & sample.moving1
            if index >= schedule.SETTLING_PAIRS and regions[1].mean() > MIN_MOVING_FRAC / 5:
                rows.append([(100 * is_outlier[mask].mean(), errors_px[mask].mean()) for mask in regions])
    return list(np.mean(rows, axis=0).ravel())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("table", choices=["planes", "traffic"])
    parser.add_argument("--data", type=Path, help="The folder of real data, for `planes`.")
    options = parser.parse_args()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    model = semraft.load()
    if options.table == "planes":
        columns, score = COLUMNS, partial(score_planes, model, options.data)
    else:
        columns, score = TRAFFIC_COLUMNS, partial(score_traffic, model, list(islice(draw_clips(), CLIPS)))
    with patch.object(schedule, "MAX_SPAN_S", 0):
        solved = score()
    rows = [["every pair solved", *solved], ["`--fast`", *score()]]
    report_table(f"carrying-{options.table}", Table(columns, rows), store=False)


if __name__ == "__main__":
    main()
