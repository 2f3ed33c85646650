"""State the outcomes of the runs behind a mean or a comparison, so that no form has to judge them."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import get_args

from semraft.results.analysis.records import Backing, BreakKind, RunOutcome
from semraft.results.analysis.variants import quoted

BROKEN_KINDS = tuple(kind for kind in get_args(BreakKind) if kind != "recovered")
FLAWS = {(False, False): "missing", (False, True): "unfinished", (True, False): "not counted"}
"""The words for a run that did not break, by whether it has finished and whether it is counted."""


def is_broken(outcome: RunOutcome) -> bool:
    """Return whether a run broke at any step. It is then broken on all data, whichever set showed it."""
    return outcome["kind"] in BROKEN_KINDS


def find_broken_by(outcomes: Sequence[RunOutcome], step: int) -> list[RunOutcome]:
    """Return the runs that had broken by a step."""
    return [outcome for outcome in filter(is_broken, outcomes) if (outcome["first_step"] or 0) <= step]


def describe_backing(outcomes: Sequence[RunOutcome], step: int) -> Backing:
    """Return the fields of a mean or a comparison at a step, given all planned runs of its variants."""
    by_variant: dict[str, list[RunOutcome]] = {}
    for outcome in outcomes:
        by_variant.setdefault(outcome["variant"], []).append(outcome)
    clauses = []
    for variant, planned in by_variant.items():
        for count, predicate in _count_flaws(planned, step):
            subject = f"{count} of {len(planned)} seeds" if len(planned) > 1 else "the only seed"
            clauses.append(f"{subject} of {quoted(variant)} {predicate}")
    kinds = {variant: [outcome["kind"] for outcome in planned] for variant, planned in by_variant.items()}
    return Backing(run_outcomes=kinds, remark="; ".join(clauses))


def _count_flaws(planned: Sequence[RunOutcome], step: int) -> Iterator[tuple[int, str]]:
    if broken := list(filter(is_broken, planned)):
        kinds = ", ".join(sorted({outcome["kind"] for outcome in broken}))
        yield len(broken), f"broke{'' if find_broken_by(broken, step) else ' later'} ({kinds})"
    states = Counter(
        FLAWS.get((outcome["finished"], outcome["counted"])) for outcome in planned if not is_broken(outcome)
    )
    for word in FLAWS.values():
        if count := states[word]:
            yield count, f"{'is' if count == 1 else 'are'} {word}"
