"""Compare each variant with its control, and state what that shows about labels."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from semraft.results.analysis.comparability import pair_runs
from semraft.results.analysis.conclusion import METRIC, list_words
from semraft.results.analysis.controls import (
    changes_labels,
    describe_difference,
    find_control,
    find_named_control,
    terms_of,
)
from semraft.results.analysis.idle_terms import list_idle_terms
from semraft.results.analysis.initial import from_start
from semraft.results.analysis.joint_tests import compare_jointly, name_place, pair_variants
from semraft.results.analysis.records import Claim, ControlResult, JointComparison
from semraft.results.analysis.run_outcomes import find_worsened
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import Counted, definition, quoted
from semraft.runs.course import Curve, stays_high


class Pairing(NamedTuple):
    """How a variant differs from its reference, and which variant repeats it without labels."""

    differs: str
    changes_labels: bool
    control: str | None
    untested_control: str | None
    """The control that a study defines, if no control has a finished run."""
    needs_test: bool
    """Whether there is a control that is not simply the base."""
    partial_control: str | None
    """The variant that lacks only the labels that this one adds to its reference, but uses other labels."""
    control_does: str
    reference: str
    is_control: bool = False
    """Whether the variant itself only serves as the control of another one."""


class ControlTest(NamedTuple):
    """A variant's comparison with its control on one validation set."""

    result: ControlResult
    obstacle: str
    """The words for what keeps the test from showing anything about the labels, if anything does."""
    conclusion: str
    """What the test shows about the labels, as the last clause of its row."""


def pair_with_controls(
    references: Mapping[str, str], counted: Counted, base: str, planned: Mapping[str, Mapping[str, Any]]
) -> dict[str, Pairing]:
    """Return the pairing of each variant whose reference has a run, judged by the runs of one seed.

    Args:
        planned: The distinguishing settings of all variants of a study.
    """
    pairings = {}
    only_controls = set()
    for name, reference in references.items():
        if reference not in counted:
            continue
        seed = min(counted[name].keys() & counted[reference].keys() or counted[name])
        # A control may lack this seed.
        runs = {other: group.get(seed) or group[min(group)] for other, group in counted.items()}
        run, other = runs[name], runs[reference]
        has_labels = changes_labels(run, other)
        candidates = {reference: other} | runs
        control = find_control(run, None, candidates) if has_labels else None
        nearest = find_control(run, other, candidates) if has_labels else None
        unfinished = {
            key: replace(run, config=run.config | dict(planned[key])) for key in planned if key not in runs
        }
        untested = find_control(run, None, unfinished) if has_labels and not control else None
        if named := find_named_control(run, runs):
            control, untested = (named, None) if named in runs else (None, named)
        if control and (named or any(t.get("labels") == "none" for t in terms_of(runs[control]).values())):
            only_controls.add(control)
        is_plain_base = control == reference and terms_of(other) == terms_of(runs.get(base, other))
        pairings[name] = Pairing(
            differs=f"It {describe_difference(run, other)}.",
            changes_labels=has_labels or bool(named),
            control=control,
            untested_control=untested,
            needs_test=control not in (None, base) and not is_plain_base,
            partial_control=None if nearest in (control, reference) else nearest,
            control_does=describe_difference(runs[control], run) if control else "",
            reference=reference,
        )
    return {name: pairing._replace(is_control=name in only_controls) for name, pairing in pairings.items()}


def compare_with_controls(
    outcomes: Sequence[JointComparison],
    pairings: Mapping[str, Pairing],
    counted: Counted,
    split: str,
    base: str,
    metric: str,
    scored: Sequence[Run],
) -> Iterator[ControlTest]:
    """Yield the tests against the controls. A comparison that is among `outcomes` keeps its verdict.

    Args:
        scored: The runs that have only scored the initial weights.
    """
    pairs = [(name, str(pairing.control)) for name, pairing in pairings.items() if pairing.needs_test]
    known = {(test["variant"], test["against"]): test for test in outcomes if test["split"] == split}
    untested = pair_variants([pair for pair in pairs if pair not in known], split, counted)
    for test in (
        *(known[pair] for pair in pairs if pair in known),
        *compare_jointly(untested, split, metric),
    ):
        variant = test["variant"]
        others = {other: outcome for (name, other), outcome in known.items() if name == variant}
        runs = [run for name in {variant, test["against"], *others} for run in counted[name].values()]
        metrics = {METRIC, *(change["metric"] for change in test["changes"])}
        obstacle = conclusion = ""
        remark = test["remark"]
        pairs_of_runs = pair_runs(counted, variant, test["against"])
        if any(list_idle_terms(control, run, split) for run, control in pairs_of_runs):
            obstacle = f"because the loss of its control {quoted(test['against'])} never acted"
            conclusion = "but that shows nothing about the labels, because the control's loss never acted"
            remark = "; ".join(filter(None, [remark, f"the loss of {quoted(test['against'])} never acted"]))
        elif test["idle_terms"] or not any(change["interval"] for change in test["changes"]):
            obstacle = _describe_untested(test["against"])
        # A harmed run is easy to beat, and the seeds that survive look good.
        elif not all(map(_has_all_runs, (test, *others.values()))):
            obstacle = "because some runs are not healthy or are missing"
        elif any(_ends_above_rise(run, split, metrics, scored) for run in runs):
            obstacle = "because the error of some runs has risen and stayed high"
        elif not {pairings[variant].reference, base} <= others.keys():
            obstacle = "without a comparison with its reference and the base"
        claim: Claim
        claim, conclusion = ("undecided", conclusion) if obstacle else _find_claim(test, others.values())
        does = pairings[variant].control_does
        yield ControlTest(
            {**test, "remark": remark, "claim": claim, "control_does": does}, obstacle, conclusion
        )


def _describe_untested(control: str | None) -> str:
    return (
        f"without a test against its control {quoted(control)}"
        if control
        else "without a control that uses none"
    )


def _has_all_runs(test: JointComparison) -> bool:
    """Return whether every seed of the smaller plan is compared, and no run is broken or doubtful here."""
    planned = min(map(len, test["run_outcomes"].values()), default=test["seeds"])
    return not test["remark"] and planned == test["seeds"]


def _find_claim(test: JointComparison, others: Collection[JointComparison]) -> tuple[Claim, str]:
    """Return what a test shows, and its words. The labels help without reservation only if all metrics gain.

    A gain must also hold against the `others`, because a control that does harm is easy to beat.
    """
    if not test["better_in"]:
        if test["worse_in"]:
            return "worse", "so the labels do harm"
        return "undecided", "so no effect of the labels is shown"
    gains = [metric for metric in test["better_in"] if all(metric in other["better_in"] for other in others)]
    if not gains:
        if test["worse_in"]:
            return "trade", "so the labels trade one error for another"
        return "no gain", "but that alone earns the labels no credit"
    places = list_words([name_place(metric, test["changes"]) for metric in gains])
    if any(each["worse_in"] for each in (test, *others)):
        return "trade", f"so the gain {places} comes from the labels"
    if len(gains) < len(test["changes"]):
        return "partly better", f"so the labels help {places}"
    return "better", "so the labels help"


def _ends_above_rise(run: Run, split: str, metrics: Collection[str], scored: Sequence[Run]) -> bool:
    """Return whether a run has got worse on any set, or is still above a large rise in a compared curve."""
    for outcome in run._variant_outcomes or ():
        curves = outcome["curves"]
        # Other data has no curve, so the run's own validations stand in for it.
        is_high = split not in curves and any(curve["stays_high"] for curve in curves.values())
        if is_high or find_worsened(outcome):
            return True
    whole = from_start(run.whole, split, scored)
    for metric in metrics:
        steps, values = whole.curve(split, metric)
        steps = steps[np.isfinite(values)]
        values = values[np.isfinite(values)]
        if (known := definition(metric)) and known.better == "higher":
            values = 100 - (100 * values if known.unit == "fraction" else values)
        if stays_high(Curve(steps.tolist(), values.tolist())):
            return True
    return False


def describe_labels(
    results: Sequence[JointComparison], pairings: Mapping[str, Pairing], tests: Sequence[ControlTest]
) -> dict[tuple[str, str, str], str]:
    """Return the clause on labels with which a row ends, by its variant, its reference and its set."""
    obstacles = {(test.result["variant"], test.result["split"]): test.obstacle for test in tests}
    endings = {}
    for result in results:
        variant, split = result["variant"], result["split"]
        pairing = pairings[variant]
        needs_control = pairing.needs_test or (pairing.changes_labels and pairing.control is None)
        obstacle = obstacles.get(
            (variant, split), _describe_untested(pairing.control or pairing.untested_control)
        )
        if needs_control and result["better_in"] and obstacle:
            ending = f"but the gain cannot be credited to the labels {obstacle}"
            endings[variant, result["against"], split] = ending
    for result, _, conclusion in tests:
        if conclusion:
            endings[result["variant"], result["against"], result["split"]] = conclusion
    return endings
