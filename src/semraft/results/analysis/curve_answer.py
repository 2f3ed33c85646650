"""The sentences on the curves of other code. Each of them is true for every run that it names."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Literal

from semraft.results.analysis.conclusion import MAX_LISTED, list_words
from semraft.results.analysis.metric_names import name_curve
from semraft.results.analysis.records import CurveFacts, RunOutcome
from semraft.results.analysis.variants import quoted
from semraft.runs.course import format_score, to_error

type Finding = Literal["not_finite_step", "worse_step", "passed_step"]
FINDINGS: dict[Finding, str] = {
    "not_finite_step": "ended as not finite",
    "worse_step": "got worse",
    "passed_step": "rose and came back",
}
"""The words for each field of `CurveFacts` that dates a finding, with the worst first."""


def describe_foreign_runs(outcomes: Sequence[RunOutcome], titles: Mapping[str, str]) -> list[str]:
    """Return the findings in the runs of other code, then the runs without any, and the earlier attempts."""
    runs = [run for run in outcomes if run["kind"] is None]
    sentences = []
    for finding in FINDINGS:
        for members, curves in _group_curves(runs, finding):
            sentences.append(f"In {_name_runs(members, runs)}, {_describe_finding(curves, finding, titles)}")
    if healthy := [run for run in runs if _is_healthy(run["facts"])]:
        sentences.append(f"In {_name_runs(healthy, runs)}, no curve got worse.")
    return [*sentences, *(text for run in runs for text in describe_attempts(run, titles))]


def format_level(facts: CurveFacts, level: str) -> str:
    """Format a level of a curve with its unit."""
    return format_score(facts["metric"], to_error(facts["metric"], facts["levels"][level][1]), True)


def _group_curves(
    runs: Sequence[RunOutcome], finding: Finding
) -> Iterator[tuple[list[RunOutcome], list[list[CurveFacts]]]]:
    """Yield some runs of a variant, or of many, with the curves that have a finding in exactly these."""
    variants = {run["variant"] for run in runs if any(finding in facts for facts in run["facts"])}
    by_curve: dict[tuple[str, str, str], dict[int, CurveFacts]] = {}
    for at, run in enumerate(runs):
        for facts in (facts for facts in run["facts"] if finding in facts):
            variant = run["variant"] if len(variants) <= MAX_LISTED else ""
            by_curve.setdefault((variant, facts["curve"], facts["metric"]), {})[at] = facts
    for members in dict.fromkeys(map(tuple, by_curve.values())):
        curves = [list(curve.values()) for curve in by_curve.values() if tuple(curve) == members]
        yield [runs[at] for at in members], sorted(curves, key=lambda curve: _rank(curve[0]))


def _rank(facts: CurveFacts) -> tuple[bool, bool]:
    """Put the validation sets first, and the EPE first on each."""
    return facts["curve"] == "train", not facts["metric"].startswith("epe")


def _describe_finding(curves: Sequence[list[CurveFacts]], finding: Finding, titles: Mapping[str, str]) -> str:
    """Give the steps and the sizes of the first curve, and name the others."""
    name, *others = (f"the {name_curve(facts['curve'], facts['metric'], titles)}" for facts, *_ in curves)
    steps = _format_steps([facts[finding] for facts in curves[0]])
    if finding == "not_finite_step":
        text = f"{name} is not finite, beginning {steps}."
    elif finding == "worse_step":
        verb = "reached" if any("not_finite_step" in facts for facts in curves[0]) else "ended at"
        text = f"{name} got worse, beginning {steps}, and {verb} {_format_sizes(curves[0], 'last')}."
    else:
        back = _format_steps([facts["back_step"] for facts in curves[0]])
        text = f"{name} rose to {_format_sizes(curves[0], 'peak')}, beginning {steps}, and was back {back}."
    return text + f" In addition, {list_words(others)} {FINDINGS[finding]}." * bool(others)


def _format_steps(steps: Sequence[int]) -> str:
    return f"at step {steps[0]}" if len(set(steps)) == 1 else f"between steps {min(steps)} and {max(steps)}"


def _format_sizes(curve: Sequence[CurveFacts], level: str) -> str:
    sizes = [format_level(facts, level) for facts in sorted(curve, key=lambda it: it["levels"][level][1])]
    return sizes[0] if sizes[0] == sizes[-1] else f"values between {sizes[0]} and {sizes[-1]}"


def _name_runs(members: Sequence[RunOutcome], runs: Sequence[RunOutcome]) -> str:
    """Name the runs of a few variants, or count those of many."""
    if len(variants := dict.fromkeys(run["variant"] for run in members)) > MAX_LISTED:
        return f"{len(members)} of the {len(runs)} runs"
    names = []
    for variant in variants:
        named = [run["run"] for run in members if run["variant"] == variant]
        is_whole = 1 < len(named) == sum(run["variant"] == variant for run in runs)
        names += [f"all {len(named)} runs of {quoted(variant)}"] if is_whole else named
    return list_words(names)


def _is_healthy(every: Sequence[CurveFacts]) -> bool:
    """Return whether no curve has a finding, and some curve has enough values for one."""
    has_course = any(
        facts["levels"]["first"] != facts["levels"]["last"] for facts in every if "levels" in facts
    )
    return has_course and not any(finding in facts for facts in every for finding in FINDINGS)


def describe_attempts(run: RunOutcome, titles: Mapping[str, str]) -> Iterator[str]:
    """State that a run has earlier attempts, and the worst finding of each."""
    if not (attempts := run["earlier_attempts"]):
        return
    yield f"{run['run']} was restarted, and its curves are those of its last attempt."
    for number, every in enumerate(attempts, 1):
        place = f"In the abandoned attempt {number} of {run['run']}"
        ranked = sorted(every, key=_rank)
        findings = ((facts, finding) for finding in FINDINGS for facts in ranked if finding in facts)
        if worst := next(findings, None):
            yield f"{place}, {_describe_finding([[worst[0]]], worst[1], titles)}"
        elif len(attempts) <= MAX_LISTED and (facts := min(every, key=_rank, default=None)):
            name = name_curve(facts["curve"], facts["metric"], titles)
            step, _ = facts["levels"]["last"]
            yield f"{place}, the {name} was {format_level(facts, 'last')} at step {step}."
