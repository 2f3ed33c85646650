"""The stored runs of the scorecard, and the limits that their scatter gives."""

import json
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

import numpy as np

Key = tuple[str, str, str]
"""The group, the measure and the case."""
Scores = dict[Key, float]
Runs = dict[Key, list[float]]

STORED = Path(__file__).with_name("stored.json")
STORED_RUNS = 6
CASE_DEVIATIONS, MEAN_DEVIATIONS = 6, 4
"""The noise in standard deviations. There are many cases, and a rare choice can move one of them far."""
CASE_FRAC, MEAN_FRAC = 0.05, 0.01
"""The fraction of a score that is added to its noise, because a few runs may agree by chance."""
RESOLUTIONS = {"%": 0.1, "px": 0.01, "m/s": 0.1, "pairs": 1.0}
"""The smallest change that counts, by the unit with which the name of a measure ends."""
WITHOUT_GROUND_TRUTH = "usual "
"""A measure whose name starts with this may change in neither direction. For all others, lower is better."""
MEAN = "the mean"
MEAN_RATIO = "all groups", "ratio to the stored error, %", "the mean of the ratios"
MIN_RESOLUTIONS = 10
"""A smaller stored error is left out of the mean ratio, because the smallest change moves its ratio far."""
MAX_SCATTER_FRAC = 0.3
"""So is an error whose standard deviation exceeds this fraction of it."""


class Line(NamedTuple):
    """A score beside the mean of the stored runs."""

    key: Key
    score: float
    stored: float
    noise: float

    @property
    def verdict(self) -> str:
        if np.isnan(self.stored):
            return "NOT STORED"
        if not np.isfinite(self.score):
            return "NOT MEASURED"
        if abs(self.score - self.stored) <= self.noise:
            return ""
        if self.key[1].startswith(WITHOUT_GROUND_TRUTH):
            return "CHANGED"
        return "WORSE" if self.score > self.stored else "better"

    @property
    def has_failed(self) -> bool:
        return self.verdict not in ("", "better")


def compare(scores: Scores, runs: Runs) -> list[Line]:
    """Return a line for each case of the scored groups, for each group's means, and for the mean ratio."""
    groups = {group for group, _, _ in scores}
    by_measure = defaultdict(list)
    for key in runs:
        if key[0] in groups:
            by_measure[key[:2]].append(key)
    lines = [Line(key, score, np.nan, np.nan) for key, score in scores.items() if key not in runs]
    for (group, measure), keys in by_measure.items():
        measured = np.array([scores.get(key, np.nan) for key in keys])
        stored = np.mean([runs[key] for key in keys], axis=1)
        variances = np.var([runs[key] for key in keys], axis=1, ddof=1)
        resolution = _resolution(measure)
        # A few runs underrate the scatter of some cases, so none counts as steadier than its group.
        deviations = np.sqrt(np.maximum(variances, variances.mean()))
        noise = CASE_DEVIATIONS * deviations + CASE_FRAC * np.abs(stored) + resolution
        lines += map(Line, keys, measured, stored, noise, strict=True)
        if len(keys) > 1:
            deviation = np.sqrt(variances.mean() / len(keys))
            noise = MEAN_DEVIATIONS * deviation + MEAN_FRAC * abs(stored.mean()) + resolution
            lines.append(Line((group, measure, MEAN), measured.mean(), stored.mean(), noise))
    return lines + _compare_mean_ratio(scores, runs)


def _compare_mean_ratio(scores: Scores, runs: Runs) -> list[Line]:
    """Return the line that notices a small rise of all errors, or nothing if no error has a ratio."""
    stored = {key: np.mean(runs[key]) for key in scores if key in runs and np.isfinite(scores[key])}
    keys = [
        key
        for key, error in stored.items()
        if not key[1].startswith(WITHOUT_GROUND_TRUTH) and error > MIN_RESOLUTIONS * _resolution(key[1])
    ]
    keys = [key for key in keys if np.std(runs[key], ddof=1) <= MAX_SCATTER_FRAC * stored[key]]
    if not keys:
        return []
    mean_ratio = np.mean([scores[key] / stored[key] for key in keys])
    deviation = np.sqrt(sum(np.var(runs[key], ddof=1) / stored[key] ** 2 for key in keys)) / len(keys)
    return [Line(MEAN_RATIO, 100 * mean_ratio, 100, 100 * (MEAN_DEVIATIONS * deviation + MEAN_FRAC))]


def _resolution(measure: str) -> float:
    return RESOLUTIONS[measure.rpartition(", ")[2]]


def load_runs() -> Runs:
    rows = json.loads(STORED.read_text("utf-8"))
    return {(group, measure, case): scores for group, measure, case, scores in rows}


def store_runs(new: list[Scores]) -> None:
    """Replace the stored runs of the groups that were scored."""
    groups = {group for group, _, _ in new[0]}
    runs = {key: scores for key, scores in load_runs().items() if key[0] not in groups}
    runs |= {key: [round(run[key], 3) for run in new] for key in new[0]}
    rows = (json.dumps([*key, scores], allow_nan=False) for key, scores in sorted(runs.items()))
    STORED.write_text("[\n" + ",\n".join(rows) + "\n]\n", "utf-8")
