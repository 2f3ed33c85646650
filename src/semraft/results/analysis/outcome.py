"""Combine a variant's comparisons in the metrics of the answer, so that a trade is stated as a trade.

People and vehicles are few pixels. A variant can lower their error and raise the overall error, or the
reverse, and one metric alone would call it better.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from semraft.metrics import OF_HEADS, split_metric_name
from semraft.results.analysis.conclusion import (
    MAX_LISTED,
    METRIC,
    OUTCOMES,
    describe_change,
    describe_relation,
    list_variants,
    list_words,
    name_variants,
    quoted,
    tested_together,
)
from semraft.results.analysis.metric_names import metric_label, region_phrase
from semraft.results.analysis.records import Change, Comparison, JointDecision, State
from semraft.results.analysis.run_outcomes import BROKEN_KINDS


@dataclass(frozen=True, slots=True)
class Outcome:
    """A variant's changes from its reference on one validation set. The deciding metric comes first."""

    variant: str
    against: str
    split: str
    changes: tuple[Comparison, ...]
    weighted: tuple[Comparison, ...] = ()
    """The changes on further classes that `class-weight` names. They do not affect the state."""

    @property
    def deciding(self) -> Comparison:
        """The change in the deciding metric."""
        return self.changes[0]

    @property
    def state(self) -> State:
        """`trade` if one metric is better and another is worse, and otherwise the deciding metric's state."""
        return "trade" if self.metrics("better") and self.metrics("worse") else self.deciding["state"]

    @property
    def is_uniform(self) -> bool:
        """Whether all metrics have the same state, so that one word describes the variant."""
        return len({change["state"] for change in self.changes}) == 1

    @property
    def has_interval(self) -> bool:
        """Whether there were enough seeds and scenes to test any of the metrics."""
        return any(change["interval"] for change in self.changes)

    @property
    def idle_terms(self) -> list[str]:
        """The loss terms that this comparison is meant to test, but that never acted."""
        return self.deciding.get("idle_terms", [])

    @property
    def broken_runs(self) -> list[str]:
        """The runs of both variants that had broken by this validation."""
        return self.deciding.get("broken_runs", [])

    @property
    def is_sound(self) -> bool:
        """Whether no run of the two variants broke at any step."""
        by_variant = self.deciding.get("run_outcomes", {})
        return not any(kind in BROKEN_KINDS for kinds in by_variant.values() for kind in kinds)

    @property
    def label(self) -> str:
        """The verdict in a few words, such as `better` or `better on all pixels but worse on car pixels`."""
        return (
            OUTCOMES[self.deciding["reason"] or self.state]
            if self.is_uniform
            else describe_decided(self.changes)
        )

    @property
    def not_measured(self) -> list[str]:
        """The metrics of the flow that belong beside the deciding one, but that the runs do not have."""
        if split_metric_name(self.deciding["metric"])[0] in (*OF_HEADS, "iou_pct"):
            return []
        measured = {change["metric"] for change in self.changes}
        return [metric for metric in tested_together(self.deciding["metric"]) if metric not in measured]

    def metrics(self, state: State) -> list[str]:
        """Return the metrics that have a state."""
        return [change["metric"] for change in self.changes if change["state"] == state]

    def places(self, metrics: Sequence[str], with_changes: bool = False) -> str:
        """Name some of the metrics by their regions, or in full if they do not all measure the same."""
        return _places(self.changes, [c for c in self.changes if c["metric"] in metrics], with_changes)

    def clause(self, subject: str, reference: str, plural: bool = False, with_changes: bool = False) -> str:
        """State the outcome, as in "v1 is better than base", and optionally each change with its interval."""
        if not self.is_uniform:
            relation = describe_decided(self.changes, reference, with_changes)
            return f"{subject} {'are' if plural else 'is'} {relation}"
        text = describe_relation(self.deciding["reason"] or self.state, subject, reference, plural)
        if not with_changes:
            return text
        if len(self.changes) == 1:
            return f"{text} ({describe_change(self.deciding)})"
        return f"{text} {self.places(self.metrics(self.state), with_changes)}"

    @property
    def statement(self) -> str:
        """The `clause` with the names of the variant and its reference."""
        return self.clause(quoted(self.variant), quoted(self.against))

    def to_json(self) -> JointDecision:
        """Return the fields of the summary that describe the outcome as a whole."""
        return {
            "state": self.state,
            "reason": None if self.state == "trade" else self.deciding["reason"],
            "outcome": self.label,
            "better_in": self.metrics("better"),
            "worse_in": self.metrics("worse"),
            "not_measured": self.not_measured,
            "changes": [change_of(comparison) for comparison in self.changes],
            "weighted": [change_of(comparison) for comparison in self.weighted],
            "run_outcomes": self.deciding.get("run_outcomes", {}),
            "remark": self.deciding.get("remark", ""),
        }


def change_of(comparison: Comparison) -> Change:
    """Return the difference and the verdict of a comparison, without its other statistics."""
    return Change(
        metric=comparison["metric"],
        state=comparison["state"],
        reason=comparison["reason"],
        means=comparison["means"],
        difference=comparison["difference"],
        interval=comparison["interval"],
    )


def describe_decided(changes: Sequence[Change], reference: str = "", with_changes: bool = False) -> str:
    """Describe changes of which at least one is significant, as in "better than base on car pixels"."""
    gains, losses, undecided = (
        [change for change in changes if change["state"] == state]
        for state in ("better", "worse", "undecided")
    )
    text = "better" if gains else "worse"
    if reference:
        text += f" than {reference}"
    if len(gains or losses) == len(changes):
        return text
    text += f" {_places(changes, gains or losses, with_changes)}"
    if gains and losses:
        text += f" but worse {_places(changes, losses, with_changes)}"
    if undecided:
        is_tested = all(change["reason"] == "not-significant" for change in undecided)
        lacking = "significant difference" if is_tested else "verdict"
        text += f", with no {lacking} {_places(changes, undecided, with_changes)}"
    return text


def _places(changes: Sequence[Change], named: Sequence[Change], with_changes: bool) -> str:
    has_one_measure = len({split_metric_name(change["metric"])[0] for change in changes}) == 1
    phrases = []
    for change in named:
        metric = change["metric"]
        phrase = region_phrase(metric) if has_one_measure else f"in {metric_label(metric)}"
        phrases.append(f"{phrase} ({describe_change(change)})" if with_changes else phrase)
    return list_words(phrases)


def answer_metrics(deciding: str) -> tuple[str, ...]:
    """Return every metric that an outcome may need, with the deciding metric first."""
    return tuple(dict.fromkeys((*tested_together(deciding), *tested_together(METRIC))))


def find_outcomes(
    comparisons: Iterable[Comparison], deciding: str, weighted: Sequence[str] = ()
) -> list[Outcome]:
    """Return an outcome for each validation set and variant, given comparisons that were `judged`.

    The overall EPE decides on a validation set that lacks the deciding metric. `weighted` has the metrics of
    the classes that `class-weight` names.
    """
    groups: dict[tuple[str, str, str], dict[str, Comparison]] = {}
    for entry in comparisons:
        groups.setdefault((entry["variant"], entry["against"], entry["split"]), {})[entry["metric"]] = entry
    outcomes = []
    for key, by_metric in groups.items():
        if deciding not in by_metric and METRIC not in by_metric:
            continue
        changes = _stated_changes(by_metric, deciding if deciding in by_metric else METRIC)
        regions = {split_metric_name(change["metric"])[1] for change in changes}
        further = [
            name for name in weighted if name in by_metric and split_metric_name(name)[1] not in regions
        ]
        outcomes.append(Outcome(*key, changes, tuple(by_metric[name] for name in further)))
    return outcomes


def _stated_changes(by_metric: Mapping[str, Comparison], deciding: str) -> tuple[Comparison, ...]:
    """Return the changes that are tested with the deciding metric, and the EPE if it reveals a cost."""
    tested = tuple(by_metric[metric] for metric in tested_together(deciding) if metric in by_metric)
    with_epe = tuple(by_metric[metric] for metric in answer_metrics(deciding) if metric in by_metric)
    reveals_trade = _is_trade(with_epe) and not _is_trade(tested)
    reveals_harm = _has_harm(with_epe) and not _has_harm(tested)
    return with_epe if reveals_trade or reveals_harm else tested


def _has_harm(changes: Iterable[Change]) -> bool:
    return any(change["state"] == "worse" for change in changes)


def _is_trade(changes: Iterable[Change]) -> bool:
    return {change["state"] for change in changes} >= {"better", "worse"}


def describe_outcomes(outcomes: Sequence[Outcome]) -> str:
    """Describe the outcomes on one validation set, with the variants that have the same outcome together."""
    clauses = []
    for group in _group_alike(outcomes):
        first = group[0]
        is_notable = len(outcomes) == 1 or first.metrics("better") or first.metrics("worse")
        names = [outcome.variant for outcome in group]
        subject = list_variants(names) if is_notable else name_variants(names)
        with_changes = bool(is_notable) and len(group) == 1 and len(first.changes) > 1 and first.has_interval
        clauses.append(first.clause(subject, quoted(first.against), len(group) > 1, with_changes))
    return "; ".join(clauses)


def _group_alike(outcomes: Sequence[Outcome]) -> list[list[Outcome]]:
    """Return the groups that share a clause: gains first, then trades, losses and undecided outcomes.

    A few variants with uneven outcomes each stand alone, so that their figures can be stated.
    """
    has_few_uneven = sum(not outcome.is_uniform for outcome in outcomes) <= MAX_LISTED
    groups: dict[tuple[str, str, str], list[Outcome]] = {}
    for outcome in sorted(outcomes, key=rank_outcome):
        stands_alone = has_few_uneven and not outcome.is_uniform
        key = (outcome.label, outcome.against, outcome.variant if stands_alone else "")
        groups.setdefault(key, []).append(outcome)
    return list(groups.values())


def rank_outcome(outcome: Outcome) -> tuple[bool, bool, int]:
    """Return the key that sorts gains first, then trades, losses and undecided outcomes."""
    gains, losses = outcome.metrics("better"), outcome.metrics("worse")
    place = list(OUTCOMES).index(outcome.deciding["reason"] or outcome.deciding["state"])
    return not gains, bool(losses) if gains else not losses, place
