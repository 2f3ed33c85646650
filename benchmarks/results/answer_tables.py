"""Print the results of the study `answer` from benchmarks/results/stored/answer.json.

They are the errors without ground truth on moving objects, each variant against its base,
and the pooled test of V1 on KITTI.

Usage: python -m benchmarks.results.answer_tables
"""

import json
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.results.answer import REGIMES, WORLD, markdown

from semraft.results.analysis.statistics import paired_t
from semraft.studies.built_in.answer import ANSWER, REAL

RESULTS = Path(__file__).with_name("stored") / "answer.json"
STARTS = {"raft-small.pth": "public", "small": "included"}
TRUTH = {
    "dense": "all pixels",
    "static": "none on moving objects",
    "longer": "the same, 600 steps",
    "few": "only 40 scenes",
    "dark": "none in dusk, night, fog",
    "real": "synthetic, plus real frames without any",
}
LOSSES = {
    "v1": "V1",
    "v1-share": "V1, 0.05",
    "planes": "motion models",
    "things": "labels + census, 0.4",
    "labels": "labels + census, 0.4",
    "things-twice": "labels + census, 0.8",
    "longer-things": "labels + census, 0.8",
    "real-labels": "decoder labels + census, 0.8",
    "pictures": "census, 0.4",
    "pictures-twice": "census, 0.8",
}
"""The table's name of each variant. The key omits the regime if the name is the same in all regimes."""
COLUMNS = {"epe_moving": "moving objects", "epe": "all pixels"}
STATIC_VARIANTS = {
    "initial": "before training",
    "base": "flow loss only",
    "v1": "with V1",
    "pictures-twice": "with census",
    "things-twice": "with census and labels",
}
V1_CELLS = [
    (start, regime, variant)
    for start, regime in (("small", "c"), ("small", "d-dark"), ("raft-small.pth", "b-short"))
    for variant in ("v1", "v1-share")
]
"""The settings with V1 that had not been run when the others suggested a gain on KITTI."""


def change(comparison: Mapping[str, Any]) -> str:
    """Format a difference in percent of the base, with its 95 % interval over seeds and scenes.

    With too few scenes the interval is over seeds only. The number of seeds is added if some are missing.
    """
    mean, low, high = comparison["relative_pct"]
    if comparison["crossed"]["low"] is not None:
        low, high = (comparison["crossed"][end] * mean / comparison["difference"] for end in ("low", "high"))
    seeds = len(comparison["by_seed"])
    text = f"{mean:+.1f} ({low:+.1f} to {high:+.1f})"
    return text if seeds == len(ANSWER.seeds) else f"{text}, {seeds} seeds"


def main_table() -> str:
    """Return a Markdown table of each variant against its base, for both initial weights."""
    comparisons = json.loads(RESULTS.read_text())["comparisons"]
    by_setting = {
        (entry["variant"], entry["against"], entry["start"], entry["metric"]): entry
        for entry in comparisons
        if entry["split"] == WORLD
    }
    columns = [(start, metric) for start in STARTS for metric in COLUMNS]
    rows, last_regime = [], ""
    for variant in (*ANSWER.variants, *REAL.variants):
        regime, _, loss = variant.partition("-")
        entries = [by_setting.get((variant, f"{regime}-base", *column)) for column in columns]
        if any(entries):
            names = ["" if regime == last_regime else TRUTH[regime], LOSSES.get(variant, LOSSES[loss])]
            rows.append([*names, *(change(entry) if entry else "" for entry in entries)])
            last_regime = regime
    titles = [f"{STARTS[start]}: {COLUMNS[metric]}" for start, metric in columns]
    return markdown(["ground truth in training", "added loss, share", *titles], rows)


def errors_px(start: str, variant: str, metric: str) -> list[float]:
    """Return the error of each seed of a variant. The variant `REGIME-initial` is the initial weights."""
    results, (regime, _, name) = _results(), variant.partition("-")
    records = [*results["runs"], *results["initial"]]
    wanted = start, REGIMES[regime], name
    return [r["metrics"][metric] for r in records if (r["start"], r["regime"], r["variant"]) == wanted]


@cache
def _results() -> dict[str, Any]:
    return json.loads(RESULTS.read_text())


def short_table() -> str:
    """Return a Markdown table of the mean errors without ground truth on moving objects."""
    columns = [(start, metric) for start in STARTS for metric in COLUMNS]
    rows = [
        [label, *(f"{np.mean(errors_px(start, f'static-{name}', metric)):.2f}" for start, metric in columns)]
        for name, label in STATIC_VARIANTS.items()
    ]
    return markdown(["EPE, px", *(f"{STARTS[start]}: {COLUMNS[metric]}" for start, metric in columns)], rows)


def pooled_change(runs: Sequence[Mapping[str, Any]], cells: Sequence[tuple[str, str, str]]) -> str:
    """Format the change of the KITTI EPE in percent, pooled over settings (start, regime, variant).

    The settings share seeds and bases, so they are not independent. Each seed contributes only its mean.
    """
    epe = {(r["start"], r["regime"], r["variant"], r["seed"]): r["metrics"]["kitti_epe"] for r in runs}
    ratios = [
        [epe[start, regime, variant, seed] / epe[start, regime, "base", seed] for seed in ANSWER.seeds]
        for start, regime, variant in cells
    ]
    interval = paired_t(100 * (np.mean(ratios, axis=0) - 1))
    return f"{interval.difference:+.1f} % ({interval.low:+.1f} to {interval.high:+.1f})"


if __name__ == "__main__":
    print(short_table(), main_table(), sep="\n\n")
    print("\nV1 on KITTI:", pooled_change(json.loads(RESULTS.read_text())["runs"], V1_CELLS))
