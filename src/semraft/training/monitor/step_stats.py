"""The lines of pulse.jsonl, which aggregate the statistics of every training step.

A run writes about 1000 lines, and each line aggregates the steps since the previous one: by the maximum for
names that end in `_max`, by the sum for `_samples`, and otherwise by the mean. The values describe rank 0's
part of the batch.
"""

import math
from collections.abc import Sequence
from itertools import compress

from semraft.config import RunConfig
from semraft.config.run_span import count_moment_batches
from semraft.training.row import OF_GROUND_TRUTH, Row, Statistics

LINES = 1000


def line_every(config: RunConfig) -> int:
    """Return the number of steps that one line of pulse.jsonl aggregates."""
    return max(1, (config.optim.steps - config.start_step) // LINES)


def pulse_of(row: Row, step: int, config: RunConfig) -> Statistics:
    """Return the statistics of a step, in which its update is compared with the configured one."""
    pulse = dict(row.pulse)
    rate = pulse.pop("learning_rate")
    optimizer_steps = pulse.pop("optimizer_steps")
    clipped_norm = pulse.pop("clipped_norm")
    if row.has_failed:  # There was no update.
        del pulse["gradient_norm"]
        return pulse
    pulse["rate_ratio"] = (rate / config.optim.rate_at(step - 1)).float()
    expected_steps = step - config.start_step + count_moment_batches(config)
    pulse["optimizer_steps_missing"] = expected_steps - optimizer_steps.float()
    if config.optim.clip_norm:
        pulse["clipped_ratio_max"] = clipped_norm / config.optim.clip_norm
    return pulse


def line_of(steps: Sequence[Statistics]) -> dict[str, float]:
    """Aggregate the statistics of several steps, each over the steps that have it."""
    series: dict[str, list[float]] = {}
    for statistics in steps:
        for name, value in statistics.items():
            series.setdefault(name, []).append(float(value))
    fractions = series.get("trusted_frac", [])
    for name in series.keys() & OF_GROUND_TRUTH if any(fractions) else ():
        series[name] = list(compress(series[name], fractions))
    line = {}
    for name, values in series.items():
        if name.endswith("_max"):
            # The result of Python's max with NaN depends on the order of its arguments.
            line[name] = math.nan if any(map(math.isnan, values)) else max(values)
        else:
            line[name] = math.fsum(values) / (1 if name.endswith("_samples") else len(values))
    return line
