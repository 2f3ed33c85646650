"""Symptoms of a run that trains only its heads. The errors of its frozen flow say nothing about it."""

from collections.abc import Iterator
from itertools import product

import numpy as np

from semraft.metrics import COVERED_F1, MIOU
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.validation_symptoms import lasting_since
from semraft.runs.scores import HEAD_TITLES, head_texts

FALLEN_FRAC = 0.15
MIN_FALL_PCT = 3.0
"""A score is worse if it is below its best value by FALLEN_FRAC of it, and by this many points."""

FOUND_PCT = 1.0
"""A head finds a class, or the covered pixels, if its IoU or F1 is above this value."""


def head_worsening(record: Record) -> Iterator[Finding]:
    """Detect a head whose validation score stays well below its best value."""
    for (split, validations), (metric, title) in product(record.validation.items(), HEAD_TITLES.items()):
        steps, scores = validations.finite(metric)
        best = np.maximum.accumulate(scores)
        since = lasting_since(best - scores > np.maximum(FALLEN_FRAC * best, MIN_FALL_PCT), record)
        if since is not None:
            peak = f"{scores.max():.1f}% at step {steps[scores.argmax()]}"
            evidence = f"{split}: {title} {peak}, {scores[-1]:.1f}% at step {steps[-1]}"
            yield Finding("head-worsening", int(steps[since]), evidence)


def head_collapse(record: Record) -> Iterator[Finding]:
    """Detect a decoder that finds only one class, or an occlusion head that finds no covered pixels."""
    for split, all_validations in record.validation.items():
        validations = all_validations.where(all_validations.steps >= record.fair_step)
        failures = {
            f"the F1 of covered pixels is below {FOUND_PCT:g}%": validations.get(COVERED_F1) < FOUND_PCT
        }
        ious = [values for name, values in validations.values.items() if name.startswith("iou_pct_")]
        if len(ious) > 1:
            is_single = np.isfinite(validations.get(MIOU)) & ((np.array(ious) > FOUND_PCT).sum(axis=0) <= 1)
            failures[f"the decoder finds at most one of {len(ious)} classes"] = is_single
        for text, has_failed in failures.items():
            if (since := lasting_since(has_failed, record)) is not None:
                yield Finding("head-collapse", int(validations.steps[since]), f"{split}: {text}")


HEAD_SYMPTOMS = (head_worsening, head_collapse)


def describe_head_scores(record: Record) -> Iterator[str]:
    """Describe the latest scores of the heads on each validation set."""
    for split, validations in record.validation.items():
        latest = {
            name: float(values[-1]) for name, values in validations.values.items() if np.isfinite(values[-1])
        }
        yield from (f"{split} at step {validations.steps[-1]}: {text}" for text in head_texts(latest))
