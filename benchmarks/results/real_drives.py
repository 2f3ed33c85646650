"""Print the table of the study `real-drives` for benchmarks/results/side-studies.md.

    python -m benchmarks.results.real_drives studies/real-drives \\
        --json benchmarks/results/stored/real_drives.json
    python -m benchmarks.results.real_drives benchmarks/results/stored/real_drives.json

The file holds, by variant, seed and pair, the outliers and the valid pixels of each of REGIONS. Objects are
the people and vehicles in KITTI 2015's own labels, and near cars are the pixels of its cars that move
by 15 px. The first command prints `table`, and with `--regions` it prints `table_of_regions`.

These commands run the study, in three to seven CPU minutes per run. `day` is a folder of KITTI raw with the
drives `a` and `b`.

    semraft label day/a/image_02/data --out day/a
    semraft label day/b/image_02/data --out day/b
    FRAMES="day/a/image_02/data day/b/image_02/data"
    semraft adapt $FRAMES --weights raft-small.pth --steps 0 --out plain
    semraft adapt $FRAMES --weights raft-small.pth --steps 0 --out labeled \\
        --objects day/a/instances day/b/instances
    TARGETS=files-refined=plain/targets,files-refined-labels=labeled/targets
    semraft study run real-drives --weights raft-small.pth \\
        --data.root kitti-raw=day,$TARGETS,kitti=kitti2015,kitti-2012=kitti2012

The stored runs used the drives 0013 and 0009. Only every fourth frame was model-labelled, by DETR and SAM 2,
and the labels were carried along the flow in between.

stored/real_drives_refined.json holds the runs of `--only refined,refined-labels`, whose labeled targets
come from `adapt --objects detect`.

stored/real_drives_objects.json holds the runs of `--only refined-labels,refined-objects`. Their targets
come from the second `adapt` command with `--objects detect`. In their table, the column "with labels" is the
variant with `class-weight`.
"""

import argparse
import json
from pathlib import Path

import numpy as np
from benchmarks.results.tables import Table
from scipy import special

from semraft.data.labels.synonyms import CAR
from semraft.metrics import evaluate_flow
from semraft.ops.classes import THINGS
from semraft.results.analysis.statistics import Sums, crossed_interval, half_width
from semraft.studies.built_in.real_drives import REAL_DRIVES

REGIONS = ("nine pairs", "objects", "the rest", "near cars")
NEAR_FLOW_PX = 15
START = "before training"
Results = dict[str, list[dict[str, list[list[int]]]]]


def count_outliers(run: Path) -> dict[str, list[list[int]]]:
    """Count the outliers and the valid pixels of each region, in the pairs that a run saved."""
    counts = {}
    for path in sorted(run.glob("pairs/*/*.npz")):
        pair = np.load(path)
        flow, truth, valid = pair["flow"].astype("f4"), pair["flow_gt"].astype("f4"), pair["valid"]
        labeled = "labels1" in pair
        things = np.isin(pair["labels1"], THINGS) if labeled else valid
        cars = (pair["labels1"] == CAR) if labeled else ~valid
        near = cars & (np.linalg.norm(truth, axis=2) >= NEAR_FLOW_PX)
        counts[f"{path.parent.name}/{path.stem}"] = [
            [
                round(evaluate_flow(flow, truth, mask)["fl"] * mask.sum() / 100) if mask.any() else 0,
                int(mask.sum()),
            ]
            for mask in (valid, valid & things & labeled, valid & ~things, valid & near)
        ]
    return counts


def read_study(folder: Path) -> Results:
    runs = {name: sorted(folder.glob(f"runs/{name}-seed*")) for name in REAL_DRIVES.variants}
    runs = {START: sorted(folder.glob("initial/runs/*"))[:1], **runs}
    return {
        name: counts
        for name, folders in runs.items()
        if (counts := [*filter(None, map(count_outliers, folders))])
    }


def sums_of(runs: list[dict[str, list[list[int]]]]) -> Sums:
    """Return sums by seed, pair and region. Pairs count equally, except in the regions, which are pooled."""
    outliers, valid = np.moveaxis(np.array([list(run.values()) for run in runs], float), 3, 0)
    outliers[..., 0], valid[..., 0] = outliers[..., 0] / valid[..., 0], 1
    return Sums(100 * outliers, valid)


def table(results: Results) -> str:
    """Format the Fl without and with labels, and their difference with its interval over seeds and pairs."""
    sums = {name: sums_of(runs) for name, runs in results.items()}
    fl = {name: f"{np.divide(*run_sums.over_scenes())[:, 0].mean():.1f}" for name, run_sums in sums.items()}
    lines = [
        "| Fl, % | without labels | with labels | difference | difference on objects | detectable |",
        "| --- " * 6 + "|",
    ]
    if START in fl:
        lines.append(f"| {START} | {fl[START]} | | | | |")
    for name, control in {"lidar-v1": "lidar", **REAL_DRIVES.against}.items():
        if name in sums and control in sums:
            interval = crossed_interval(
                sums[name], sums[control], np.eye(sums[name][0].shape[-1]), fewest_scenes=2
            )
            overall, objects, *_ = (
                f"{mean:+.2f} ({low:+.2f} to {high:+.2f})"
                for mean, low, high in zip(*interval[:3], strict=True)
            )
            # This difference on the nine pairs would be significant in four studies out of five.
            error, freedom = interval.error[0], interval.freedom[0]
            detectable = half_width(error, freedom) + special.stdtrit(freedom, 0.8) * error
            cells = control, fl[control], fl[name], overall, objects, f"{detectable:.1f}"
            lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def table_of_regions(results: Results) -> str:
    """Format the Fl in each region for the two variants that learn from the refined flow."""
    start, plain, labeled = (sums_of(results[name]) for name in (START, "refined", "refined-labels"))
    interval = crossed_interval(labeled, plain, np.eye(len(REGIONS)), fewest_scenes=2)
    differences = [
        f"{mean:+.2f} ({low:+.2f} to {high:+.2f})" for mean, low, high in zip(*interval[:3], strict=True)
    ]
    means = [np.divide(*sums.over_scenes()).mean(axis=0) for sums in (start, plain, labeled)]
    columns = dict.fromkeys(["Fl, %", START, "without labels", "with labels", "difference"], ".1f")
    return Table(columns, list(zip(REGIONS, *means, differences, strict=True))).to_markdown()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("source", type=Path, help="the study's folder, or a file that --json wrote")
    parser.add_argument("--json", type=Path)
    parser.add_argument("--regions", action="store_true")
    arguments = parser.parse_args()
    source = arguments.source
    results = read_study(source) if source.is_dir() else json.loads(source.read_text())
    if arguments.json:
        arguments.json.write_text(json.dumps(results, separators=(",", ":")) + "\n")
    print(table_of_regions(results) if arguments.regions else table(results))


if __name__ == "__main__":
    main()
