"""Complete the three forms of a summary's answer: its headline, its full answer and its text."""

from collections.abc import Mapping, Sequence

from semraft.results.analysis.break_wording import (
    describe_broken,
    describe_recovered,
    describe_worse_validations,
)
from semraft.results.analysis.breakdown import Breakdown
from semraft.results.analysis.conclusion import name_variants
from semraft.results.analysis.headline import describe_breakdown
from semraft.results.analysis.initial import describe_changes, direction
from semraft.results.analysis.outcome import Outcome
from semraft.results.analysis.records import Summary


def complete_answer(numbers: Summary, further: Sequence[Outcome], states_fit: bool) -> None:
    """Extend the verdict with what it shows about labels and about the initial weights."""
    conclusion = numbers["verdict"]
    splits = numbers["splits"]
    changes = {(entry["variant"], entry["split"]): entry for entry in numbers["initial"]["changes"]}
    for result in conclusion["results"]:
        change = changes.get((result["variant"], result["split"]))
        result["from_initial"] = direction(change) if change else None
        result["text"] = " ".join(filter(None, [result["text"], result["differs"], result["labels"]]))
    conclusion["initial"] = describe_changes(numbers["initial"], splits)
    # A control matters for the answer if it was tested, or if its absence leaves a gain unexplained.
    conclusion["labels"] = [
        r["labels"] for r in conclusion["results"] if r["labels"] and (r["control"] or r["better_in"])
    ]
    conclusion["checks_fit"] = states_fit and all(len(seeds) == 1 for seeds in numbers["variants"].values())
    comparing = [] if conclusion["checks_fit"] else [conclusion["answer"]]
    remarks = [*conclusion["initial"], *conclusion["labels"]]
    conclusion["sentences"] = comparing + remarks if len(numbers["variants"]) > 1 else remarks
    conclusion["answer"] = " ".join(comparing + remarks)
    texts = [result["text"] for result in conclusion["results"]]
    texts += [f"On {outcome.split}, {outcome.statement}." for outcome in further]
    conclusion["text"] = " ".join([*(texts or [conclusion["text"]]), *conclusion["initial"]])


def frame_answer(
    numbers: Summary, fit: Sequence[str], breakdown: Breakdown, titles: Mapping[str, str]
) -> None:
    """Begin each form of the answer with the fit and the broken runs, and end it with the lesser findings."""
    answer = numbers["verdict"]
    if answer["checks_fit"]:  # A single seed allows no comparison, before a break or after it.
        opening = [*fit, *describe_broken(breakdown, titles)]
    else:
        opening = [*fit, *describe_breakdown(breakdown, numbers["base"], titles)]
        if breakdown.step and breakdown.step == numbers["step"]:
            answer["headline"] = "Too few runs have finished to compare them, so the report shows that step."
    closing = [*describe_worse_validations(breakdown, titles, bool(fit)), *describe_recovered(breakdown)]
    answer["sentences"] = [*opening, *answer["sentences"], *closing]
    for form in ("headline", "answer", "text"):
        answer[form] = " ".join(filter(None, [*opening, answer[form], *closing]))


def name_missing(numbers: Summary, missing: Sequence[str]) -> None:
    """Add the planned runs that are left out, because the seeds that survive can flatter a variant."""
    numbers["missing"] = list(missing)
    names = [outcome["variant"] for outcome in numbers["run_outcomes"] if outcome["run"] in missing]
    if not names:
        return
    before = numbers.get("before_break")
    scope = " of the final scores" if before and before["results"] and not numbers["step"] else ""
    left_out = f" Failed or unfinished runs of {name_variants(names)} are left out{scope}."
    numbers["verdict"]["headline"] += left_out
    numbers["verdict"]["answer"] += left_out
