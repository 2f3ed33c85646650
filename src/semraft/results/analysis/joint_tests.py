"""Combine a variant's comparisons in the metrics of the answer, so that a trade is stated as a trade.

People and vehicles are few pixels. A variant can lower their error and raise the overall error, or the
reverse, and one metric alone would call it better.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from semraft.metrics import OF_HEADS, split_metric_name
from semraft.results.analysis.conclusion import METRIC, OUTCOMES, format_change, list_words, tested_together
from semraft.results.analysis.metric_names import metric_label, region_phrase
from semraft.results.analysis.records import Change, Comparison, JointDecision, State


@dataclass(frozen=True, slots=True)
class JointTest:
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
    def has_interval(self) -> bool:
        """Whether there were enough seeds and scenes to test any of the metrics."""
        return any(change["interval"] for change in self.changes)

    @property
    def idle_terms(self) -> list[str]:
        """The loss terms that this comparison is meant to test, but that never acted."""
        return self.deciding.get("idle_terms", [])

    @property
    def has_all_runs(self) -> bool:
        """Whether every planned run is compared, and none is broken or doubtful on this validation set."""
        planned = self.deciding.get("run_outcomes", {}).values()
        return not self.deciding.get("remark") and all(
            len(kinds) == self.deciding["seeds"] for kinds in planned
        )

    @property
    def label(self) -> str:
        """The verdict in a few words, such as `better` or `better on all pixels but worse on car pixels`."""
        if len({change["state"] for change in self.changes}) == 1:
            return OUTCOMES[self.deciding["reason"] or self.state]
        return describe_decided(self.changes)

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

    def places(self, metrics: Sequence[str]) -> str:
        """Name some of the metrics by their regions."""
        return list_words([_place(metric, self.changes) for metric in metrics])

    def to_json(self) -> JointDecision:
        """Return the fields of the summary that describe the test as a whole."""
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
            "text": "",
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


def describe_decided(changes: Sequence[Change], reference: str = "", names_region: bool = False) -> str:
    """Describe the significant changes, as in "better on car pixels". With a reference, add their sizes."""
    phrases: dict[str, list[str]] = {"better": [], "worse": [], "undecided": []}
    for change in changes:
        place = f" {_place(change['metric'], changes)}" if names_region or len(changes) > 1 else ""
        size = format_change(change, abs(change["difference"])).removeprefix("+")
        phrases[change["state"]].append(f"{place} by {size}" if reference else place)
    gains, losses = (" and".join(phrases[state]) for state in ("better", "worse"))
    than = f" than {reference}" if reference else ""
    text = f"better{than}{gains}" if phrases["better"] else f"worse{than}{losses}"
    if phrases["better"] and phrases["worse"]:
        text += f" but worse{losses}"
    if changes[0]["state"] == "undecided":
        text += f", with no clear change {_place(changes[0]['metric'], changes)}"
    return text


def _place(metric: str, changes: Sequence[Change]) -> str:
    """Name a metric by its region, or in full if the changes do not all measure the same."""
    has_one_measure = len({split_metric_name(change["metric"])[0] for change in changes}) == 1
    return region_phrase(metric) if has_one_measure else f"in {metric_label(metric)}"


def answer_metrics(deciding: str) -> tuple[str, ...]:
    """Return every metric that a joint test may need, with the deciding metric first."""
    return tuple(dict.fromkeys((*tested_together(deciding), *tested_together(METRIC))))


def find_joint_tests(
    comparisons: Iterable[Comparison], deciding: str, weighted: Sequence[str] = ()
) -> list[JointTest]:
    """Return a test for each validation set and variant, given comparisons that were `judged`.

    The overall EPE decides on a validation set that lacks the deciding metric. `weighted` has the metrics of
    the classes that `class-weight` names.
    """
    groups: dict[tuple[str, str, str], dict[str, Comparison]] = {}
    for entry in comparisons:
        groups.setdefault((entry["variant"], entry["against"], entry["split"]), {})[entry["metric"]] = entry
    tests = []
    for key, by_metric in groups.items():
        if deciding not in by_metric and METRIC not in by_metric:
            continue
        changes = _stated_changes(by_metric, deciding if deciding in by_metric else METRIC)
        regions = {split_metric_name(change["metric"])[1] for change in changes}
        further = [
            name for name in weighted if name in by_metric and split_metric_name(name)[1] not in regions
        ]
        tests.append(JointTest(*key, changes, tuple(by_metric[name] for name in further)))
    return tests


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
