"""Every number of a comparison, recomputed from the study's files with plain loops and scipy.stats.

Only the bootstrap's random samples are taken from semraft.
"""

import csv
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from scipy import stats

from tests.unit.results.analysis.fake_runs import SPLIT, make_study
from tests.unit.results.summaries import summarize_study

SEEDS = range(4)
EFFECTS = {"base": (0.0,) * 4, "v1": (-0.3, -0.2, -0.35, -0.1), "v2": (0.1, -0.05, 0.2, 0.0)}
PARTS = {name: (name,) for name in ("epe", "epe_moving", "iou_pct_car", "iou_pct_road")}
PARTS["miou_pct"] = ("iou_pct_car", "iou_pct_road")
"""The columns that each metric averages."""
HIGHER = ("iou_pct_car", "miou_pct")

Rows = dict[str, list[dict[str, float]]]
"""Scene -> the rows of its pairs."""


def weight_name(part: str) -> str:
    return f"pixels_{part}" if part.startswith("iou") else part.replace("epe", "valid")


def pool(rows: list[dict[str, float]], metric: str) -> float:
    """Pool a metric over some pairs. The result is NaN if they have no pixels."""
    values = []
    for part in PARTS[metric]:
        found = [(row[part], row[weight_name(part)]) for row in rows if row.get(weight_name(part), 0) > 0]
        if found:
            values.append(sum(v * w for v, w in found) / sum(w for _, w in found))
    return sum(values) / len(values) if values else float("nan")


def rows_of(run: Path) -> Rows:
    rows: Rows = {}
    with (run / "per_sample.csv").open(newline="") as file:
        for row in csv.DictReader(file):
            numbers = {
                name: float(text) for name, text in row.items() if name not in ("split", "id", "scene")
            }
            rows.setdefault(row["scene"], []).append(numbers)
    return rows


def with_heads(run: Path, rng: np.random.Generator) -> None:
    """Add segmentation scores with different pixel counts per run. Only a few scenes contain road."""
    with (run / "per_sample.csv").open(newline="") as file:
        rows: list[dict[str, Any]] = list(csv.DictReader(file))
    for number, row in enumerate(rows):
        row["scene"] = f"scene {number // 2:02d}"
        for name, there in (("iou_pct_car", True), ("iou_pct_road", number % 5 == 0)):
            row[name] = rng.uniform(30, 60) + (8 if run.name.startswith("v1") else 0)
            row[f"pixels_{name}"] = int(rng.integers(50, 900)) if there else 0
    with (run / "per_sample.csv").open("w", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)
    lines = [json.loads(line) for line in (run / "metrics.jsonl").read_text("utf-8").splitlines()]
    pairs = [row for scene in rows_of(run).values() for row in scene]
    for line in lines:
        if line["split"] == SPLIT:
            final = line["step"] == 400
            for metric in ("iou_pct_car", "iou_pct_road", "miou_pct"):
                line[metric] = pool(pairs, metric) if final else 20.0
    (run / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))


@pytest.fixture(scope="module")
def study(tmp_path_factory: pytest.TempPathFactory) -> Path:
    rng = np.random.default_rng(5)
    study = make_study(tmp_path_factory.mktemp("study"), EFFECTS)
    for run in sorted((study / "runs").iterdir()):
        with_heads(run, rng)
    return study


def comparisons(study: Path) -> Iterator[dict[str, Any]]:
    for entry in summarize_study(study)[1]["comparisons"]:
        if entry["metric"] in ("epe", "epe_moving", "iou_pct_car", "miou_pct"):
            yield entry


def finals(study: Path, variant: str, metric: str, step: int = 400) -> list[float]:
    values = []
    for seed in SEEDS:
        lines = (study / "runs" / f"{variant}-seed{seed}" / "metrics.jsonl").read_text("utf-8").splitlines()
        found = [row for row in map(json.loads, lines) if row["split"] == SPLIT and row["step"] == step]
        values.append(float(found[-1][metric]))
    return values


@pytest.mark.extended
def test_over_seeds(study: Path) -> None:
    entries = list(comparisons(study))
    assert len(entries) == 8
    p = {(e["variant"], e["metric"]): p_value(study, e["variant"], e["metric"]) for e in entries}
    for entry in entries:
        variant, metric = entry["variant"], entry["metric"]
        base = finals(study, "base", metric)
        differences = np.subtract(finals(study, variant, metric), base)
        mean, spread, count = differences.mean(), differences.std(ddof=1), len(differences)
        low, high = stats.t.interval(0.95, count - 1, mean, spread / 2)
        found = [entry[name] for name in ("difference", "low", "high", "spread", "p")]
        assert found == pytest.approx([mean, low, high, spread, p[variant, metric]])
        assert entry["relative_pct"] == pytest.approx([100 * v / np.mean(base) for v in (mean, low, high)])
        both = {e["variant"]: e["crossed"]["p"] for e in entries if e["metric"] == metric}
        ordered = sorted(both.values())
        steps = [min(1.0, 2 * ordered[0]), max(min(1.0, 2 * ordered[0]), ordered[1])]
        assert entry["p_holm"] == pytest.approx(steps[ordered.index(both[variant])])
        needed, ten_pct = entry["seeds_for_pct"]["10"], abs(np.mean(base)) / 10 / spread
        assert sees(ten_pct, needed) >= 0.8 > sees(ten_pct, needed - 1)


def p_value(study: Path, variant: str, metric: str) -> float:
    return float(stats.ttest_rel(finals(study, variant, metric), finals(study, "base", metric)).pvalue)


def sees(effect: float, seeds: int) -> float:
    """Return the power of the paired t test."""
    if seeds < 2:
        return 0.0
    critical = stats.t.ppf(0.975, seeds - 1)
    shifted = stats.nct(seeds - 1, abs(effect) * seeds**0.5)
    return float(shifted.sf(critical) + np.nan_to_num(shifted.cdf(-critical)))


def over_seeds(
    runs: dict[str, list[Rows]], variant: str, metric: str, choose: Callable[[Rows], list[dict[str, float]]]
) -> list[float]:
    """Return each seed's difference on the selected rows."""
    pairs = zip(runs[variant], runs["base"], strict=True)
    return [pool(choose(own), metric) - pool(choose(other), metric) for own, other in pairs]


@pytest.mark.extended
def test_over_scenes(study: Path) -> None:
    runs = {
        name: [rows_of(study / "runs" / f"{name}-seed{seed}") for seed in SEEDS] for name in ("base", "v1")
    }
    scenes = sorted(runs["base"][0])
    assert len(scenes) == 12
    for entry in (entry for entry in comparisons(study) if entry["variant"] == "v1"):
        metric = entry["metric"]
        assert entry["scenes"]["count"] == 12
        rest = {
            scene: over_seeds(runs, "v1", metric, lambda rows, out=scene: chosen(rows, scenes, out))
            for scene in scenes
        }
        sign = 1 if entry["difference"] > 0 else -1
        best = min(scenes, key=lambda scene: sign * np.mean(rest[scene]))
        without = entry["without_best_scene"]
        assert without["scene"] == best
        assert without["difference"] == pytest.approx(np.mean(rest[best]))
        for crossed, left in ((entry["crossed"], scenes), (without, [s for s in scenes if s != best])):
            # Leaving out one scene strongly changes a class that occurs in only three.
            if metric == "miou_pct":
                continue
            low, high = crossed_by_leaving_out(runs, metric, left)
            assert crossed["low"] == pytest.approx(low, abs=0.06 * (high - low))
            assert crossed["high"] == pytest.approx(high, abs=0.06 * (high - low))


def chosen(rows: Rows, among: list[str], out: str = "") -> list[dict[str, float]]:
    return [row for scene in among if scene != out for row in rows[scene]]


@pytest.mark.extended
def crossed_by_leaving_out(
    runs: dict[str, list[Rows]], metric: str, scenes: list[str]
) -> tuple[float, float]:
    """Compute the interval over seeds and scenes by an analysis of variance of jackknife pseudo-values."""
    whole = np.array(over_seeds(runs, "v1", metric, lambda rows: chosen(rows, scenes)))
    left = [over_seeds(runs, "v1", metric, lambda rows, out=s: chosen(rows, scenes, out)) for s in scenes]
    count, seeds = len(scenes), len(whole)
    table = whole + (count - 1) * (np.mean(left, axis=0) - np.array(left))  # C S
    seed_means, scene_means, mean = table.mean(axis=0), table.mean(axis=1), table.mean()
    of_seeds = count * ((seed_means - mean) ** 2).sum() / (seeds - 1)
    of_scenes = seeds * ((scene_means - mean) ** 2).sum() / (count - 1)
    rest = ((table - seed_means - scene_means[:, None] + mean) ** 2).sum() / ((seeds - 1) * (count - 1))
    both = max(of_seeds + of_scenes - rest, 0)
    terms = of_seeds**2 / (seeds - 1) + of_scenes**2 / (count - 1)
    freedom = max(both**2 / (terms + rest**2 / ((seeds - 1) * (count - 1))), seeds - 1)
    half = max(
        float(stats.t.ppf(0.975, degrees) * (square / seeds / count) ** 0.5)
        for square, degrees in ((of_seeds, seeds - 1), (of_scenes, count - 1), (both, freedom))
    )
    return float(whole.mean() - half), float(whole.mean() + half)
