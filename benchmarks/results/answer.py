"""Compute the results of benchmarks/results/side-studies.md from the folder of the study `answer` or `real`.

    python -m benchmarks.results.answer FOLDER [--json FILE] [--against VARIANT] [--mix-with FILE
        [--only NAME ...]]

The script prints a table per regime, with each variant's difference from the base and its 95 % interval.
--against selects another reference. --mix-with averages each run's weights with its initial weights, scores
the result, and prints the means over seeds; --only names the variants, with the reference first.
--initial WEIGHTS scores initial weights instead, with the datasets of --root, and needs no folder.

--json adds the records to a file and replaces earlier records of the same run. `runs` has one record per run,
with `start`, `regime`, `variant`, `seed` and `metrics`, `initial` has the same for the weights before
training, and `comparisons` has the paired differences. REGIMES defines the regime names. The suffix `-mixed`
marks averaged weights. The suffix `-first` marks runs with a faulty occlusion mask, which treated pixels that
leave the crop as visible; no table uses these runs.

These commands repeat the runs, whose records are in benchmarks/results/stored/answer.json:

    semraft study run answer --weights raft-small.pth --data.root kitti=kitti2015
    semraft study run answer --out studies/included --data.root kitti=kitti2015
    python -m benchmarks.results.answer studies/answer --against static-pictures-twice
    python -m benchmarks.results.answer --initial raft-small.pth --json benchmarks/results/stored/answer.json
    python -m benchmarks.results.answer_tables

Labels beat census on moving objects in the regime `static` from raft-small.pth (-9.8 %, interval -16.1 to
-3.5), and in the regime `dark` (-6.4 %, interval -10.4 to -2.3).
"""

import json
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import tyro
from tyro.conf import Positional

from semraft.config import changed, load_config
from semraft.evaluation.evaluate import evaluate
from semraft.evaluation.export.conversion import mix_weights
from semraft.evaluation.validate import network_predictor
from semraft.loading import load
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.statistics import paired_t
from semraft.results.analysis.study_file import read_study
from semraft.results.analysis.summary import compare, summarize_study
from semraft.studies.built_in.answer import ANSWER
from semraft.training.loop import train
from semraft.training.run_data import validation_data

WORLD, KITTI = "world-val", "kitti"
METRICS = {
    "epe_moving": "moving objects",
    "epe_boundary": "near boundaries",
    "epe_static": "static pixels",
    "epe_occluded": "occluded",
    "epe": "all pixels",
    "epe_condition_dusk": "dusk",
    "epe_condition_night": "night",
    "epe_condition_fog": "fog",
}
"""The table's name of each metric on the synthetic scenes. All are EPE in pixels."""
KITTI_METRICS = {"epe_image_mean": "kitti_epe", "fl": "kitti_fl"}
REGIMES = {"dense": "a", "longer": "b", "static": "b-short", "few": "c", "real": "d", "dark": "d-dark"}
"""The regime in the results file for the first word of each variant."""
IDENTITY = ("regime", "variant", "seed", "start", "against", "split", "metric")
"""The fields that identify a record of the results file."""


def runs_of(summary: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return one record per run, with its regime, variant, seed and metrics."""
    metrics_by_run: dict[tuple[str, str, int], dict[str, float]] = {}
    for entry in summary["runs"]:
        names = KITTI_METRICS if entry["split"] == KITTI else {name: name for name in (*METRICS, "fl", "1px")}
        regime, _, variant = entry["variant"].partition("-")
        metrics = metrics_by_run.setdefault((REGIMES[regime], variant, entry["seed"]), {})
        metrics |= {key: entry["metrics"][name] for name, key in names.items() if name in entry["metrics"]}
    return [
        {"regime": regime, "variant": variant, "seed": seed, "metrics": metrics}
        for (regime, variant, seed), metrics in metrics_by_run.items()
    ]


def mixed_runs(folder: Path, start: Path, start_frac: float, variants: Sequence[str]) -> list[dict[str, Any]]:
    """Score each run's weights averaged with its initial weights, and return records as `runs_of` does."""
    entries = []
    for run in (run for variant in variants for run in sorted(folder.glob(f"runs/{variant}-seed*"))):
        config = load_config(run / "config.json")
        model = mix_weights(load(run / "checkpoints" / "last.pt"), load(start), start_frac)
        predict = network_predictor(model, config.validation_updates, config.precision)
        for split, (dataset, indices) in validation_data(config.data)[0].items():
            metrics = evaluate(predict, dataset, indices).metrics
            name = run.name.rsplit("-seed", 1)[0]
            entries.append({"variant": name, "seed": config.seed, "split": split, "metrics": metrics})
    return [run | {"regime": f"{run['regime']}-mixed"} for run in runs_of({"runs": entries})]


def initial_records(weights: str, root: str) -> list[dict[str, Any]]:
    """Score initial weights as the study `answer` does, and return one record for each of its regimes.

    All regimes validate on the same pairs, so the weights are scored once.
    """
    config = changed(ANSWER.variants[ANSWER.base], model={"weights": weights}, data={"root": root})
    with tempfile.TemporaryDirectory() as folder:
        run = load_run(train(config, Path(folder, "run"), validate_only=True))
    regimes = dict.fromkeys(variant.partition("-")[0] for variant in ANSWER.variants)
    entries = [
        {"variant": f"{regime}-initial", "seed": 0, "split": split, "metrics": run.final(split)[1]}
        for regime in regimes
        for split in run.splits
    ]
    return runs_of({"runs": entries})


def over_seeds(runs: list[dict[str, Any]], metric: str) -> str:
    """Format each variant's mean of a metric, and its difference from the first with a 95 % interval."""
    values: dict[str, dict[int, float]] = {}
    for run in runs:
        values.setdefault(f"{run['regime']}-{run['variant']}", {})[run["seed"]] = run["metrics"][metric]
    base = next(iter(values.values()))
    lines = []
    for name, by_seed in values.items():
        interval = paired_t(np.array([value - base[seed] for seed, value in by_seed.items()]))
        lines.append(
            f"{metric} {name}: {np.mean(list(by_seed.values())):.3f}, difference {interval.difference:+.3f} "
            f"({interval.low:+.3f} to {interval.high:+.3f})"
        )
    return "\n".join(lines)


def comparisons_of(summary: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Select the comparisons and fields of a summary that the results file keeps."""
    wanted = {WORLD: METRICS, KITTI: KITTI_METRICS}
    fields = ("variant", "against", "split", "metric", "difference", "relative_pct", "crossed", "state")
    return [
        {name: entry[name] for name in (*fields, "smallest_visible", "by_seed")}
        for entry in summary["comparisons"]
        if entry["metric"] in wanted[entry["split"]]
    ]


def markdown(titles: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Format rows as a Markdown table."""
    return "\n".join(f"| {' | '.join(row)} |" for row in (titles, ["---"] * len(titles), *rows))


def table(summary: Mapping[str, Any], base: str) -> str:
    """Return a Markdown table of the base's errors and the differences of its regime's variants."""
    means = {entry["split"]: entry["metrics"] for entry in summary["means"] if entry["variant"] == base}
    comparisons = [entry for entry in summary["comparisons"] if entry["against"] == base]
    regime = base.partition("-")[0]  # The bases of other regimes are compared with the study's base too.
    variants = list(
        dict.fromkeys(entry["variant"] for entry in comparisons if entry["variant"].startswith(regime))
    )
    cells = {(entry["variant"], entry["split"], entry["metric"]): entry for entry in comparisons}
    rows = [(WORLD, metric, name) for metric, name in METRICS.items()]
    if KITTI in means:
        rows += [(KITTI, "epe_image_mean", "KITTI 2015"), (KITTI, "fl", "KITTI 2015, Fl in %")]
    lines = []
    for split, metric, name in rows:
        row = [f"{means[split][metric]:.3f}", *(_cell(cells[variant, split, metric]) for variant in variants)]
        lines.append([name, *row])
    return markdown(["EPE, px", base, *variants], lines)


def _cell(entry: Mapping[str, Any]) -> str:
    low, high = entry["crossed"]["low"], entry["crossed"]["high"]
    if low is None:  # With too few scenes, use the interval over seeds.
        low, high = entry["low"], entry["high"]
    interval = "" if low is None else f" ({low:+.3f} to {high:+.3f})"
    return f"{entry['difference']:+.3f}{interval}, {entry['relative_pct'][0]:+.1f} %"


def add_results(path: Path, start: str, results: Mapping[str, list[dict[str, Any]]]) -> None:
    """Merge records into a results file, so that a study can be run in parts."""
    known = json.loads(path.read_text()) if path.exists() else {}
    for name, records in results.items():
        every = [*known.get(name, []), *({"start": start} | record for record in records)]
        known[name] = list({tuple(map(record.get, IDENTITY)): record for record in every}.values())
    path.write_text(json.dumps(known, separators=(",", ":"), allow_nan=False) + "\n")


@dataclass(frozen=True)
class Options:
    """The study folder and the options that the module docstring describes."""

    folder: Positional[Path] = Path("studies/answer")
    initial: str = ""
    root: str = ""
    json: Path | None = None
    against: str = ""
    mix_with: Path | None = None
    mix_frac: float = 0.7
    only: tuple[str, ...] = ("*",)


def main(options: Options) -> None:
    if options.initial:
        records = initial_records(options.initial, options.root)
        print(records[0]["metrics"])
        if options.json:
            add_results(options.json, Path(options.initial).name, {"initial": records})
        return
    study = read_study(options.folder)
    start = Path(study.get("start", study)["protocol"]["model.weights"]).name
    if options.mix_with:
        runs = mixed_runs(options.folder, options.mix_with, options.mix_frac, options.only)
        if options.json:
            add_results(options.json, start, {"runs": runs})
        print(*(over_seeds(runs, metric) for metric in runs[0]["metrics"]), sep="\n")
        return
    finished, summary = summarize_study(options.folder)
    bases = [name for name in summary["variants"] if name.endswith("-base")]
    if options.against:
        regime, bases = options.against.partition("-")[0], [options.against]
        regime_runs = [run for run in finished if run.name.startswith(f"{regime}-")]
        summary = compare(regime_runs, summary["protocol"], options.against)
    for base in bases:
        print(table(summary, base), end="\n\n")
    if options.json:
        add_results(options.json, start, {"runs": runs_of(summary), "comparisons": comparisons_of(summary)})


if __name__ == "__main__":
    main(tyro.cli(Options, description=__doc__))
