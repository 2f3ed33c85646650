"""The answer of a comparison in plain sentences: on what has failed, on the variants, and on the labels.

Every significant change is stated with the names of both variants, and every claim about labels names the
variants that it holds for. The sentences have no intervals, because a table accompanies them.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import get_args

from semraft.metrics import CONSISTENCY, COVERED, COVERED_F1, MIOU
from semraft.results.analysis.break_wording import describe_broken
from semraft.results.analysis.breakdown import Breakdown
from semraft.results.analysis.conclusion import (
    METRIC,
    OUTCOMES,
    capitalize,
    describe_relation,
    format_change,
    list_variants,
    list_words,
    name_variants,
    quoted,
    with_unit,
)
from semraft.results.analysis.label_claims import NO_CREDIT, ControlTest
from semraft.results.analysis.metric_names import metric_label, region_phrase
from semraft.results.analysis.outcome import Outcome, rank_outcome
from semraft.results.analysis.records import Change, Claim, Result, Summary
from semraft.results.analysis.variants import lower_is_better
from semraft.runs.scores import PHOTOMETRIC

SHOWN_TOGETHER = {METRIC: (METRIC, "fl", "epe_objects"), MIOU: (MIOU, CONSISTENCY), COVERED_F1: COVERED}
"""The metrics that are stated together with a main metric."""

MAX_FIGURES = 4
"""A sentence gives the sizes of its changes only if there are at most this many."""

MAX_CLAUSES = 3
"""The number of clauses after which another sentence begins."""


def headline(
    numbers: Summary, outcomes: Sequence[Outcome], tests: Sequence[ControlTest], titles: Mapping[str, str]
) -> str:
    """Answer the question of a summary. If it has only one variant, state the main scores.

    `titles` has the words for those validation sets whose names would mislead.
    """
    verdict = numbers["verdict"]
    failures = [*_describe_not_finite(numbers, titles), *_describe_idle(outcomes)]
    if verdict["checks_fit"]:  # The sentence on the training error, which precedes these, is the answer.
        return " ".join(_sentence([clause]) for clause in failures)
    if len(numbers["variants"]) == 1:
        scores = [*_describe_scores(numbers, titles), *failures]
        return _sentence(scores or ["no score has been measured yet"])
    if not outcomes:
        first = verdict["sentences"][0]
        if numbers.get("before_break"):
            first = f"At the end, {first[0].lower()}{first[1:]}"
        return " ".join([first, *(_sentence([clause]) for clause in failures)])
    # A control is there to test its variant, so its own result matters only if it is significant.
    controls = {(test.against_control.against, test.against_control.split) for test in tests}
    by_split: dict[str, list[Outcome]] = {}
    for outcome in outcomes:
        if (outcome.variant, outcome.split) not in controls or _significant(
            [*outcome.changes, *outcome.weighted]
        ):
            by_split.setdefault(outcome.split, []).append(outcome)
    remarks = [*failures, *_about_labels(verdict["results"], tests, titles)]
    sentences = [*_about_variants(numbers, by_split, titles), *([clause] for clause in remarks)]
    return " ".join(map(_sentence, sentences))


def describe_breakdown(breakdown: Breakdown, base: str, titles: Mapping[str, str]) -> list[str]:
    """Return the sentences that begin an answer: which runs broke, and how the variants stood before."""
    sentences = describe_broken(breakdown, titles)
    if not sentences or len(breakdown.seeds) == 1 or breakdown.outcomes is None:
        return sentences
    if not breakdown.outcomes:
        return [*sentences, "There is no earlier validation at which to compare the variants."]
    sentences.append(
        f"The last validation before any run broke is at step {breakdown.step}, which was chosen afterwards "
        "and is not a fair test."
    )
    answers: dict[tuple[str, ...], list[str]] = {}
    for split in dict.fromkeys(outcome.split for outcome in breakdown.outcomes):
        outcomes = [outcome for outcome in breakdown.outcomes if outcome.split == split]
        answers.setdefault((*_describe_decided(outcomes, base), *_describe_leads(outcomes)), []).append(split)
    return [*sentences, *map(_sentence, _place_clauses(answers, f" at step {breakdown.step}", titles))]


def main_metric(metrics: Mapping[str, float | None], deciding: str) -> str | None:
    """Return the deciding metric, or else the most important metric that a validation set has."""
    preferred = (deciding, METRIC, MIOU, COVERED_F1, PHOTOMETRIC)
    return next((name for name in preferred if metrics.get(name) is not None), None)


def _about_variants(
    numbers: Summary, by_split: Mapping[str, Sequence[Outcome]], titles: Mapping[str, str]
) -> Iterator[list[str]]:
    """Yield the clauses of each sentence. Validation sets with the same answer share their sentences."""
    answers: dict[tuple[str, ...], list[str]] = {}
    for split, outcomes in by_split.items():
        results = [result for result in numbers["verdict"]["results"] if result["split"] == split]
        clauses = (
            *_describe_decided(outcomes, numbers["base"]),
            *_reservations(results),
            *_describe_undecided(outcomes),
            *_describe_weighted(outcomes),
        )
        answers.setdefault(clauses, []).append(split)
    at_the_end = " at the end" if numbers.get("broken") else ""
    return _place_clauses(answers, f" at step {numbers['step']}" if numbers["step"] else at_the_end, titles)


def _place_clauses(
    answers: Mapping[tuple[str, ...], Sequence[str]], when: str, titles: Mapping[str, str]
) -> Iterator[list[str]]:
    """Split the clauses into sentences, each of which begins with its validation sets and its time."""
    for clauses, splits in answers.items():
        for start in range(0, len(clauses), MAX_CLAUSES):
            first, *rest = clauses[start : start + MAX_CLAUSES]
            yield [f"{'also ' if start else ''}{_on(splits, titles)}{when}, {first}", *rest]


def _on(splits: Sequence[str], titles: Mapping[str, str]) -> str:
    return f"on {list_words([titles.get(split, split) for split in splits])}"


def _describe_not_finite(numbers: Summary, titles: Mapping[str, str]) -> Iterator[str]:
    """Yield clauses on the variants that have no EPE because their flow is NaN or infinite."""
    by_split: dict[str, list[str]] = {}
    for run in numbers["runs"]:
        if run["counted"] and run["metrics"].get("non_finite") and run["metrics"].get(METRIC) is None:
            by_split.setdefault(run["split"], []).append(run["variant"])
    by_names: dict[str, list[str]] = {}
    for split, names in by_split.items():
        by_names.setdefault(list_variants(names), []).append(split)
    for subject, splits in by_names.items():
        where = _on(splits, titles)
        yield f"{where}, the EPE of {subject} cannot be compared, because a run's flow is not finite"


def _describe_idle(outcomes: Sequence[Outcome]) -> Iterator[str]:
    for term in dict.fromkeys(term for outcome in outcomes for term in outcome.idle_terms):
        names = list_variants(outcome.variant for outcome in outcomes if term in outcome.idle_terms)
        yield f"the loss {term} never acted in {names}, so its effect is unknown"


def _significant(changes: Sequence[Change]) -> list[Change]:
    return [change for change in changes if change["state"] != "undecided"]


def _size(change: Change) -> str:
    return format_change(change, abs(change["difference"])).removeprefix("+")


def _describe_decided(outcomes: Sequence[Outcome], base: str) -> Iterator[str]:
    """Yield a clause for each group of variants with the same gains and losses, first against the base."""
    decided = sorted((outcome for outcome in outcomes if _significant(outcome.changes)), key=rank_outcome)
    groups: dict[str, list[Outcome]] = {}
    for outcome in sorted(decided, key=lambda outcome: outcome.against != base):
        groups.setdefault(_relation(outcome, outcome.against, with_sizes=False), []).append(outcome)
    has_room = sum(len(_significant(outcome.changes)) for outcome in decided) <= MAX_FIGURES
    for group in groups.values():
        relation = _relation(group[0], quoted(group[0].against), with_sizes=has_room and len(group) == 1)
        subject = list_variants(outcome.variant for outcome in group)
        yield f"{subject} {'is' if len(group) == 1 else 'are'} {relation}"


def _relation(outcome: Outcome, reference: str, with_sizes: bool) -> str:
    """State the significant changes, as in "better than base on car pixels by 5.0 %"."""
    if len(outcome.changes) == 1 or (outcome.is_uniform and not with_sizes):
        size = f" by {_size(outcome.deciding)}" if with_sizes else ""
        return f"{outcome.state} than {reference}{size}"
    places: dict[str, list[str]] = {}
    for change in _significant(outcome.changes):
        size = f" by {_size(change)}" if with_sizes else ""
        places.setdefault(change["state"], []).append(outcome.places([change["metric"]]) + size)
    state = "better" if "better" in places else "worse"
    text = f"{state} than {reference} {list_words(places[state])}"
    if outcome.state == "trade":
        text += f", but worse {list_words(places['worse'])}"
    elif outcome.state == "undecided":
        text += f", with no clear change {outcome.places([outcome.deciding['metric']])}"
    return text


def _describe_undecided(outcomes: Sequence[Outcome]) -> Iterator[str]:
    """Yield a clause for each reason that leaves variants without a significant change."""
    groups: dict[tuple[str, str], list[Outcome]] = {}
    for outcome in sorted(outcomes, key=rank_outcome):
        if not _significant(outcome.changes):
            groups.setdefault((str(outcome.deciding["reason"]), quoted(outcome.against)), []).append(outcome)
    for (reason, reference), group in groups.items():
        subject = name_variants([outcome.variant for outcome in group])
        if reason == "too-few-seeds" and len(outcomes) == 1 and group[0].deciding["difference"]:
            yield f"{_compare_means(group[0])}, but there are too few seeds for a verdict"
        elif reason == "broken-runs" and len(group) == 1:
            yield f"{_compare_means(group[0])}, but broken runs prevent a verdict"
        else:
            yield describe_relation(reason, subject, reference, len(group) > 1)


def _describe_leads(outcomes: Sequence[Outcome]) -> Iterator[str]:
    """Yield the difference in the means of each outcome without a significant change, if there are few."""
    undecided = [outcome for outcome in outcomes if not _significant(outcome.changes)]
    if len(undecided) > MAX_FIGURES:
        yield from _describe_undecided(undecided)
        return
    for outcome in undecided:
        yield f"{_compare_means(outcome)} ({OUTCOMES[str(outcome.deciding['reason'])]})"


def _compare_means(outcome: Outcome) -> str:
    change = outcome.deciding
    subject = f"the {metric_label(change['metric'])}"
    variant, reference = quoted(outcome.variant), quoted(outcome.against)
    if not change["difference"]:
        return f"{subject} is the same with {variant} as with {reference}"
    side = "higher" if change["difference"] > 0 else "lower"
    return f"{subject} is {_size(change)} {side} with {variant} than with {reference}"


def _describe_weighted(outcomes: Sequence[Outcome]) -> Iterator[str]:
    """Yield the significant changes on the classes that `class-weight` names."""
    groups: dict[str, list[tuple[str, Change]]] = {}
    for outcome in outcomes:
        for change in _significant(outcome.weighted):
            relation = f"{change['state']} than {quoted(outcome.against)} {region_phrase(change['metric'])}"
            groups.setdefault(relation, []).append((outcome.variant, change))
    for relation, group in groups.items():
        size = f" by {_size(group[0][1])}" if len(group) == 1 else ""
        yield f"a separate test finds {list_variants(name for name, _ in group)} {relation}{size}"


def _reservations(results: Sequence[Result]) -> Iterator[str]:
    """Yield the facts without which the word "better" would mislead."""
    better = [result for result in results if result["state"] == "better"]
    if not better:
        return
    sign = 1 if lower_is_better(better[0]["metric"]) else -1
    rivals = [
        r for r in results if r["metric"] == better[0]["metric"] and r["against"] == better[0]["against"]
    ]
    best = min(rivals, key=lambda result: sign * result["difference"])
    if best["state"] == "undecided":
        winner = quoted(better[0]["variant"])
        yield f"{quoted(best['variant'])} has a better mean than {winner}, but its gain is less certain"
    if all(result["from_initial"] == "worse" for result in better):
        yield f"the initial weights have a better mean than {list_variants(r['variant'] for r in better)}"


def _about_labels(
    results: Sequence[Result], tests: Sequence[ControlTest], titles: Mapping[str, str]
) -> Iterator[str]:
    """Yield what the tests against the controls show, and name the gains that have no such test."""
    conclusive = [test for test in tests if test.is_conclusive]
    claims: dict[tuple[str, str], list[str]] = {}
    for test in sorted(conclusive, key=lambda test: get_args(Claim).index(test.claim)):
        outcome = test.against_control
        if _significant(outcome.changes):
            finding = f"it is {_relation(outcome, 'its control', with_sizes=len(conclusive) == 1)}"
        else:
            finding = outcome.clause("it", "its control")
        claims.setdefault((outcome.variant, f"{test.describe_claim()}: {finding}"), []).append(outcome.split)
    has_one_split = len({result["split"] for result in results}) == 1
    for (variant, claim), splits in claims.items():
        where = "" if has_one_split else f" {_on(splits, titles)}"
        yield f"for {quoted(variant)}{where}, {claim}"
    tested = {test.against_control.variant for test in conclusive}
    gains = [result["variant"] for result in results if result["better_in"] and result["labels"]]
    obstacles = {test.against_control.variant: test.obstacle for test in tests}
    by_cause: dict[str, list[str]] = {}
    for name in gains:
        if name not in tested:
            cause = NO_CREDIT.get(obstacles.get(name), "without a tested control")
            by_cause.setdefault(cause, []).append(name)
    for cause, names in by_cause.items():
        yield f"{cause}, the gain of {list_variants(names)} cannot be credited to the labels"


def _describe_scores(numbers: Summary, titles: Mapping[str, str]) -> Iterator[str]:
    for mean in numbers["means"]:
        values = mean["metrics"]
        if main := main_metric(values, numbers["verdict"]["metric"]):
            names = [name for name in SHOWN_TOGETHER.get(main, (main,)) if values.get(name) is not None]
            scores = [f"the {metric_label(name)} is {with_unit(name, values[name])}" for name in names]
            step = max(run["step"] for run in numbers["runs"] if run["split"] == mean["split"])
            whose = f" for {quoted(mean['variant'])}" if numbers.get("broken") else ""
            yield f"{_on([mean['split']], titles)} at step {step}, {list_words(scores)}{whose}"


def _sentence(clauses: Sequence[str]) -> str:
    return f"{capitalize('; '.join(clauses))}."
