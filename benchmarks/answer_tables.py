"""The two main tables of docs/answer.md, from docs/results/answer.json; the first is in the README too.

    python -m benchmarks.answer_tables

Prints the planned test of V1 on KITTI too, which takes six cells of the second table together.
"""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.answer import KITTI, WORLD, markdown

from semraft.analysis.statistics import paired_t
from semraft.experiments.answer import ANSWER, REAL

RESULTS = Path(__file__).parents[1] / "docs" / "results" / "answer.json"
STARTS = {"raft-small.pth": "public weights", "small": "shipped weights"}
TRUTH = {
    "dense": "a: of every pixel",
    "static": "b: none on moving objects",
    "longer": "b, for 600 steps",
    "few": "c: of 40 scenes",
    "dark": "d: none in dusk, night and fog",
    "real": "d: none on real frames",
}
LOSSES = {
    "v1": "V1",
    "v1-share": "V1, share 0.05",
    "planes": "motion models, boundary weights",
    "things": "labels and census, share 0.4",
    "labels": "labels and census, share 0.4",
    "things-twice": "labels and census, share 0.8",
    "longer-things": "labels and census, share 0.8",
    "real-labels": "own labels and census, share 0.8",
    "pictures": "census alone, share 0.4",
    "pictures-twice": "census alone, share 0.8",
}
"""Variant, without its regime where all regimes agree -> its name in the tables."""
COLUMNS = {
    WORLD: {"epe_moving": "moving objects", "epe": "all pixels"},
    KITTI: {"epe_image_mean": "KITTI EPE", "fl": "KITTI Fl"},
}
V1_CELLS = [
    (start, regime, variant)
    for start, regime in (("small", "c"), ("small", "d-dark"), ("raft-small.pth", "b-short"))
    for variant in ("v1", "v1-share")
]
"""The cells with V1 that had not begun when the others suggested a gain on KITTI."""


def change(comparison: Mapping[str, Any]) -> str:
    """A difference in per cent of the base, with its 95 % interval over seeds and scenes.

    With too few scenes the interval is over seeds alone. Fewer seeds than planned are named.
    """
    mean, low, high = comparison["relative_pct"]
    if comparison["crossed"]["low"] is not None:
        low, high = (comparison["crossed"][end] * mean / comparison["difference"] for end in ("low", "high"))
    seeds = len(comparison["by_seed"])
    text = f"{mean:+.1f} ({low:+.1f} to {high:+.1f})"
    return text if seeds == len(ANSWER.seeds) else f"{text}, {seeds} seeds"


def main_table(comparisons: Sequence[Mapping[str, Any]], split: str) -> str:
    """Every variant that has run against its base, from both starts, as a Markdown table."""
    found = {
        (entry["variant"], entry["against"], entry["start"], entry["metric"]): entry
        for entry in comparisons
        if entry["split"] == split
    }
    columns = [(start, metric) for start in STARTS for metric in COLUMNS[split]]
    rows, last_regime = [], ""
    for variant in (*ANSWER.variants, *REAL.variants):
        regime, _, loss = variant.partition("-")
        entries = [found.get((variant, f"{regime}-base", *column)) for column in columns]
        if any(entries):
            names = ["" if regime == last_regime else TRUTH[regime], LOSSES.get(variant, LOSSES[loss])]
            rows.append([*names, *(change(entry) if entry else "not run" for entry in entries)])
            last_regime = regime
    titles = [f"{STARTS[start]}: {COLUMNS[split][metric]}" for start, metric in columns]
    return markdown(["flow truth in training", "added loss", *titles], rows)


def main_tables() -> list[str]:
    """The table of the procedural world and that of KITTI."""
    comparisons = json.loads(RESULTS.read_text())["comparisons"]
    return [main_table(comparisons, split) for split in COLUMNS]


def pooled_change(runs: Sequence[Mapping[str, Any]], cells: Sequence[tuple[str, str, str]]) -> str:
    """The change of KITTI's EPE in per cent over cells (start, regime, variant), with its 95 % interval.

    Cells share seeds and bases, so they are not independent: each seed gives one value, its mean over them.
    """
    epe = {(r["start"], r["regime"], r["variant"], r["seed"]): r["metrics"]["kitti_epe"] for r in runs}
    ratios = [
        [epe[start, regime, variant, seed] / epe[start, regime, "base", seed] for seed in ANSWER.seeds]
        for start, regime, variant in cells
    ]
    found = paired_t(100 * (np.mean(ratios, axis=0) - 1))
    return f"{found.difference:+.1f} % ({found.low:+.1f} to {found.high:+.1f})"


if __name__ == "__main__":
    print(*main_tables(), sep="\n\n")
    print("\nV1 on KITTI:", pooled_change(json.loads(RESULTS.read_text())["runs"], V1_CELLS))
