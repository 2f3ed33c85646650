"""The answer of a comparison in at most three sentences: two on the variants, and one on the labels.

The sentences have no intervals, because a table with all comparisons accompanies them.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import get_args

from semraft.metrics import CONSISTENCY, COVERED, COVERED_F1, MIOU
from semraft.results.analysis.conclusion import (
    MAX_LISTED,
    METRIC,
    capitalize,
    counted,
    describe_relation,
    format_change,
    list_words,
    name_variants,
    quoted,
    with_unit,
)
from semraft.results.analysis.label_claims import ControlTest
from semraft.results.analysis.metric_names import metric_label, region_phrase
from semraft.results.analysis.outcome import Outcome, rank_outcome
from semraft.results.analysis.records import Change, Claim, Result, Summary
from semraft.results.analysis.variants import lower_is_better
from semraft.runs.scores import PHOTOMETRIC

SHOWN_TOGETHER = {METRIC: (METRIC, "fl", "epe_objects"), MIOU: (MIOU, CONSISTENCY), COVERED_F1: COVERED}
"""The metrics that are stated together with a main metric."""

MAX_FIGURES = 4
"""A sentence gives the sizes of its changes only if there are at most this many."""

_WITHOUT_FINDING: tuple[Claim, ...] = ("no gain", "undecided")


def headline(
    numbers: Summary, outcomes: Sequence[Outcome], tests: Sequence[ControlTest], titles: Mapping[str, str]
) -> str:
    """Answer the question of a summary. If it has only one variant, state the main scores.

    `titles` has the words for those validation sets whose names would mislead.
    """
    verdict = numbers["verdict"]
    if len(numbers["variants"]) == 1:
        return _sentence(list(_describe_scores(numbers, titles)) or ["no score has been measured yet"])
    broken = list(_describe_broken(numbers))
    if verdict["checks_fit"] or not outcomes:
        return _sentence(broken) if broken else verdict["sentences"][0]
    # A control is there to test its variant. Its own result matters only if it gains without the labels.
    controls = {(test.against_control.against, test.against_control.split) for test in tests}
    by_split: dict[str, list[Outcome]] = {}
    for outcome in outcomes:
        if (outcome.variant, outcome.split) not in controls or outcome.metrics("better"):
            by_split.setdefault(outcome.split, []).append(outcome)
    sentences = [*_about_variants(numbers, by_split, titles), list(_about_labels(verdict["results"], tests))]
    sentences[0] += broken
    return " ".join(_sentence(clauses) for clauses in sentences if clauses)


def main_metric(metrics: Mapping[str, float | None], deciding: str) -> str | None:
    """Return the deciding metric, or else the most important metric that a validation set has."""
    preferred = (deciding, METRIC, MIOU, COVERED_F1, PHOTOMETRIC)
    return next((name for name in preferred if metrics.get(name) is not None), None)


def _about_variants(
    numbers: Summary, by_split: Mapping[str, Sequence[Outcome]], titles: Mapping[str, str]
) -> list[list[str]]:
    """Return the clauses of up to two sentences. Validation sets with the same answer share a sentence."""
    answers: dict[tuple[str, str], list[str]] = {}
    for split, own in by_split.items():
        results = [result for result in numbers["verdict"]["results"] if result["split"] == split]
        decided = "; ".join([*_describe_decided(own), *_reservations(results)])
        rest = "; ".join([*_describe_undecided(own), *_describe_weighted(own)])
        answers.setdefault((decided, rest), []).append(split)
    when = f" at step {numbers['step']}" if numbers["step"] else ""
    sentences = []
    for (decided, rest), splits in answers.items():
        where = f"on {list_words([titles.get(split, split) for split in splits])}{when}"
        if decided and rest and len(answers) == 1:
            return [[f"{where}, {decided}"], [f"in the same study, {rest}"]]
        sentences.append(
            [f"{where}, {decided}", rest] if decided and rest else [f"{where}, {decided or rest}"]
        )
    if len(sentences) <= 2:
        return sentences
    first = next(iter(answers.values()))
    return [sentences[0], [_tally([r for r in numbers["verdict"]["results"] if r["split"] not in first])]]


def _describe_broken(numbers: Summary) -> Iterator[str]:
    """Yield a clause on the variants that have no outcome because their flow is NaN or infinite."""
    names = [
        run["variant"]
        for run in numbers["runs"]
        if run["counted"] and run["metrics"].get("non_finite") and run["metrics"].get(METRIC) is None
    ]
    if names:
        yield f"the EPE of {name_variants(names)} cannot be compared, because the flow is not finite"


def _tally(results: Sequence[Result]) -> str:
    """Count the gains and losses on the validation sets that get no sentence."""
    splits = list_words(list(dict.fromkeys(result["split"] for result in results)))
    gains = sum(bool(result["better_in"]) for result in results)
    losses = sum(bool(result["worse_in"]) for result in results)
    return f"on {splits}, there is a gain in {gains} and a loss in {losses} of {len(results)} comparisons"


def _significant(changes: Sequence[Change]) -> list[Change]:
    return [change for change in changes if change["state"] != "undecided"]


def _size(change: Change) -> str:
    return format_change(change, abs(change["difference"])).removeprefix("+")


def _describe_decided(outcomes: Sequence[Outcome]) -> Iterator[str]:
    """Yield a clause for each group of variants with the same gains and losses."""
    decided = sorted((outcome for outcome in outcomes if _significant(outcome.changes)), key=rank_outcome)
    groups: dict[str, list[Outcome]] = {}
    for outcome in decided:
        groups.setdefault(_relation(outcome, outcome.against, with_sizes=False), []).append(outcome)
    has_room = sum(len(_significant(outcome.changes)) for outcome in decided) <= MAX_FIGURES
    named = list(groups.values())[:MAX_LISTED]
    for group in named:
        relation = _relation(group[0], quoted(group[0].against), with_sizes=has_room and len(group) == 1)
        subject = name_variants([outcome.variant for outcome in group])
        yield f"{subject} {'is' if len(group) == 1 else 'are'} {relation}"
    if others := len(decided) - sum(map(len, named)):
        yield f"there are significant changes for {counted(others, 'more variant')}"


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
    groups: dict[str, list[Outcome]] = {}
    for outcome in sorted(outcomes, key=rank_outcome):
        if not _significant(outcome.changes):
            groups.setdefault(str(outcome.deciding["reason"]), []).append(outcome)
    for reason, group in groups.items():
        references = {outcome.against for outcome in group}
        reference = quoted(references.pop()) if len(references) == 1 else "their references"
        subject = name_variants([outcome.variant for outcome in group])
        if reason == "too-few-seeds" and len(outcomes) == 1 and (change := group[0].deciding)["difference"]:
            side = "higher" if change["difference"] > 0 else "lower"
            yield (
                f"the {metric_label(change['metric'])} is {_size(change)} {side} with {subject} than with "
                f"{reference}, but there are too few seeds for a verdict"
            )
        else:
            yield describe_relation(reason, subject, reference, len(group) > 1)


def _describe_weighted(outcomes: Sequence[Outcome]) -> Iterator[str]:
    """Yield the significant changes on the classes that `class-weight` names."""
    findings = [
        f"{quoted(outcome.variant)} {change['state']} {region_phrase(change['metric'])} by {_size(change)}"
        for outcome in outcomes
        for change in _significant(outcome.weighted)
    ]
    if len(findings) > MAX_LISTED:
        yield f"separate tests find {len(findings)} significant changes on the weighted classes"
    elif findings:
        yield f"a separate test finds {list_words(findings)}"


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
        yield f"{quoted(best['variant'])} has the best mean, but its gain is less certain"
    if all(result["from_initial"] == "worse" for result in better):
        yield "the initial weights have a better mean"


def _about_labels(results: Sequence[Result], tests: Sequence[ControlTest]) -> Iterator[str]:
    """Yield what the tests against the controls show, and name the gains that have no such test."""
    conclusive = [test for test in tests if test.against_control.has_interval]
    yield from _describe_claims(conclusive, names_split=len({result["split"] for result in results}) > 1)
    tested = {(test.against_control.variant, test.against_control.split) for test in conclusive}
    gains = [result for result in results if result["better_in"] and result["labels"]]
    if names := [gain["variant"] for gain in gains if (gain["variant"], gain["split"]) not in tested]:
        yield f"without a tested control, the gain of {name_variants(names)} cannot be credited to the labels"


def _describe_claims(tests: Sequence[ControlTest], names_split: bool) -> Iterator[str]:
    """Yield each claim about the labels. A single test is given with its figures."""
    if len(tests) == 1:
        own = tests[0].against_control
        where = f"on {own.split}, " if names_split else ""
        if tests[0].claim == "undecided":
            finding = own.clause(quoted(own.variant), "its control")
        else:
            finding = f"{quoted(own.variant)} is {_relation(own, 'its control', with_sizes=True)}"
        is_costly_gain = tests[0].claim == "trade" and tests[0].gains
        credit = f"the gain of {quoted(own.variant)} comes from the labels"
        claim = credit if is_costly_gain else tests[0].describe_claim()
        yield f"{claim}: {where}{finding}"
        return
    claims: dict[str, list[ControlTest]] = {}
    for test in sorted(tests, key=lambda test: get_args(Claim).index(test.claim)):
        claims.setdefault(test.describe_claim(), []).append(test)
    for claim, group in claims.items():
        found = [test.against_control for test in group]
        if len(claims) == 1:
            yield f"in the {len(tests)} comparisons with a control, {claim}"
        elif group[0].claim in _WITHOUT_FINDING:
            continue
        elif len(found) > MAX_LISTED:
            yield f"in {len(found)} comparisons with a control, {claim}"
        else:
            cases = [
                f"{quoted(own.variant)} on {own.split}" if names_split else quoted(own.variant)
                for own in found
            ]
            yield f"for {list_words(cases)}, {claim}"
    others = sum(test.claim in _WITHOUT_FINDING for test in tests)
    if others and len(claims) > 1:
        yield f"{'otherwise, ' if others < len(tests) else ''}the controls show no gain from the labels"


def _describe_scores(numbers: Summary, titles: Mapping[str, str]) -> Iterator[str]:
    for mean in numbers["means"]:
        values = mean["metrics"]
        if main := main_metric(values, numbers["verdict"]["metric"]):
            names = [name for name in SHOWN_TOGETHER.get(main, (main,)) if values.get(name) is not None]
            scores = [f"the {metric_label(name)} is {with_unit(name, values[name])}" for name in names]
            step = max(run["step"] for run in numbers["runs"] if run["split"] == mean["split"])
            yield f"on {titles.get(mean['split'], mean['split'])} at step {step}, {list_words(scores)}"


def _sentence(clauses: Sequence[str]) -> str:
    return f"{capitalize('; '.join(clauses))}."
