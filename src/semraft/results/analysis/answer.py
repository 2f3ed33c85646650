"""The answer of a comparison: the findings in the runs, and a sentence for each comparison that is asked.

A table holds the other comparisons. Both are derived from the summary, so every form agrees.
"""

from collections.abc import Iterator, Mapping, Sequence
from urllib.parse import unquote

from semraft.metrics import CONSISTENCY, COVERED, COVERED_F1, MIOU
from semraft.results.analysis.conclusion import (
    METRIC,
    OUTCOMES,
    counted,
    format_change,
    list_words,
    with_unit,
)
from semraft.results.analysis.curve_answer import describe_foreign_runs
from semraft.results.analysis.initial import NAME
from semraft.results.analysis.joint_tests import describe_decided
from semraft.results.analysis.means import has_seeds_of_means
from semraft.results.analysis.metric_names import main_metric, metric_label
from semraft.results.analysis.records import JointComparison, Reason, RunOutcome, Summary
from semraft.results.analysis.run_findings import describe_findings
from semraft.results.analysis.run_outcomes import is_broken, is_pending
from semraft.results.analysis.variants import quoted
from semraft.runs.outcome import BROKEN, DOUBTFUL
from semraft.runs.schema import TRAIN_SUFFIX

MAX_ROWS = 10
"""The number of rows beyond which the answer and its short table leave out those without a verdict."""
TOO_LITTLE_DATA = {"too-few-seeds", "too-few-scenes", "no-scene-scores", "no-variation"}

WITH_CUT_FILES = "Damaged runs"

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


def group_rows(numbers: Summary) -> dict[str, list[JointComparison]]:
    """Return the rows of the table by their titles, followed by the rows before any run got worse."""
    groups: dict[str, list[JointComparison]] = {}
    parts = {"": table_rows(numbers)}
    if (before := numbers["before_break"]) and before["step"] != numbers["step"]:
        parts[f" at step {before['step']} (chosen afterwards)"] = before["results"]
    for when, entries in parts.items():
        for entry in entries:
            title = numbers["split_titles"].get(entry["split"], entry["split"])
            groups.setdefault(title + when, []).append(entry)
    return groups


def stated_rows(numbers: Summary) -> Iterator[JointComparison]:
    """Yield each variant's comparisons with its reference and with its control, on the first validation set.

    A further row follows only if the answer would otherwise hide a harm, or another result on another set.
    """
    every = table_rows(numbers)
    only_controls = {result["variant"] for result in numbers["verdict"]["results"] if result["is_control"]}
    for variant in dict.fromkeys(row["variant"] for row in every if row["variant"] not in only_controls):
        rows = [row for row in every if row["variant"] == variant]
        asked = {rows[0]["against"], *(t["against"] for t in numbers["controls"] if t["variant"] == variant)}
        stated: dict[str, list[object]] = {}
        for row in rows:
            results = stated.setdefault(row["against"], [])
            result = row["better_in"], row["worse_in"]
            is_needed = row["worse_in"] or (row["against"] in asked and (row["better_in"] or not results))
            if is_needed and result not in results:
                results.append(result)
                yield row


def select_rows(entries: Sequence[JointComparison]) -> list[JointComparison]:
    """Shorten a long table. Every significant change stays."""
    undecided = [entry for entry in entries if not (entry["better_in"] or entry["worse_in"])]
    left_out = undecided[max(MAX_ROWS - (len(entries) - len(undecided)), 0) :]
    return [entry for entry in entries if entry not in left_out]


def shared_reason(numbers: Summary) -> Reason | None:
    """Return what all comparisons lack for a verdict, if it is the same. Only the answer then states it."""
    rows = [row for group in group_rows(numbers).values() for row in group]
    reasons = {change["reason"] for entry in rows for change in entry["changes"]} - {"idle-loss"}
    return reasons.pop() if len(reasons) == 1 and reasons <= TOO_LITTLE_DATA else None


def write_rows(numbers: Summary, endings: Mapping[tuple[str, str, str], str]) -> None:
    """Give each row its sentence. `endings` is the result of `describe_labels`."""
    when = f" at step {numbers['step']}" if numbers["step"] else " at the end" * bool(numbers["before_break"])
    stated = shared_reason(numbers)
    controls = {(test["variant"], test["against"]) for test in numbers["controls"]}
    final = [*numbers["verdict"]["results"], *numbers["further"], *numbers["controls"]]
    for entry in (*final, *numbers["initial"]["changes"]):
        variant, other, split = entry["variant"], entry["against"], entry["split"]
        reference = "its control " * ((variant, other) in controls) + quoted(other)
        text = _describe_row(numbers, entry, f"the {NAME}" if other == NAME else reference)
        ending = endings.get((variant, other, split), "")
        lacks_verdict = entry["reason"] not in (stated, "not-significant") and other != NAME
        is_decided = entry["better_in"] or entry["worse_in"]
        if lacks_verdict and not (is_decided or ending):
            text += f" (no verdict: {OUTCOMES[str(entry['reason'])]})"
        if entry.get("remark") and not ending and (entry["reason"] != "broken-runs" or is_decided):
            kinds = {kind for of_runs in entry["run_outcomes"].values() for kind in of_runs}
            flaw = next((words for words, flaws in FLAWS.items() if kinds & {*flaws}), "are not counted")
            ending = f"but some of these runs {flaw}"
        place = numbers["split_titles"].get(split, split) + when
        entry["text"] = f"On {place}, {text}{f', {ending}' if ending else ''}."


def _describe_row(numbers: Summary, entry: JointComparison, reference: str) -> str:
    variant, label = quoted(entry["variant"]), metric_label(entry["metric"])
    if entry["better_in"] or entry["worse_in"]:
        return f"{variant} is {describe_decided(entry['changes'], reference)}"
    if entry["reason"] == "not-significant":
        return f"{variant} shows no significant difference from {reference}"
    if not has_seeds_of_means(numbers, entry):
        change = f"{format_change(entry, entry['difference'])} over {counted(entry['seeds'], 'seed')}"
        return f"the {label} of {variant} differs from {reference} by {change}"
    before, after = (with_unit(entry["metric"], mean) for mean in entry["means"])
    return f"the {label} is {after} with {variant} and {before} with {reference}"


def answer_lines(numbers: Summary) -> list[str]:
    """Return the sentences of the answer."""
    if outdated := numbers.get("outdated"):
        return [f"There is no answer: {outdated}.", "All scores are from the earlier code."]
    lines = describe_findings(numbers)
    lines += describe_foreign_runs(numbers["run_outcomes"], numbers["split_titles"])
    if "missing" in numbers and WITH_CUT_FILES not in group_left_out(numbers):
        lines += describe_progress(numbers["run_outcomes"])
    if numbers["verdict"]["checks_fit"]:
        return lines + [c["text"] for c in numbers["initial"]["changes"] if c["split"].endswith(TRAIN_SUFFIX)]
    if (before := numbers["before_break"]) and before["step"] == numbers["step"]:
        lines.append("Too few runs have finished, so the report shows the last step before any got worse.")
    lines += _describe_scores(numbers) if len(numbers["variants"]) == 1 else _describe_table(numbers)
    if reason := shared_reason(numbers):
        lines.append(f"There is no verdict: {OUTCOMES[reason]}.")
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


def _describe_table(numbers: Summary) -> Iterator[str]:
    rows = list(stated_rows(numbers))
    if not numbers["splits"]:
        yield "No run has been validated, so the scores allow no comparison."
    elif not table_rows(numbers):
        yield "The last scores allow no comparison: it needs finite errors of the same seed, step and pairs."
    shown = select_rows(rows)
    yield from (entry["text"] for entry in shown)
    if len(rows) > len(shown):
        more = counted(len(rows) - len(shown), "more comparison")
        is_tested = all(entry["reason"] == "not-significant" for entry in rows if entry not in shown)
        yield f"The report has {more} without a {'significant change' if is_tested else 'verdict'}."


def _describe_scores(numbers: Summary) -> Iterator[str]:
    for mean in numbers["means"]:
        values, split = mean["metrics"], mean["split"]
        if main := main_metric(values, numbers["verdict"]["metric"]):
            names = [name for name in SHOWN_TOGETHER.get(main, (main,)) if values.get(name) is not None]
            scores = [f"the {metric_label(name)} is {with_unit(name, values[name])}" for name in names]
            when = "" if mean["step"] is None else f" at step {mean['step']}"
            place = numbers["split_titles"].get(split, split) + when
            yield f"On {place}, {list_words(scores)} with {quoted(mean['variant'])}."
