"""Score real dashcam videos on their roads, walls, sky and hoods, for benchmarks/results/dashcams.md.

    python -m benchmarks.results.dashcams --data FOLDER [--weights raft-sintel.pth ...] [--store]

A video is predicted as `semraft predict` does it, on a range of four pairs that ends with the scored one.
The default also gets other lengths, because its result must not depend on where a range begins.
A score is the mean over the regions of a kind. `benchmarks/results/planes.py` reads the ground truth.
"""

import argparse
import tempfile
import warnings
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.results.planes import KINDS, PlanePair, read_pairs
from benchmarks.results.real_pairs import read_video
from benchmarks.results.tables import Cell, Table, add_store_option, report_table

import semraft
from semraft.data.frames import Cut
from semraft.models.network import FlowNetwork
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import Flow

RANGE_PAIRS = 4
OTHER_RANGE_PAIRS = 2, 9
NETWORK_UPDATES = 12
COLUMNS = {"method": ""} | {f"{kind}: Fl": ".1f" for kind in KINDS} | {"road: EPE": ".1f"}
Method = Callable[[PlanePair], Flow]


def predict_dis(pair: PlanePair) -> Flow:
    images, _ = read_video(pair.clip, pair.frame, pair.frame + 2)
    return opencv_flow(*images)


def predict_range(pair: PlanePair, model: FlowNetwork, count: int = RANGE_PAIRS, **options: Any) -> Flow:
    """Predict `count` pairs of the clip, and return the flow of the last one."""
    cut = Cut(pair.frame + 1 - count, pair.frame + 1)
    with tempfile.TemporaryDirectory() as out:
        semraft.predict_files(model, pair.clip, out, formats=["npy"], cut=cut, **options)
        return np.load(max(Path(out).glob("*.npy")))


def list_methods(weights: list[str]) -> Iterator[tuple[str, Method]]:
    included = partial(predict_range, model=semraft.load())
    yield "DIS", predict_dis
    yield "the default, as a single pair", partial(included, count=1, independent=True)
    yield "the default", included
    for count in OTHER_RANGE_PAIRS:
        yield f"the default, on a range of {count} pairs", partial(included, count=count)
    yield "`--fast`", partial(included, fast=True)
    for source in weights:
        given = partial(predict_range, model=semraft.load(source), num_updates=NETWORK_UPDATES)
        yield f"`{Path(source).name}`", partial(given, count=1, finish="none")
        yield f"`{Path(source).name}` with the geometry", partial(given, finish="rigid")


def score_method(predict: Method, pairs: list[PlanePair]) -> list[Cell]:
    """Return the cells that follow the method's name."""
    outliers_pct, errors_px = defaultdict(list), defaultdict(list)
    for pair in pairs:
        flow = predict(pair)
        for region in pair.regions:
            outlier_pct, error_px = region.score(flow)
            outliers_pct[region.kind].append(outlier_pct)
            errors_px[region.kind].append(error_px)
    scores = [*(outliers_pct[kind] for kind in KINDS), errors_px["road"]]
    return [float(np.mean(values)) if values else None for values in scores]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--data", type=Path, required=True)
    parser.add_argument("--weights", nargs="+", default=[], help="Score each with and without the geometry.")
    add_store_option(parser)
    options = parser.parse_args()
    warnings.simplefilter("ignore", semraft.SemraftWarning)
    pairs = read_pairs(options.data)
    rows = [[name, *score_method(predict, pairs)] for name, predict in list_methods(options.weights)]
    report_table("dashcams", Table(COLUMNS, rows), options.store)


if __name__ == "__main__":
    main()
