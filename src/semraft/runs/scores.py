"""The main score of each validation in metrics.jsonl, and the rule that selects best.pt."""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from semraft.runs.directory import METRICS
from semraft.runs.schema import MetricsLine
from semraft.storage.records import read_lines

EPE, PHOTOMETRIC = "epe", "photometric_error"
"""Names of the main metric of a validation set with and without ground truth."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ValidationScore:
    """The score of one validation set at one step."""

    step: int
    split: str
    metric: str
    """EPE, or PHOTOMETRIC for a set without ground truth."""
    error: float
    """The value of the metric. It is infinite if the prediction was not finite."""
    zero_flow_error: float
    """The value of the same metric for zero flow. It is NaN in runs of release 0.1.0."""
    fl_pct: float


def zero_flow_name(metric: str) -> str:
    """Return the key in metrics.jsonl under which the zero-flow value of a metric is stored."""
    return f"zero_flow_{metric}"


def error_text(metric: str, error: float) -> str:
    """Format an error with its name and unit, for example `EPE 2.35 px`."""
    return f"EPE {error:.2f} px" if metric == EPE else f"photometric error {error:.2f}"


def score_of(step: int, split: str, values: Mapping[str, Any]) -> ValidationScore | None:
    """Extract the main score from the metrics of a validation set, or return None if there is none."""
    metric = EPE if values.get("valid", 1) else PHOTOMETRIC
    if metric not in values:
        return None
    return ValidationScore(
        step=step,
        split=split,
        metric=metric,
        error=_number(values[metric], math.inf),
        zero_flow_error=_number(values.get(zero_flow_name(metric)), math.nan),
        fl_pct=_number(values.get("fl"), math.nan),
    )


def read_scores(run: Path) -> dict[int, list[ValidationScore]]:
    """Read the validation scores of a run by step, with the sets of each step in their configured order."""
    scores: dict[int, list[ValidationScore]] = {}
    for line in read_lines(run / METRICS, MetricsLine).records:
        if line["split"] != "train" and (score := score_of(line["step"], line["split"], line)):
            scores.setdefault(score.step, []).append(score)
    return scores


def deciding_score(scores: Sequence[ValidationScore]) -> ValidationScore:
    """Return the score that selects best.pt: the first set with ground truth, or else the first set."""
    return next((score for score in scores if score.metric == EPE), scores[0])


def best_score(validations: Iterable[Sequence[ValidationScore]]) -> ValidationScore | None:
    """Return the best finite score of several validations. In a tie, the earliest validation wins."""
    finite = (score for score in map(deciding_score, validations) if math.isfinite(score.error))
    return min(finite, key=lambda score: score.error, default=None)


def _number(value: Any, default: float) -> float:
    return float(value) if isinstance(value, int | float) and not math.isnan(value) else default
