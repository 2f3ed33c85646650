"""Add the scores on people and vehicles to runs of releases before 0.8.0, which stored them only by class."""

import math
from collections.abc import Sequence

from semraft.analysis.runs import Run
from semraft.metrics import CLASS_GROUPS, OBJECTS, metric_name, split_metric_name

_PIXEL_MEANS = ("epe", "1px", "3px", "5px", "fl", "outliers_1px_pct", "outliers_3px_pct", "wauc")
"""The metrics that are means over pixels, so that those of several classes can be pooled exactly."""


def complete_objects(runs: Sequence[Run], deciding: str) -> None:
    """Add the region to the runs' scores in place, if one of the runs has it or it decides.

    A finished study of an earlier release is left as it is, because a second test would change its verdicts.
    """
    validations = [row for run in runs for split in run.splits for row in run.logged[split].values()]
    is_measured = any(metric_name("valid", OBJECTS) in row for row in validations)
    if is_measured or split_metric_name(deciding)[1] == OBJECTS:
        for scores in (*validations, *(row for run in runs for row in run.per_sample.values())):
            add_objects(scores)


def add_objects(scores: dict[str, float]) -> None:
    """Pool the classes of the objects in the scores of a pair or a validation, unless it has that region."""
    if scores.get(metric_name("valid", OBJECTS), 0) > 0:
        return
    counts = {name: scores.get(metric_name("valid", name), 0) for name in CLASS_GROUPS[OBJECTS]}
    present = {name: count for name, count in counts.items() if count > 0}
    if not present:
        return
    pixels = scores[metric_name("valid", OBJECTS)] = sum(present.values())
    for metric in _PIXEL_MEANS:
        if all(metric_name(metric, name) in scores for name in present):
            total = math.fsum(scores[metric_name(metric, name)] * count for name, count in present.items())
            scores[metric_name(metric, OBJECTS)] = total / pixels
