"""Combine a variant's comparisons in the metrics of the answer, so that a trade is stated as a trade.

People and vehicles are few pixels. A variant can lower their error and raise the overall error, or the
reverse, and one metric alone would call it better.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain

from semraft.metrics import OF_HEADS, split_metric_name
from semraft.results.analysis.comparability import pair_runs
from semraft.results.analysis.conclusion import METRIC, format_change, judged, tested_together, verdict_of
from semraft.results.analysis.metric_names import metric_label, region_phrase
from semraft.results.analysis.paired_effects import compare_variant
from semraft.results.analysis.records import Change, Comparison, JointComparison
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import Counted, comparable

type Paired = Mapping[tuple[str, str], Sequence[tuple[Run, Run]]]
"""The runs of each (variant, reference), in pairs with the same seed."""


def pair_variants(names: Iterable[tuple[str, str]], split: str, counted: Counted) -> Paired:
    """Pair the runs of each (variant, reference) that is comparable. Variants may have different lengths."""
    paired = {pair: pair_runs(counted, *pair) for pair in names}
    return {pair: runs for pair, runs in paired.items() if comparable(list(chain(*runs)), split)}


def compare_paired(paired: Paired, split: str, deciding: str, only: Sequence[str] = ()) -> list[Comparison]:
    """Judge the variants in all metrics, or `only` in some. The tests are corrected together."""
    effects = (compare_variant(*names, split, pairs, only) for names, pairs in paired.items())
    return judged(list(chain(*effects)), deciding)


def compare_jointly(paired: Paired, split: str, deciding: str) -> list[JointComparison]:
    """Judge the variants in the metrics of the answer."""
    return join_comparisons(compare_paired(paired, split, deciding, answer_metrics(deciding)), deciding)


def _change_of(comparison: Comparison) -> Change:
    """Return the difference and the verdict of a comparison, without its other statistics."""
    return Change(
        metric=comparison["metric"],
        state=comparison["state"],
        reason=comparison["reason"],
        means=comparison["means"],
        difference=comparison["difference"],
        interval=comparison["interval"],
    )


def describe_decided(changes: Sequence[Change], reference: str = "") -> str:
    """Describe the significant changes, as in "better on car pixels". With a reference, add their sizes."""
    phrases: dict[str, list[str]] = {"better": [], "worse": [], "undecided": []}
    for change in changes:
        place = f" {name_place(change['metric'], changes)}" if len(changes) > 1 else ""
        size = format_change(change, abs(change["difference"])).removeprefix("+")
        phrases[change["state"]].append(f"{place} by {size}" if reference else place)
    gains, losses = (" and".join(phrases[state]) for state in ("better", "worse"))
    than = f" than {reference}" if reference else ""
    text = f"better{than}{gains}" if phrases["better"] else f"worse{than}{losses}"
    if phrases["better"] and phrases["worse"]:
        text += f" but worse{losses}"
    if changes[0]["state"] == "undecided":
        text += f", with no clear change {name_place(changes[0]['metric'], changes)}"
    return text


def name_place(metric: str, changes: Sequence[Change]) -> str:
    """Name a metric by its region, or in full if the changes do not all measure the same."""
    has_one_measure = len({split_metric_name(change["metric"])[0] for change in changes}) == 1
    return region_phrase(metric) if has_one_measure else f"in {metric_label(metric)}"


def answer_metrics(deciding: str) -> tuple[str, ...]:
    """Return every metric that a joint test may need, with the deciding metric first."""
    return tuple(dict.fromkeys((*tested_together(deciding), *tested_together(METRIC))))


def join_comparisons(comparisons: Iterable[Comparison], deciding: str) -> list[JointComparison]:
    """Group comparisons by validation set and variant. The overall EPE replaces a missing `deciding`."""
    groups: dict[tuple[str, str, str], dict[str, Comparison]] = {}
    for entry in comparisons:
        groups.setdefault((entry["variant"], entry["against"], entry["split"]), {})[entry["metric"]] = entry
    return [
        _join(_stated_changes(by_metric, deciding if deciding in by_metric else METRIC))
        for by_metric in groups.values()
        if deciding in by_metric or METRIC in by_metric
    ]


def _join(changes: Sequence[Comparison]) -> JointComparison:
    deciding = changes[0]
    states = {change["metric"]: change["state"] for change in changes}
    is_uniform = len(set(states.values())) == 1
    is_of_heads = split_metric_name(deciding["metric"])[0] in (*OF_HEADS, "iou_pct")
    expected = () if is_of_heads else tested_together(deciding["metric"])
    return {
        **deciding,
        "state": "trade" if _is_trade(changes) else deciding["state"],
        "reason": None if _is_trade(changes) else deciding["reason"],
        "outcome": verdict_of(deciding) if is_uniform else describe_decided(changes),
        "better_in": [metric for metric in states if states[metric] == "better"],
        "worse_in": [metric for metric in states if states[metric] == "worse"],
        "not_measured": [metric for metric in expected if metric not in states],
        "changes": list(map(_change_of, changes)),
        "text": "",
    }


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
