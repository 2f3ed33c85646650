"""Average each variant's scores over the same seeds, and decide which means are the best."""

import math
from collections.abc import Iterator, Sequence, Set
from pathlib import Path
from typing import Any

import numpy as np

from semraft.results.analysis.records import Comparison, Summary
from semraft.results.analysis.run_outcomes import describe_backing
from semraft.results.analysis.variants import (
    Counted,
    covers_same_pixels,
    format_value,
    is_compared,
    lower_is_better,
    quoted,
)


def match_runs(counted: Counted, done: Set[Path], base: str | None) -> Counted:
    """Select the runs behind every mean of a table, a curve or a page. All variants get the same seeds.

    Seeds often differ more than variants do, so means over different seeds can reverse a result. If no seed
    is common to all variants, those of the base that most variants have are used, and the rest get no mean.

    Args:
        done: The runs that have their result. Another run is used only if its variant has no such run.
    """
    usable = {}
    for name, group in counted.items():
        ranks = {seed: (run.path in done, len(run.splits)) for seed, run in group.items()}
        if ranks:
            usable[name] = {seed for seed, rank in ranks.items() if rank == max(ranks.values())}
    candidates = sorted(usable.get(base or "") or next(iter(usable.values()), ()))
    holders = [[name for name in usable if seed in usable[name]] for seed in candidates]
    choices = [(names, set.intersection(*(usable[name] for name in names))) for names in holders]
    names, seeds = max(choices, key=lambda choice: tuple(map(len, choice)), default=([], set[int]()))
    return {name: {seed: counted[name][seed] for seed in sorted(seeds)} for name in names}


def has_seeds_of_means(numbers: Summary, comparison: Comparison) -> bool:
    """Return whether a comparison covers just the seeds of the means, so that it may stand beside them."""
    return comparison["by_seed"].keys() == set(map(str, numbers["seeds_of_means"]))


def mean_metrics(split: str, counted: Counted, matched: Counted) -> Iterator[dict[str, Any]]:
    """Yield each variant's means and standard deviations over its `matched` runs.

    A mean is NaN if one of these runs lacks the metric, or if the variant has no such runs.
    """
    for name, group in counted.items():
        scored = [run for run in group.values() if split in run.splits]
        if not scored:
            continue
        runs = list(matched.get(name, {}).values())
        metrics = dict.fromkeys(metric for run in runs or scored for metric in run.final(split)[1])
        values = {metric: [run.final(split)[1].get(metric, math.nan) for run in runs] for metric in metrics}
        step = max(run.final(split)[0] for run in runs or scored)
        backing = describe_backing(scored[0]._variant_outcomes or (), split, step)
        if not runs:
            lack = f"{quoted(name)} has no mean, because it lacks the seeds of the others"
            backing["remark"] = "; ".join(filter(None, [backing["remark"], lack]))
        yield {
            "variant": name,
            "split": split,
            "seeds": len(runs),
            # The checkpoints of other code may have no step.
            "step": None if scored[0].is_foreign and not step else step,
            "metrics": {m: sum(scores) / len(runs) if runs else math.nan for m, scores in values.items()},
            "spread": {m: float(np.std(scores, ddof=1)) for m, scores in values.items() if len(runs) > 1},
            **backing,
            "best_in": [],
        }


def mark_best(means: Sequence[dict[str, Any]]) -> None:
    """Fill in `best_in` for comparable means of one validation set. Means that round alike share the lead.

    A mean with a remark is never the best. It does not pass its lead on to a worse mean either. While a
    variant still lacks some of its seeds, no mean is the best.
    """
    kinds = {kind for mean in means for of_runs in mean.get("run_outcomes", {}).values() for kind in of_runs}
    if kinds & {"unfinished", "missing"}:
        return
    for metric in filter(is_compared, dict.fromkeys(name for mean in means for name in mean["metrics"])):
        rivals = [mean for mean in means if math.isfinite(mean["metrics"].get(metric, math.nan))]
        if len(rivals) < 2 or not covers_same_pixels(metric, [mean["metrics"] for mean in rivals]):
            continue
        best = (min if lower_is_better(metric) else max)(mean["metrics"][metric] for mean in rivals)
        for mean in rivals:
            is_leading = format_value(metric, mean["metrics"][metric]) == format_value(metric, best)
            if is_leading and not mean["remark"]:
                mean["best_in"].append(metric)
