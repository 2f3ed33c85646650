"""Compare one variant with its reference on one validation set, over seeds and scenes."""

import math
from collections.abc import Iterator, Sequence

import numpy as np

from semraft.results.analysis import statistics
from semraft.results.analysis.idle_terms import find_idle_terms
from semraft.results.analysis.records import Effect, Ends, OverScenes, WithoutScene
from semraft.results.analysis.run_outcomes import describe_backing, find_broken_by
from semraft.results.analysis.runs import Run
from semraft.results.analysis.scenes import scene_sums
from semraft.results.analysis.statistics import IntervalEstimate, Sums
from semraft.results.analysis.variants import covers_same_pixels, is_compared

EFFECTS_PCT = (2, 5, 10)
"""The effects, in percent of the reference's mean, for which the required number of seeds is reported."""

DIGITS = 9
"""The significant digits that are kept. Further digits differ between libraries and machines."""


def compare_variant(
    variant: str, base: str, split: str, pairs: Sequence[tuple[Run, Run]], only: Sequence[str] = ()
) -> Iterator[Effect]:
    """Yield one comparison per metric, with its statistics over seeds and scenes.

    `pairs` holds each run of the variant together with the base run of the same seed. `only` restricts the
    metrics. A metric is compared only if all runs have measured it on the same pixels.
    """
    pairs = [(run, other) for run, other in pairs if split in run.splits and split in other.splits]
    finals = [run.final(split)[1] for pair in pairs for run in pair]
    metrics = [
        metric
        for metric in ((only or finals[0]) if finals else ())
        if is_compared(metric)
        and all(math.isfinite(final.get(metric, math.nan)) for final in finals)
        and covers_same_pixels(metric, finals)
    ]
    if not metrics:
        return
    values = np.array([[final[metric] for metric in metrics] for final in finals])
    base_means, differences = values[1::2].mean(axis=0).tolist(), values[::2] - values[1::2]
    paired = statistics.paired_t(differences)
    spread = differences.std(axis=0, ddof=1) if len(pairs) > 1 else np.full(len(metrics), math.nan)
    scenes = _over_scenes(pairs, split, metrics)
    idle_terms = find_idle_terms(pairs, split)
    outcomes = [outcome for run in pairs[0] for outcome in run._variant_outcomes or ()]
    step = max(run.final(split)[0] for run in pairs[0])
    broken_runs = [outcome["run"] for outcome in find_broken_by(outcomes, step)]
    backing = describe_backing(outcomes, split, step)
    for column, (metric, by_scene) in enumerate(zip(metrics, scenes, strict=True)):
        base_mean, ends = base_means[column], [each[column] for each in paired[:3]]
        yield {
            "variant": variant,
            "against": base,
            "split": split,
            "metric": metric,
            "difference": rounded(paired.difference[column]),
            **_ends(paired, column),
            "means": [rounded(base_mean), rounded(values[::2, column].mean())],
            "seeds": len(pairs),
            "by_seed": {
                str(pairs[row][0].seed): rounded(seed_differences[column])
                for row, seed_differences in enumerate(differences)
            },
            "relative_pct": [number(100 * end / base_mean) if base_mean else None for end in ends],
            "spread": number(spread[column]),
            "p": number(paired.p[column]),
            "seeds_for_pct": {
                str(pct): statistics.seeds_needed(pct / 100 * base_mean, float(spread[column]))
                for pct in EFFECTS_PCT
            },
            "idle_terms": idle_terms,
            **by_scene,
            "broken_runs": broken_runs,
            **backing,
        }


def rounded(value: float) -> float:
    """Round a finite number for summary.json."""
    return float(f"{value:.{DIGITS}g}")


def number(value: float) -> float | None:
    """Round a number for summary.json. NaN and infinity become None, because JSON cannot store them."""
    return rounded(value) if math.isfinite(value) else None


def _ends(interval: IntervalEstimate, column: int) -> Ends:
    return Ends(low=number(float(interval.low[column])), high=number(float(interval.high[column])))


def _over_scenes(
    pairs: Sequence[tuple[Run, Run]], split: str, metrics: Sequence[str]
) -> Iterator[OverScenes]:
    """Yield each metric's scene-level statistics, which are None if there are no per-scene scores."""
    unknown = OverScenes(scenes=None, crossed=None, smallest_visible=None, without_best_scene=None)
    sums = scene_sums([run for pair in pairs for run in pair], split, metrics)
    if sums is None:
        yield from [unknown] * len(metrics)
        return
    scenes, (totals, weights), parts = sums
    variant, base = (Sums(totals[side::2], weights[side::2]) for side in (0, 1))
    crossed = statistics.crossed_interval(variant, base, parts)
    best, reduced_estimate = statistics.without_best_scene(variant, base, parts)
    for column, count in enumerate(statistics.scene_counts(variant, base, parts).astype(int).tolist()):
        error, freedom = float(crossed.error[column]), float(crossed.freedom[column])
        without: WithoutScene = {
            "scene": scenes[best[column]],
            "difference": number(reduced_estimate.difference[column]),
            **_ends(reduced_estimate, column),
            "p": number(reduced_estimate.p[column]),
        }
        by_scene: OverScenes = {
            "scenes": {"count": count},
            "crossed": {
                **_ends(crossed, column),
                "p": number(crossed.p[column]),
                "error": number(error),
                "freedom": number(freedom),
            },
            "smallest_visible": statistics.smallest_visible(error, freedom),
            "without_best_scene": without if count > 1 else None,
        }
        yield by_scene if count else unknown
