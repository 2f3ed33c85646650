"""The main score of each validation in metrics.jsonl, and the rule that selects best.pt."""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from semraft.metrics import CONSISTENCY, COVERED, COVERED_F1, MIOU, OF_HEADS
from semraft.runs.directory import METRICS
from semraft.runs.schema import TRAIN_SUFFIX, MetricsLine
from semraft.storage.records import read_lines

EPE, PHOTOMETRIC = "epe", "photometric_error"
"""Names of the main metric of a validation set with and without ground truth."""
IMAGE_MEAN = "epe_image_mean"
HEAD_TITLES = {MIOU: "mIoU", COVERED_F1: "covered F1"}
"""The scores of heads that can select best.pt, in the order of preference."""

FLOW_FROZEN = "flow_frozen"
"""A flag in a validation's metrics: only the heads are trained, so their score is the main metric."""
DECODER_FROZEN = "decoder_frozen"
"""A flag beside FLOW_FROZEN: no decoder is trained either, so the occlusion head's score comes first."""
FROM_FLOW = "covered_from_flow"
"""A flag: the dataset has no occlusion masks, so they were derived from its ground-truth flow."""
ALONG_PREDICTION = "consistency_along_prediction"
"""A flag: pairs have no ground-truth flow, so the temporal consistency follows the predicted flow."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ValidationScore:
    """The score of one validation set at one step."""

    step: int
    split: str
    metric: str
    """EPE, or PHOTOMETRIC for a set without ground truth. It is a key of HEAD_TITLES if the flow is frozen,
    or if the set consists of still images."""
    error: float
    """The value of the metric, or 100 minus a head's score. It is infinite for a non-finite prediction."""
    zero_flow_error: float
    """The value of the same metric for zero flow. It is NaN in runs of release 0.1.0."""
    fl_pct: float
    heads: Mapping[str, float] = field(default_factory=dict)
    """The measured scores of the heads, and the flags that describe them."""


def zero_flow_name(metric: str) -> str:
    """Return the key in metrics.jsonl under which the zero-flow value of a metric is stored."""
    return f"zero_flow_{metric}"


def error_text(metric: str, error: float) -> str:
    """Format an error with its name and unit, for example `EPE 2.35 px`."""
    if metric in HEAD_TITLES:
        return f"{HEAD_TITLES[metric]} {100 - error:.1f}%"
    return f"EPE {error:.2f} px" if metric == EPE else f"photometric error {error:.2f}"


def head_texts(values: Mapping[str, float]) -> list[str]:
    """Format the main scores of each head that has any.

    The mIoU and the consistency always appear together, because a constant class is perfectly consistent.
    """

    def percent(name: str, digits: int = 1) -> str:
        return f"{values[name]:.{digits}f}%" if name in values else "not measured"

    texts = []
    if MIOU in values or CONSISTENCY in values:
        along = " along the predicted flow" if ALONG_PREDICTION in values and CONSISTENCY in values else ""
        texts.append(f"mIoU {percent(MIOU)}, temporal consistency {percent(CONSISTENCY, 2)}{along}")
    if COVERED_F1 in values:
        precision, recall, f1 = map(percent, COVERED)
        against = " (against masks derived from the ground-truth flow)" if FROM_FLOW in values else ""
        texts.append(f"covered pixels: precision {precision}, recall {recall}, F1 {f1}{against}")
    return texts


def score_of(step: int, split: str, values: Mapping[str, Any]) -> ValidationScore | None:
    """Extract the main score from the metrics of a validation set, or return None if there is none."""
    of_flow = EPE if values.get("valid", 1) else PHOTOMETRIC
    preferred = (*_of_trained_heads(values), of_flow, *HEAD_TITLES)
    metric = next((name for name in preferred if name in values), None)
    if metric is None:
        return None
    if metric in HEAD_TITLES:
        error = 100 - _number(values[metric], -math.inf)
    else:
        error = _number(values[metric], math.inf)
    of_heads = (*OF_HEADS, FLOW_FROZEN, DECODER_FROZEN, FROM_FLOW, ALONG_PREDICTION)
    return ValidationScore(
        step=step,
        split=split,
        metric=metric,
        error=error,
        heads={name: _number(values[name], math.nan) for name in of_heads if name in values},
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
    """Return the score that selects best.pt: the first set with ground truth, or else the first set.

    If the flow is frozen, only the scores of the heads count, and without any the error is infinite.
    It is also infinite if only training pairs were scored.
    """
    if not (held_out := [score for score in scores if not score.split.endswith(TRAIN_SUFFIX)]):
        return replace(scores[0], error=math.inf)
    scores = held_out
    of_heads = _of_trained_heads(scores[0].heads)
    preferred = (score for metric in of_heads or (EPE,) for score in scores if score.metric == metric)
    return next(preferred, replace(scores[0], error=math.inf) if of_heads else scores[0])


def best_score(validations: Iterable[Sequence[ValidationScore]]) -> ValidationScore | None:
    """Return the best finite score of several validations. In a tie, the earliest validation wins."""
    finite = (score for score in map(deciding_score, validations) if math.isfinite(score.error))
    return min(finite, key=lambda score: score.error, default=None)


def _of_trained_heads(flags: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the scores of heads that take precedence over the flow's, which requires a frozen flow."""
    if FLOW_FROZEN not in flags:
        return ()
    return (COVERED_F1,) if DECODER_FROZEN in flags else tuple(HEAD_TITLES)


def _number(value: Any, default: float) -> float:
    return float(value) if isinstance(value, int | float) and not math.isnan(value) else default
