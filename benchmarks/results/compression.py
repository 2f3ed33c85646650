"""Print a table on dashcams of benchmarks/results/labels.md, from the study in examples/dashcam_study.py.

    python -m benchmarks.results.compression studies/dashcams KITTI \\
        --json benchmarks/results/stored/compression.json

The folder KITTI has one file for each run, such as `base-seed0.json`, and `initial.json` for the initial
weights. This command writes such a file:

    semraft evaluate RUN --dataset kitti-2012 --root ROOT --pairs 12 --num-updates 12 --json FILE

`--json` stores the scores of every run, and the study's differences on the roads with their intervals.
`compression-no-average.json` has the same study with `--optim.ema 0`.
"""

import argparse
import json
from pathlib import Path
from statistics import fmean
from typing import TypedDict

from benchmarks.results.streets import RESULTS, Row, format_change, with_interval
from benchmarks.results.tables import Table

from semraft.results.analysis.records import Summary

STORED = {
    "answer-dashcams": RESULTS / "compression.json",
    "answer-dashcams-no-average": RESULTS / "compression-no-average.json",
}
INITIAL = "initial"
NETWORKS = {
    INITIAL: "initial weights",
    "clean": "`clean`",
    "base": "`base`, compressed",
    "v1": "`v1`, compressed",
    "v1-no-labels": "`v1-no-labels`, compressed",
}
SEEDS = 0, 1, 2
DECIDING = "epe_road"
DASHCAM_METRICS = DECIDING, "fl_road", "epe_wall", "epe_sky", "epe_hood"
OTHER_COLUMNS = {"epe_wall": "walls", "epe_sky": "sky", "epe_hood": "hoods", "fl_kitti": "KITTI 2012: Fl, %"}


class Results(TypedDict):
    """The scores of each run, and each variant's difference on the roads with the ends of its interval."""

    runs: list[Row]
    against_base: dict[str, list[float]]
    against_control: dict[str, list[float]]


def read_results(study: Path, kitti: Path) -> Results:
    summary: Summary = json.loads((study / "summary.json").read_text("utf-8"))
    (initial,) = summary["initial"]["means"]
    runs = [read_run(INITIAL, None, initial["metrics"], kitti)]
    runs += [read_run(run["variant"], run["seed"], run["metrics"], kitti) for run in summary["runs"]]
    against_base = {
        change["variant"]: with_interval(change)
        for change in summary["comparisons"]
        if change["metric"] == DECIDING
    }
    against_control = {control["variant"]: with_interval(control) for control in summary["controls"]}
    return Results(runs=runs, against_base=against_base, against_control=against_control)


def read_run(variant: str, seed: int | None, metrics: dict[str, float], kitti: Path) -> Row:
    name = variant if seed is None else f"{variant}-seed{seed}"
    on_kitti = json.loads((kitti / f"{name}.json").read_text("utf-8"))["metrics"]
    on_dashcams = {metric: metrics[metric] for metric in DASHCAM_METRICS}
    return {"variant": variant, "seed": seed, **on_dashcams, "fl_kitti": on_kitti["fl"]}


def build_table(results: Results) -> Table:
    """Tabulate the means over the seeds of each variant that has run."""
    rows = []
    for variant, title in NETWORKS.items():
        if runs := [run for run in results["runs"] if run["variant"] == variant]:
            by_seed = {run["seed"]: run[DECIDING] for run in runs}
            change = format_change(results["against_base"].get(variant))
            roads, *others = (fmean(run[metric] for run in runs) for metric in (DECIDING, *OTHER_COLUMNS))
            rows.append([title, roads, *(by_seed.get(seed, "") for seed in SEEDS), change, *others])
    seed_columns = (f"roads, seed {seed}" for seed in SEEDS)
    columns = "EPE, px", "roads", *seed_columns, "roads, against `base`", *OTHER_COLUMNS.values()
    return Table(dict.fromkeys(columns, ".1f"), rows)


def build_tables() -> dict[str, Table]:
    """Return the tables of the stored runs, by name."""
    return {name: build_table(json.loads(file.read_text("utf-8"))) for name, file in STORED.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("study", type=Path)
    parser.add_argument("kitti", type=Path)
    parser.add_argument("--json", type=Path)
    options = parser.parse_args()
    results = read_results(options.study, options.kitti)
    if options.json:
        options.json.write_text(json.dumps(results, indent=1, allow_nan=False) + "\n", "utf-8")
    print(build_table(results).to_markdown())


if __name__ == "__main__":
    main()
