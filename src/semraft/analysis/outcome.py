"""Combine a variant's comparisons in the metrics of the answer, so that a trade is stated as a trade.

People and vehicles are few pixels. A variant can lower their error and raise the overall error, or the
reverse, and one metric alone would call it better.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from semraft.analysis.conclusion import (
    MAX_LISTED,
    METRIC,
    OUTCOMES,
    Reason,
    describe_change,
    describe_relation,
    list_words,
    tested_together,
)
from semraft.analysis.metric_names import metric_label, region_phrase
from semraft.metrics import OF_HEADS, split_metric_name

State = Literal["better", "worse", "undecided", "trade"]

_CHANGE_FIELDS = ("metric", "state", "reason", "means", "difference", "interval")
"""The fields of a comparison that the summary repeats for each metric of an outcome."""


@dataclass(frozen=True, slots=True)
class Change:
    """A variant's change in one metric. `comparison` is its entry in the summary."""

    metric: str
    state: State
    reason: Reason | None
    difference: float
    comparison: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Outcome:
    """A variant's changes from its reference on one validation set. The deciding metric comes first."""

    variant: str
    against: str
    split: str
    changes: tuple[Change, ...]

    @property
    def deciding(self) -> Change:
        """The change in the deciding metric."""
        return self.changes[0]

    @property
    def state(self) -> State:
        """`trade` if one metric is better and another is worse, and otherwise the deciding metric's state."""
        return "trade" if self.metrics("better") and self.metrics("worse") else self.deciding.state

    @property
    def is_uniform(self) -> bool:
        """Whether all metrics have the same state, so that one word describes the variant."""
        return len({change.state for change in self.changes}) == 1

    @property
    def has_interval(self) -> bool:
        """Whether there were enough seeds and scenes to test any of the metrics."""
        return any(change.comparison["interval"] for change in self.changes)

    @property
    def label(self) -> str:
        """The verdict in a few words, such as `better` or `better on all pixels but worse on car pixels`."""
        return OUTCOMES[self.deciding.reason or self.state] if self.is_uniform else self._describe_uneven()

    @property
    def not_measured(self) -> list[str]:
        """The metrics of the flow that belong beside the deciding one, but that the runs do not have."""
        if split_metric_name(self.deciding.metric)[0] in (*OF_HEADS, "iou_pct"):
            return []
        measured = {change.metric for change in self.changes}
        return [metric for metric in tested_together(self.deciding.metric) if metric not in measured]

    def metrics(self, state: State) -> list[str]:
        """Return the metrics that have a state."""
        return [change.metric for change in self.changes if change.state == state]

    def places(self, metrics: Sequence[str], with_changes: bool = False) -> str:
        """Name some of the metrics by their regions, or in full if they do not all measure the same."""
        has_one_measure = len({split_metric_name(change.metric)[0] for change in self.changes}) == 1
        phrases = []
        for change in self.changes:
            if change.metric in metrics:
                phrase = (
                    region_phrase(change.metric) if has_one_measure else f"in {metric_label(change.metric)}"
                )
                phrases.append(f"{phrase} ({describe_change(change.comparison)})" if with_changes else phrase)
        return list_words(phrases)

    def clause(self, subject: str, reference: str, plural: bool = False, with_changes: bool = False) -> str:
        """State the outcome, as in "v1 is better than base", and optionally each change with its interval."""
        if not self.is_uniform:
            return f"{subject} {'are' if plural else 'is'} {self._describe_uneven(reference, with_changes)}"
        text = describe_relation(self.deciding.reason or self.state, subject, reference, plural)
        if not with_changes:
            return text
        if len(self.changes) == 1:
            return f"{text} ({describe_change(self.deciding.comparison)})"
        return f"{text} {self.places(self.metrics(self.state), with_changes)}"

    def to_json(self) -> dict[str, Any]:
        """Return the fields of the summary that describe the outcome as a whole."""
        return {
            "state": self.state,
            "reason": None if self.state == "trade" else self.deciding.reason,
            "outcome": self.label,
            "better_in": self.metrics("better"),
            "worse_in": self.metrics("worse"),
            "not_measured": self.not_measured,
            "changes": [{name: c.comparison[name] for name in _CHANGE_FIELDS} for c in self.changes],
        }

    def _describe_uneven(self, reference: str = "", with_changes: bool = False) -> str:
        gains, losses, undecided = self.metrics("better"), self.metrics("worse"), self.metrics("undecided")
        than = f" than {reference}" if reference else ""
        text = f"{'better' if gains else 'worse'}{than} {self.places(gains or losses, with_changes)}"
        if gains and losses:
            text += f" but worse {self.places(losses, with_changes)}"
        if undecided:
            is_tested = {change.reason for change in self.changes} <= {None, "not-significant"}
            lacking = "significant difference" if is_tested else "verdict"
            text += f", with no {lacking} {self.places(undecided, with_changes)}"
        return text


def answer_metrics(deciding: str) -> tuple[str, ...]:
    """Return every metric that an outcome may need, with the deciding metric first."""
    return tuple(dict.fromkeys((*tested_together(deciding), *tested_together(METRIC))))


def find_outcomes(comparisons: Iterable[Mapping[str, Any]], deciding: str) -> list[Outcome]:
    """Return an outcome for each validation set and variant, given comparisons that were `judged`.

    The overall EPE decides on a validation set that lacks the deciding metric.
    """
    groups: dict[tuple[str, str, str], dict[str, Change]] = {}
    wanted = answer_metrics(deciding)
    for entry in comparisons:
        if entry["metric"] in wanted:
            change = Change(entry["metric"], entry["state"], entry["reason"], entry["difference"], entry)
            key = entry["variant"], entry["against"], entry["split"]
            groups.setdefault(key, {})[change.metric] = change
    return [
        Outcome(*key, _stated_changes(by_metric, deciding if deciding in by_metric else METRIC))
        for key, by_metric in groups.items()
        if {deciding, METRIC} & by_metric.keys()
    ]


def _stated_changes(by_metric: Mapping[str, Change], deciding: str) -> tuple[Change, ...]:
    """Return the changes that are tested with the deciding metric, and the EPE if it reveals a trade."""
    tested = tuple(by_metric[metric] for metric in tested_together(deciding) if metric in by_metric)
    with_epe = tuple(by_metric[metric] for metric in answer_metrics(deciding) if metric in by_metric)
    return with_epe if _is_trade(with_epe) and not _is_trade(tested) else tested


def _is_trade(changes: Iterable[Change]) -> bool:
    return {change.state for change in changes} >= {"better", "worse"}


def describe_outcomes(outcomes: Sequence[Outcome]) -> str:
    """Describe the outcomes on one validation set, with the variants that have the same outcome together."""
    references = {outcome.against for outcome in outcomes}
    reference = references.pop() if len(references) == 1 else "the reference"
    clauses = []
    for group in _group_alike(outcomes):
        names = [outcome.variant for outcome in group]
        first = group[0]
        subject = list_words(names) if len(names) <= MAX_LISTED else f"{len(names)} variants"
        is_notable = len(outcomes) == 1 or first.metrics("better") or first.metrics("worse")
        with_changes = bool(is_notable) and len(group) == 1 and len(first.changes) > 1 and first.has_interval
        clauses.append(first.clause(subject, reference, len(group) > 1, with_changes))
    return "; ".join(clauses)


def _group_alike(outcomes: Sequence[Outcome]) -> list[list[Outcome]]:
    """Return the groups that share a clause: gains first, then trades, losses and undecided outcomes.

    A few variants with uneven outcomes each stand alone, so that their figures can be stated.
    """
    has_few_uneven = sum(not outcome.is_uniform for outcome in outcomes) <= MAX_LISTED
    groups: dict[tuple[str, str], list[Outcome]] = {}
    for outcome in sorted(outcomes, key=_rank):
        stands_alone = has_few_uneven and not outcome.is_uniform
        groups.setdefault((outcome.label, outcome.variant if stands_alone else ""), []).append(outcome)
    return list(groups.values())


def _rank(outcome: Outcome) -> tuple[bool, bool, int]:
    gains, losses = outcome.metrics("better"), outcome.metrics("worse")
    place = list(OUTCOMES).index(outcome.deciding.reason or outcome.deciding.state)
    return not gains, bool(losses) if gains else not losses, place
