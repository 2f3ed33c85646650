"""The answer of a comparison: a table of the variants against their references, with a sentence per row.

The answer begins with the runs that are not sound. It is derived from the summary, so every form agrees.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from operator import itemgetter
from typing import Literal
from urllib.parse import unquote

from semraft.metrics import CONSISTENCY, COVERED, COVERED_F1, MIOU
from semraft.results.analysis.conclusion import (
    MAX_LISTED,
    METRIC,
    OUTCOMES,
    capitalize,
    counted,
    list_variants,
    list_words,
    name_variants,
    with_unit,
)
from semraft.results.analysis.initial import NAME, direction
from semraft.results.analysis.joint_tests import describe_decided
from semraft.results.analysis.metric_names import main_metric, metric_label, name_curve
from semraft.results.analysis.records import (
    CurveFacts,
    JointComparison,
    Reason,
    RunOutcome,
    Summary,
    WorseScore,
)
from semraft.results.analysis.run_outcomes import find_not_finite, find_worsened, is_broken, is_pending
from semraft.results.analysis.variants import quoted
from semraft.runs.course import describe_start, format_score
from semraft.runs.outcome import AMBIGUITY, BROKEN, DOUBTFUL, TRAINING
from semraft.runs.schema import TRAIN_SUFFIX

MAX_ROWS = 10
"""The number of rows beyond which the answer leaves out those without a verdict."""
TOO_LITTLE_DATA = {"too-few-seeds", "too-few-scenes", "no-scene-scores", "no-variation"}

WITH_CUT_FILES = "Damaged runs"
PREDICATES = {
    "stopped": "had to be stopped for a finding at {steps}",
    "diverged": "diverged{where} {onset}",
    "collapsed": "collapsed{where} by {steps}, and did not beat zero flow",
    "unlearned": "did not beat zero flow{where}",
    "suspected": "got worse{where} {onset}",
    "regressed": "ended worse than the start{where}",
    "recovered": "recovered from a large rise of the error at {steps}",
}

FLAWS = {"broke": BROKEN, "had problems": DOUBTFUL, "are not done": ("unfinished", "missing")}
"""The words for the outcomes behind a comparison, with the worst first."""

SHOWN_TOGETHER = {METRIC: (METRIC, "fl", "epe_objects"), MIOU: (MIOU, CONSISTENCY), COVERED_F1: COVERED}
"""The metrics that are stated together with a main metric."""


def entries_of(numbers: Summary, variant: str, split: str) -> list[JointComparison]:
    """Return a variant's comparisons with its reference, the base and its control, each of them once."""
    every = [*numbers["verdict"]["results"], *numbers["further"], *numbers["controls"]]
    by_reference: dict[str, JointComparison] = {}
    for entry in every:
        if (entry["variant"], entry["split"]) == (variant, split):
            by_reference.setdefault(entry["against"], entry)
    return list(by_reference.values())


def table_rows(numbers: Summary) -> list[JointComparison]:
    """Return the rows of the table. A study that only checks the fit of its variants compares none."""
    if numbers["verdict"]["checks_fit"]:
        return []
    pairs = ((variant, split) for split in numbers["splits"] for variant in numbers["against"])
    return [entry for variant, split in pairs for entry in entries_of(numbers, variant, split)]


def select_rows(entries: Sequence[JointComparison]) -> list[JointComparison]:
    """Shorten a long table. Every significant change stays."""
    undecided = [entry for entry in entries if not (entry["better_in"] or entry["worse_in"])]
    left_out = undecided[max(MAX_ROWS - (len(entries) - len(undecided)), 0) :]
    return [entry for entry in entries if entry not in left_out]


def shared_reason(numbers: Summary) -> Reason | None:
    """Return what all comparisons lack for a verdict, if it is the same. Only the answer then states it."""
    before = numbers["before_break"]
    rows = [*table_rows(numbers), *(before["results"] if before else ())]
    reasons = {change["reason"] for entry in rows for change in entry["changes"]}
    return reasons.pop() if len(reasons) == 1 and reasons <= TOO_LITTLE_DATA else None


def describe_row(
    entry: JointComparison, place: str, stated: Reason | None, is_control: bool = False, ending: str = ""
) -> str:
    """State one comparison after its place, such as `kitti at step 100`, without the `stated` reason."""
    variant = quoted(entry["variant"])
    reference = f"the {NAME}" if entry["against"] == NAME else quoted(entry["against"])
    reference = f"its control {reference}" if is_control else reference
    if entry["better_in"] or entry["worse_in"]:
        text = f"{variant} is {describe_decided(entry['changes'], reference)}"
    elif entry["reason"] == "not-significant":
        text = f"{variant} shows no significant difference from {reference}"
    else:
        before, after = (with_unit(entry["metric"], mean) for mean in entry["means"])
        text = f"the {metric_label(entry['metric'])} is {after} with {variant} and {before} with {reference}"
        if entry["against"] != NAME and entry["reason"] != stated:
            text += f" (no verdict: {OUTCOMES[str(entry['reason'])]})"
    if entry.get("remark") and not ending:
        kinds = {kind for of_runs in entry["run_outcomes"].values() for kind in of_runs}
        flaw = next((words for words, flaws in FLAWS.items() if kinds.intersection(flaws)), "are not counted")
        ending = f"but some of these runs {flaw}"
    return f"On {place}, {text}{f', {ending}' if ending else ''}."


def write_rows(numbers: Summary, endings: Mapping[tuple[str, str, str], str]) -> None:
    """Give each row its sentence. `endings` is the result of `describe_labels`."""
    titles = numbers["split_titles"]
    when = f" at step {numbers['step']}" if numbers["step"] else " at the end" * bool(numbers["before_break"])
    stated = shared_reason(numbers)
    controls = {(test["variant"], test["against"]) for test in numbers["controls"]}
    final = [*numbers["verdict"]["results"], *numbers["further"], *numbers["controls"]]
    for entry in (*final, *numbers["initial"]["changes"]):
        variant, reference, split = entry["variant"], entry["against"], entry["split"]
        ending = endings.get((variant, reference, split), "")
        entry["text"] = describe_row(
            entry, titles.get(split, split) + when, stated, (variant, reference) in controls, ending
        )
    if before := numbers["before_break"]:
        for earlier in before["results"]:
            place = f"{titles.get(earlier['split'], earlier['split'])} at step {before['step']}"
            earlier["text"] = describe_row(earlier, place, stated)


def answer_lines(numbers: Summary) -> list[str]:
    """Return the sentences of the answer."""
    if outdated := numbers.get("outdated"):
        return [f"There is no answer: {outdated}.", "All scores are from the earlier code."]
    lines = describe_runs(numbers["run_outcomes"], numbers["split_titles"])
    lines += describe_worse_scores(numbers["run_outcomes"], numbers["split_titles"])
    lines += describe_ends(numbers["run_outcomes"], numbers["split_titles"])
    if "missing" in numbers and WITH_CUT_FILES not in group_left_out(numbers):
        lines += describe_progress(numbers["run_outcomes"])
    changes = numbers["initial"]["changes"]
    if numbers["verdict"]["checks_fit"]:
        lines += [change["text"] for change in changes if change["split"].endswith(TRAIN_SUFFIX)]
    else:
        lines += _describe_earlier_step(numbers)
        lines += _describe_scores(numbers) if len(numbers["variants"]) == 1 else _describe_table(numbers)
        if reason := shared_reason(numbers):
            lines.append(f"There is no verdict: {OUTCOMES[reason]}.")
    # The seeds that survive can flatter a variant.
    for words, runs in group_left_out(numbers).items():
        if names := [outcome["variant"] for outcome in numbers["run_outcomes"] if outcome["run"] in runs]:
            lines.append(f"{words} of {name_variants(names)} are left out.")
    return lines or ["No score has been measured yet."]


def describe_progress(outcomes: Sequence[RunOutcome]) -> list[str]:
    """Return the sentence that counts the finished runs of a study, or none if no run is left to train."""
    done = sum(outcome["finished"] for outcome in outcomes)
    sentence = f"The study is unfinished: {done} of {counted(len(outcomes), 'run')} done."
    return [sentence] if any(map(is_pending, outcomes)) else []


def group_left_out(numbers: Summary) -> dict[str, list[str]]:
    """Return the names of the runs that have no result, under the words for their reason."""
    failed = {outcome["run"] for outcome in numbers["run_outcomes"] if is_broken(outcome)}
    groups: dict[str, list[str]] = {}
    for run in numbers.get("missing", ()):
        is_cut = any(f"/{run}/" in unquote(file) for file in numbers.get("cut_files", ()))
        words = "Failed runs" if run in failed else WITH_CUT_FILES if is_cut else "Unfinished runs"
        groups.setdefault(words, []).append(run)
    return groups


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
        doubt = f"; {AMBIGUITY}" * any(AMBIGUITY in run["reason"] for run, _ in runs)
        sentences.append(capitalize(f"{subject} {predicate}{_describe_worst_curve(runs, titles)}{doubt}."))
    return sentences


def _describe_onset(first_steps: Sequence[int], healthy_steps: Sequence[int | None]) -> str:
    """State when some runs got worse, with the range of their steps."""
    text = f"from {_format_steps(first_steps)} on"
    healthy = [step for step in healthy_steps if step is not None]
    return f"{text}, last healthy at {_format_steps(healthy)}" if len(healthy) == len(first_steps) else text


def _format_steps(steps: Sequence[int]) -> str:
    return f"step {steps[0]}" if min(steps) == max(steps) else f"steps {min(steps)} to {max(steps)}"


def _list_findings(run: RunOutcome) -> dict[str, list[str]]:
    """Return the sets of each finding in a run. A set that does not beat zero flow hides no other's rise."""
    findings = {} if run["kind"] == "suspected" else {str(run["kind"]): run["splits"]}
    if not is_broken(run) and (worsened := find_worsened(run)):
        has_gained = any(run["curves"][name]["best_step"] for name in worsened)
        splits = [name for name in worsened if name != TRAINING]
        is_everywhere = len(splits) == len(run["curves"].keys() - {TRAINING})
        findings["suspected" if has_gained else "regressed"] = [] if is_everywhere else splits
    return findings


def _describe_worst_curve(runs: Sequence[tuple[RunOutcome, list[str]]], titles: Mapping[str, str]) -> str:
    """Give the values of the validation curve that ends furthest above its best, among the given sets."""
    keys: tuple[Literal["start", "best", "last"], ...] = ("start", "best", "last")
    curves = [
        (curve["last"] / max(curve["best"], 1e-6), name, curve)
        for run, splits in runs
        for name, curve in run["curves"].items()
        if name in (splits or run["curves"].keys() - {TRAINING})
        and (curve["onset"] is not None or not run["worse_scores"])  # Another score may show the failure.
        and all(curve[key] is not None and math.isfinite(curve[key]) for key in keys)
    ]
    if not curves:
        return ""
    _, name, curve = max(curves, key=itemgetter(0))
    values = describe_start(f"{curve['start']:.2f}", curve["start_step"])
    values += f", best {curve['best']:.2f}, last {curve['last']:.2f}"
    if ratio := curve["zero_flow_ratio"]:
        values += f" or {ratio:.2f} times zero flow's"
    return f" ({'worst ' * (len(runs) > 1)}error on {titles.get(name, name)}: {values})"


def _describe_earlier_step(numbers: Summary) -> Iterator[str]:
    before = numbers["before_break"]
    if not before or not before["results"]:
        return
    yield (
        f"The last validation before any run got worse is at step {before['step']}, which was chosen "
        "afterwards and is not a fair test."
    )
    if before["step"] == numbers["step"]:
        yield "Too few runs have finished to compare them, so the report shows that step."
    else:
        yield from (entry["text"] for entry in select_rows(before["results"]))


def _describe_table(numbers: Summary) -> Iterator[str]:
    rows = table_rows(numbers)
    if not numbers["splits"]:
        yield "No run has been validated, so the scores allow no comparison."
    elif not rows:
        yield "The last scores allow no comparison: it needs finite errors of the same seed, step and pairs."
    shown = select_rows(rows)
    yield from (entry["text"] for entry in shown)
    if len(rows) > len(shown):
        more = counted(len(rows) - len(shown), "more comparison")
        is_tested = all(entry["reason"] == "not-significant" for entry in rows if entry not in shown)
        yield f"The report has {more} without a {'significant change' if is_tested else 'verdict'}."
    # The word "better" would mislead if no training at all is better still.
    gains = {(entry["variant"], entry["split"]) for entry in shown if entry["better_in"]}
    for change in numbers["initial"]["changes"]:
        if (change["variant"], change["split"]) in gains and direction(change) == "worse":
            yield change["text"]


def _describe_scores(numbers: Summary) -> Iterator[str]:
    for mean in numbers["means"]:
        values, split = mean["metrics"], mean["split"]
        if main := main_metric(values, numbers["verdict"]["metric"]):
            names = [name for name in SHOWN_TOGETHER.get(main, (main,)) if values.get(name) is not None]
            scores = [f"the {metric_label(name)} is {with_unit(name, values[name])}" for name in names]
            step = max(run["step"] for run in numbers["runs"] if run["split"] == split)
            place = numbers["split_titles"].get(split, split) + f" at step {step}" * bool(step)
            yield f"On {place}, {list_words(scores)} with {quoted(mean['variant'])}."


def describe_worse_scores(outcomes: Sequence[RunOutcome], titles: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each variant, or for many together, on which scores got worse and when."""
    affected = [run for run in outcomes if run["worse_scores"]]
    for has_failed in (True, False):
        alike = [run for run in affected if (is_broken(run) or bool(find_worsened(run))) == has_failed]
        for subject, runs in _group_runs(alike):
            clauses = "; ".join(_list_worse_scores(runs, titles, states_healthy_step=not has_failed))
            yield f"In {subject}, {clauses}{'' if has_failed else _explain_sound(runs)}."


def describe_ends(outcomes: Sequence[RunOutcome], titles: Mapping[str, str]) -> Iterator[str]:
    """Yield the sentences on the curves of other code that end as not finite, or at their best."""
    for subject, runs in _group_runs(list(filter(find_not_finite, outcomes))):
        curves = [facts for run in runs for facts in find_not_finite(run)]
        names = _list_curves(curves, len(runs), titles)
        steps = _format_steps([facts["not_finite_step"] for facts in curves])
        yield f"In {subject}, {list_words(names)} {'are' if names[1:] else 'is'} not finite from {steps} on."
    for subject, runs in _group_runs(list(filter(_find_at_best, outcomes))):
        names = _list_curves([facts for run in runs for facts in _find_at_best(run)], len(runs), titles)
        yield f"In {subject}, {list_words(names)} ended at {'their' if names[1:] else 'its'} best."


def _find_at_best(outcome: RunOutcome) -> list[CurveFacts]:
    return [facts for facts in outcome.get("facts", ()) if facts.get("is_at_best")]


def _list_curves(curves: Sequence[CurveFacts], runs: int, titles: Mapping[str, str]) -> list[str]:
    counts = Counter(f"the {name_curve(facts['curve'], facts['metric'], titles)}" for facts in curves)
    return [name + f" (in {counted(count, 'run')})" * (count < runs) for name, count in counts.items()]


def _group_runs(runs: Sequence[RunOutcome]) -> Iterator[tuple[str, list[RunOutcome]]]:
    """Yield the runs of each variant, or of many variants together, with the words for them."""
    names = dict.fromkeys(run["variant"] for run in runs)
    for group in [[name] for name in names] if len(names) <= MAX_LISTED else [list(names)]:
        members = [run for run in runs if run["variant"] in group]
        yield f"{counted(len(members), 'run')} of {name_variants(group)}", members


def _list_worse_scores(
    runs: Sequence[RunOutcome], titles: Mapping[str, str], states_healthy_step: bool
) -> list[str]:
    """Return a clause for the scores of each onset, with the best and the last value in the worst run."""
    by_score: dict[tuple[str, str], list[WorseScore]] = {}
    for score in (score for run in runs for score in run["worse_scores"]):
        by_score.setdefault((score["curve"], score["metric"]), []).append(score)
    by_onset: dict[str, list[str]] = {}
    for (curve, metric), scores in by_score.items():
        worst = max(scores, key=lambda score: score["last"] - score["best"])
        values = f"{format_score(metric, worst['best'])} to {format_score(metric, worst['last'], True)}"
        values += f", in {counted(len(scores), 'run')}" * (len(scores) < len(runs))
        healthy_steps = [score["healthy_step"] for score in scores if states_healthy_step]
        onset = _describe_onset([score["first_step"] for score in scores], healthy_steps)
        by_onset.setdefault(onset, []).append(f"the {name_curve(curve, metric, titles)} ({values})")
    return [f"{list_words(names)} got worse {onset}" for onset, names in by_onset.items()]


def _explain_sound(runs: Sequence[RunOutcome]) -> str:
    """State why the runs count as sound although a score got worse."""
    if any(run["kind"] is None for run in runs):
        return ""
    if any(TRAINING not in run["curves"] for run in runs):
        return f"; {AMBIGUITY}"
    is_training_worse = any(score["curve"] == TRAINING for run in runs for score in run["worse_scores"])
    return "" if is_training_worse else ", while the training error did not get worse"
