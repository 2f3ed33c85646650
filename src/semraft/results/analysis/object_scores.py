"""Add the scores on people and vehicles to runs of releases before 0.8.0, which stored them only by class."""

import math

from semraft.metrics import CLASS_GROUPS, OBJECTS, metric_name

_PIXEL_MEANS = ("epe", "1px", "3px", "5px", "fl", "outliers_1px_pct", "outliers_3px_pct", "wauc")
"""The metrics that are means over pixels, so that those of several classes can be pooled exactly."""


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
