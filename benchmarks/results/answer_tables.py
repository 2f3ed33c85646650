"""Draw the plot of docs/side-studies.md and print its table, from docs/results/answer.json.

The script also prints the table of all variants against their bases, and the pooled test of V1 on KITTI.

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
from semraft.studies.experiments.answer import ANSWER, REAL

RESULTS = Path(__file__).parents[2] / "docs" / "results" / "answer.json"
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
PLOT = RESULTS.parents[1] / "pictures" / "answer.svg"
COLORS = {"small": "#0072b2", "raft-small.pth": "#d55e00"}
_PLAIN = {"base": "flow loss only", "v1": "with V1"}
PLOTTED = {
    "dense": ("Ground truth everywhere", _PLAIN),
    "static": (
        "None on moving objects",
        _PLAIN | {"pictures-twice": "with census", "things-twice": "with census and labels"},
    ),
    "dark": (
        "None in dusk, night and fog",
        _PLAIN | {"pictures": "with census", "labels": "with census and labels"},
    ),
    "few": ("Only 40 scenes", _PLAIN),
}
"""The title of each regime in the plot, and the labels of its variants."""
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
    found = {
        (entry["variant"], entry["against"], entry["start"], entry["metric"]): entry
        for entry in comparisons
        if entry["split"] == WORLD
    }
    columns = [(start, metric) for start in STARTS for metric in COLUMNS]
    rows, last_regime = [], ""
    for variant in (*ANSWER.variants, *REAL.variants):
        regime, _, loss = variant.partition("-")
        entries = [found.get((variant, f"{regime}-base", *column)) for column in columns]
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


def _scored_starts() -> dict[str, str]:
    """Return the color of each set of initial weights whose own score is in the results file."""
    return {start: color for start, color in COLORS.items() if errors_px(start, "static-initial", "epe")}


def short_table() -> str:
    """Return a Markdown table of the mean errors without ground truth on moving objects."""
    columns = [(start, metric) for start in _scored_starts() for metric in COLUMNS]
    rows = [
        [label, *(f"{np.mean(errors_px(start, f'static-{name}', metric)):.2f}" for start, metric in columns)]
        for name, label in {"initial": "before training", **PLOTTED["static"][1]}.items()
    ]
    return markdown(["EPE, px", *(f"{STARTS[start]}: {COLUMNS[metric]}" for start, metric in columns)], rows)


def plot() -> str:
    """Return an SVG plot of each run's error, as a change from the error of its initial weights."""
    lines = [(regime, name) for regime, (_, names) in PLOTTED.items() for name in ("", *names)]
    top, row_px, panel_px = 44, 20, 270
    bottom = top + row_px * len(lines)
    parts = [f'<rect width="800" height="{bottom + 44}" fill="white"/>']

    def text(x: float, y: float, words: str, options: str = 'text-anchor="middle"') -> None:
        parts.append(f'<text x="{x:.0f}" y="{y:.0f}" {options}>{words}</text>')

    for row, (regime, name) in enumerate(lines):
        title, labels = PLOTTED[regime]
        weight = "normal" if name else "bold"
        text(20 if name else 6, top + row_px * row + 14, labels.get(name, title), f'font-weight="{weight}"')
    for panel, (metric, where) in enumerate(COLUMNS.items()):
        left = 226 + panel * (panel_px + 24)
        text(left + panel_px / 2, 16, f"Change of the error on {where}, %")
        ticks = {tick: left + panel_px * (tick + 70) / 160 for tick in (-50, -25, 0, 25, 50, 75)}
        for tick, x in ticks.items():
            parts.append(f'<path d="M{x:.0f} {top}V{bottom}" stroke="{"#ddd" if tick else "black"}"/>')
            text(x, bottom + 14, f"{tick:+d}" if tick else "0")
        text(ticks[0], top - 6, "initial weights")
        for place, (start, color) in enumerate(_scored_starts().items()):
            for row, (regime, name) in enumerate(lines):
                (initial,) = errors_px(start, f"{regime}-initial", metric)
                for error in errors_px(start, f"{regime}-{name}", metric):
                    x = ticks[0] + 100 * (error / initial - 1) * panel_px / 160
                    y = top + row_px * row + 6 + 7 * place
                    parts.append(f'<circle cx="{x:.0f}" cy="{y}" r="3" fill="{color}" opacity=".6"/>')
    for place, (start, color) in enumerate(_scored_starts().items()):
        text(
            400 + 220 * place,
            bottom + 36,
            f"&#9679; from the {STARTS[start]} weights",
            f'text-anchor="middle" fill="{color}"',
        )
    font = 'font-family="sans-serif" font-size="12"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 {bottom + 44}" {font}>'
    return "\n".join([head, *parts, "</svg>\n"])


def pooled_change(runs: Sequence[Mapping[str, Any]], cells: Sequence[tuple[str, str, str]]) -> str:
    """Format the change of the KITTI EPE in percent, pooled over settings (start, regime, variant).

    The settings share seeds and bases, so they are not independent. Each seed contributes only its mean.
    """
    epe = {(r["start"], r["regime"], r["variant"], r["seed"]): r["metrics"]["kitti_epe"] for r in runs}
    ratios = [
        [epe[start, regime, variant, seed] / epe[start, regime, "base", seed] for seed in ANSWER.seeds]
        for start, regime, variant in cells
    ]
    found = paired_t(100 * (np.mean(ratios, axis=0) - 1))
    return f"{found.difference:+.1f} % ({found.low:+.1f} to {found.high:+.1f})"


if __name__ == "__main__":
    PLOT.write_text(plot())
    print(short_table(), main_table(), sep="\n\n")
    print("\nV1 on KITTI:", pooled_change(json.loads(RESULTS.read_text())["runs"], V1_CELLS))
