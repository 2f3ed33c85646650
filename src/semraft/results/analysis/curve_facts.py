"""What each curve of other training code shows by itself. An outcome would need the run's settings."""

from collections.abc import Iterator, Sequence

import numpy as np

from semraft.results.analysis.records import CurveFacts, WorseScore
from semraft.results.analysis.runs import Run
from semraft.runs.course import LARGE_RISE, SHARES, Curve, to_error
from semraft.runs.levels import MAX_SINGLE_VALUES, find_medians, lowest_from, measure_noise
from semraft.runs.onset import fit_onsets

PEAK_WIDTH = 9
"""The number of values whose median shows a passing rise in a long curve, whose batches have outliers."""
PEAK_DEVIATIONS = 7
"""The least height of such a rise, in standard deviations of the noise."""


def find_facts(run: Run) -> list[CurveFacts]:
    """Measure each known curve, and date those that got worse together with the others on their axis."""
    measured = [
        _measure(run, split, metric)
        for split, rows in run.logged.items()
        for metric in dict.fromkeys(metric for row in rows.values() for metric in row)
        if metric in ("epe", "epe_image_mean", "fl", *SHARES) or metric.endswith("loss")
    ]
    for has_own_axis in (False, True):
        on_axis = (each for each in measured if run.has_own_axis(each[0]["curve"]) == has_own_axis)
        worse = [(facts, curve) for facts, curve in on_axis if curve]
        onsets = fit_onsets([(curve.steps, curve.logs) for _, curve in worse])
        for (facts, _), onset in zip(worse, onsets, strict=True):
            facts["worse_step"] = onset.first_step
            # Another curve may have begun to rise before this one had its best level.
            best_step, _ = facts["levels"]["best"]
            facts["healthy_step"] = max(onset.healthy_step, best_step if best_step < onset.first_step else 0)
    return [facts for facts, _ in measured]


def list_worse_scores(every: Sequence[CurveFacts]) -> Iterator[WorseScore]:
    """Yield the curves that got worse, in the form that semraft's own runs have."""
    for facts in (facts for facts in every if "worse_step" in facts):
        best, last = (to_error(facts["metric"], facts["levels"][name][1]) for name in ("best", "last"))
        yield WorseScore(
            curve=facts["curve"],
            metric=facts["metric"],
            healthy_step=facts["healthy_step"],
            first_step=facts["worse_step"],
            best=best,
            last=last,
        )


def date_run(run: Run, every: Sequence[CurveFacts]) -> tuple[int | None, int | None]:
    """Return the first bad step and the last healthy one, on the axis of the run's first validation set."""
    has_own_axis = any(map(run.has_own_axis, run.splits[:1]))
    dates = []
    for facts in (facts for facts in every if run.has_own_axis(facts["curve"]) == has_own_axis):
        # A healthy run may ramp a term up, or trade it for its flow loss.
        is_term = facts["metric"].endswith("loss") and facts["metric"] not in ("flow_loss", "total_loss")
        if "worse_step" in facts and not is_term:
            dates.append((facts["worse_step"], facts["healthy_step"]))
        if "not_finite_step" in facts:
            steps, _ = run.curve(facts["curve"], facts["metric"])
            last_finite_step = int(steps[steps < facts["not_finite_step"]].max(initial=0))
            dates.append((facts["not_finite_step"], last_finite_step))
    return min(dates, default=(None, None))


def _measure(run: Run, split: str, metric: str) -> tuple[CurveFacts, Curve | None]:
    """Return the facts of a curve without its dates, and its finite errors if it ends clearly worse."""
    steps, values = run.curve(split, metric)
    finite = np.flatnonzero(np.isfinite(values))
    facts = CurveFacts(curve=split, metric=metric)
    if not np.isfinite(values[-1]):
        facts["not_finite_step"] = int(steps[finite.max(initial=-1) + 1])
    if not finite.size:
        return facts, None
    facts["skipped"] = int(finite[-1]) + 1 - finite.size
    errors = to_error(metric, values[finite])
    curve = Curve(steps[finite].astype(int).tolist(), errors.tolist(), metric=metric)
    levels = curve.levels
    indices = {"first": levels.first, "best": levels.best, "last": levels.last}
    facts["levels"] = {name: (curve.steps[at], float(values[finite[at]])) for name, at in indices.items()}
    facts["width"] = levels.width
    if rise := _find_passed_rise(curve):
        facts["passed_step"], peak_step, facts["back_step"] = (curve.steps[at] for at in rise)
        facts["levels"]["peak"] = peak_step, float(values[finite[rise[1]]])
    return facts, curve if levels.has_risen else None


def _find_passed_rise(curve: Curve) -> tuple[int, int, int] | None:
    """Return the indices of the beginning, the peak and the return of the largest rise that has passed."""
    width = PEAK_WIDTH if len(curve.steps) > MAX_SINGLE_VALUES else 1
    at = find_medians(curve.logs, width)
    logs = curve.logs[at]
    best = np.minimum.accumulate(logs)
    # A long rise inflates the first estimate of the noise, and a short curve the second.
    noise = min(measure_noise(logs), np.median(np.abs(np.diff(logs, prepend=np.inf))))
    limit = max(np.log(1 + LARGE_RISE), PEAK_DEVIATIONS * noise)
    heights = np.where(lowest_from(logs) < best + limit / 2, logs - best, 0)
    if heights[peak := int(heights.argmax())] <= limit:
        return None
    usual = np.flatnonzero(logs < best[peak] + limit / 2)
    return int(at[usual[usual < peak][-1] + 1]), int(at[peak]), int(at[usual[usual > peak][0]])
