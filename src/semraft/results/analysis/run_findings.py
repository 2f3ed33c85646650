"""The sentences with which an answer begins: which runs got worse, or that none did."""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from operator import itemgetter

from semraft.results.analysis.conclusion import (
    MAX_LISTED,
    capitalize,
    counted,
    list_variants,
    list_words,
    name_variants,
)
from semraft.results.analysis.initial import NAME, direction
from semraft.results.analysis.metric_names import name_curve
from semraft.results.analysis.records import RunOutcome, Summary, WorseScore
from semraft.results.analysis.run_outcomes import find_worsened, is_broken, is_pending
from semraft.runs.course import CLEAR_RISE, MIN_RISE_PX, describe_start, format_score
from semraft.runs.outcome import AMBIGUITY, TRAINING

type Findings = Sequence[tuple[RunOutcome, list[str]]]
"""The runs that have one finding, each with the validation sets that show it if only some do."""

PREDICATES = {
    "stopped": "had to be stopped for a finding at {steps}",
    "diverged": "diverged{where} {onset}",
    "collapsed": "collapsed{where} by {steps}, and did not beat zero flow",
    "unlearned": "did not beat zero flow{where}",
    "suspected": "got worse{where} {onset}",
    "regressed": "ended worse than the start{where}",
    "recovered": "recovered from a large rise of the error at {steps}",
}


def describe_findings(numbers: Summary) -> list[str]:
    """Return the sentences on the runs of semraft. Those of other code have no outcome."""
    titles = numbers["split_titles"]
    runs = [run for run in numbers["run_outcomes"] if run["kind"] is not None]
    lines = describe_runs(runs, titles)
    lines += describe_worse_scores([run for run in runs if not _has_failed(run)], titles)
    subject = "No other run" if lines else "No run"
    begun = [run for run in runs if run["kind"] != "missing"]
    others = [run for run in begun if not (run["worse_scores"] or _list_findings(run))]
    harms = list(_describe_harms(numbers, {run["variant"] for run in runs if _has_failed(run)}))
    if not others:
        return [*lines, *harms]
    steps = {run["step"] for run in numbers["runs"]}
    when = f" up to step {max(steps)}" if len(steps) == 1 and not numbers["step"] else ""
    when = " so far" if any(map(is_pending, others)) else when
    when = " in the records that are intact" if numbers.get("cut_files") else when
    # The outcome excuses the rise of a very short run, and one that the noise may explain.
    if risen := list(filter(_measure_rise, others)):
        who = f"{counted(len(risen), 'run')} of {name_variants(run['variant'] for run in risen)}"
        size = f"{'up to ' * (len(risen) > 1)}{100 * max(map(_measure_rise, risen)):.0f} %"
        return [*lines, *harms, f"{subject} diverged{when}, but the error of {who} is {size} above its best."]
    with_start = {change["variant"] for change in numbers["initial"]["changes"]}
    judged = [run for run in others if run["finished"]] or others
    is_known = not harms and all(run["variant"] in with_start or _has_trend(run) for run in judged)
    return [*lines, *harms, f"{subject} {'got worse' if is_known else 'diverged'}{when}."]


def _has_failed(run: RunOutcome) -> bool:
    return is_broken(run) or bool(find_worsened(run))


def _has_trend(run: RunOutcome) -> bool:
    return any(curve["start_step"] < curve["last_step"] for curve in run["curves"].values())


def _measure_rise(run: RunOutcome) -> float:
    """Return the largest fraction by which a validation error is clearly above its best, or else 0."""
    ends = [(curve["best"], curve["last"]) for name, curve in run["curves"].items() if name != TRAINING]
    clear = [(best, last) for best, last in ends if last - best > max(CLEAR_RISE * best, MIN_RISE_PX)]
    return max((last / best - 1 for best, last in clear if best), default=0)


def _describe_harms(numbers: Summary, failed: set[str]) -> Iterator[str]:
    """Name the variants that are worse than their initial weights, apart from the `failed` ones."""
    gains = {(test["variant"], test["split"]) for test in numbers["verdict"]["results"] if test["better_in"]}
    harmed: dict[str, list[str]] = {}
    for change in numbers["initial"]["changes"]:
        variant, split = change["variant"], change["split"]
        is_clear = change["state"] == "worse" or abs(change["relative_pct"][0] or 0) > 100 * CLEAR_RISE
        # The verdict "better" would mislead if no training at all is better still, however slightly.
        if direction(change) == "worse" and (is_clear or (variant, split) in gains) and variant not in failed:
            harmed.setdefault(numbers["split_titles"].get(split, split), []).append(variant)
    for title, names in harmed.items():
        yield f"On {title}, {name_variants(names)} got worse than the {NAME}."


def describe_runs(outcomes: Sequence[RunOutcome], titles: Mapping[str, str]) -> list[str]:
    """Return a sentence with the measured values on each finding in the runs, with the worst first."""
    seeds = Counter(outcome["variant"] for outcome in outcomes)
    findings = [(run, _list_findings(run)) for run in outcomes]
    alike: dict[tuple[str, str], list[tuple[RunOutcome, list[str]]]] = {}
    for (finding, pattern), (variant, total) in product(PREDICATES.items(), seeds.items()):
        runs = [
            (run, sets[finding]) for run, sets in findings if run["variant"] == variant and finding in sets
        ]
        if not runs:
            continue
        splits = dict.fromkeys(titles.get(split, split) for _, sets in runs for split in sets)
        where = f" on {list_words(list(splits))}" if all(sets for _, sets in runs) else ""
        first_steps = [run["first_step"] or 0 for run, _ in runs]
        onset = _describe_onset(first_steps, [run["healthy_step"] for run, _ in runs])
        predicate = pattern.format(where=where, steps=_format_steps(first_steps), onset=onset)
        count = f"{len(runs)} of {total} seeds" if total > 1 else "the only seed"
        alike.setdefault((count, predicate), []).extend(runs)
    sentences = []
    for (count, predicate), runs in alike.items():
        names = {run["variant"]: None for run, _ in runs}
        subject = f"{count} of {'each of ' * (len(names) > 1)}{list_variants(names)}"
        values = _describe_worst_error(runs, titles) or _describe_worst_score(runs, titles)
        values = values and f" ({'worst ' * (len(runs) > 1)}{values})"
        doubt = f"; {AMBIGUITY}" * any(AMBIGUITY in run["reason"] for run, _ in runs)
        sentences.append(capitalize(f"{subject} {predicate}{values}{doubt}."))
    return sentences


def _describe_onset(first_steps: Sequence[int], healthy_steps: Sequence[int | None]) -> str:
    """State when some runs got worse, with the range of their steps."""
    text = f"from {_format_steps(first_steps)} on"
    healthy = [step for step in healthy_steps if step is not None]
    return f"{text}, last healthy at {_format_steps(healthy)}" if len(healthy) == len(first_steps) else text


def _format_steps(steps: Sequence[int]) -> str:
    """Format one step, or the range of several."""
    return f"step {steps[0]}" if min(steps) == max(steps) else f"steps {min(steps)} to {max(steps)}"


def _list_findings(run: RunOutcome) -> dict[str, list[str]]:
    """Return the sets of each finding in a run. A set that does not beat zero flow hides no other's rise."""
    findings = {str(run["kind"]): run["splits"]} if run["kind"] in PREDICATES.keys() - {"suspected"} else {}
    if not is_broken(run) and (worsened := find_worsened(run)):
        has_gained = any(run["curves"][name]["best_step"] for name in worsened)
        splits = [name for name in worsened if name != TRAINING]
        is_everywhere = len(splits) == len(run["curves"].keys() - {TRAINING})
        findings["suspected" if has_gained else "regressed"] = [] if is_everywhere else splits
    return findings


def _describe_worst_error(runs: Findings, titles: Mapping[str, str]) -> str:
    """Give the values of the validation error that ends furthest above its best, if any shows the finding."""
    curves = [
        (curve["last"] / max(curve["best"], 1e-6), name, curve)
        for run, splits in runs
        for name, curve in run["curves"].items()
        if name in (splits or run["curves"].keys() - {TRAINING})
        and (curve["onset"] is not None or run["kind"] in ("unlearned", "collapsed"))
        and all(error is not None and error < math.inf for error in (curve["start"], curve["last"]))
    ]
    if not curves:
        return ""
    _, name, curve = max(curves, key=itemgetter(0))
    values = f"{curve['last']:.2f} at step {curve['last_step']}"
    if curve["start_step"] < curve["last_step"]:
        start = describe_start(f"{curve['start']:.2f}", curve["start_step"])
        values = f"{start}, best {curve['best']:.2f}, last {values}"
    if ratio := curve["zero_flow_ratio"]:
        values += f", or {ratio:.2f} times zero flow's"
    return f"error on {titles.get(name, name)}: {values}"


def _describe_worst_score(runs: Findings, titles: Mapping[str, str]) -> str:
    scores = [score for run, _ in runs for score in run["worse_scores"]]
    if not scores:
        return ""
    worst = max(scores, key=lambda score: score["last"] / max(score["best"], 1e-6))
    return f"{name_curve(worst['curve'], worst['metric'], titles)}: {_format_levels(worst)}"


def _format_levels(score: WorseScore) -> str:
    best, last = (format_score(score["metric"], error, True) for error in (score["best"], score["last"]))
    return f"from {best} to {last}"


def describe_worse_scores(outcomes: Sequence[RunOutcome], titles: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each variant, or for many together, on which scores got worse and when."""
    affected = [run for run in outcomes if run["worse_scores"]]
    names = dict.fromkeys(run["variant"] for run in affected)
    for group in [[name] for name in names] if len(names) <= MAX_LISTED else [list(names)]:
        runs = [run for run in affected if run["variant"] in group]
        onsets = [min(run["worse_scores"], key=itemgetter("first_step")) for run in runs]
        onset = _describe_onset([o["first_step"] for o in onsets], [o["healthy_step"] for o in onsets])
        scores = Counter(
            f"the {name_curve(score['curve'], score['metric'], titles)}"
            + f" ({_format_levels(score)})" * (len(runs) == 1)
            for run in runs
            for score in run["worse_scores"]
        )
        listed = [name + f" (in {counted(n, 'run')})" * (n < len(runs)) for name, n in scores.items()]
        subject = f"In {counted(len(runs), 'run')} of {name_variants(group)}"
        when = ", the first of them" * (len(listed) > 1) + f" {onset}"
        yield f"{subject}, {list_words(listed)} got worse{when}{_explain_healthy(runs)}."


def _explain_healthy(runs: Sequence[RunOutcome]) -> str:
    """State why the runs count as healthy although a score got worse, unless they have failed."""
    if any(map(_has_failed, runs)):
        return ""
    if any(TRAINING not in run["curves"] for run in runs):
        return f"; {AMBIGUITY}"
    is_training_worse = any(score["curve"] == TRAINING for run in runs for score in run["worse_scores"])
    return "" if is_training_worse else ", while the training error did not get worse"
