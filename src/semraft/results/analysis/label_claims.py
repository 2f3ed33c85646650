"""Compare each variant with its control, and state what that shows about labels."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import NamedTuple

from semraft.results.analysis.comparability import pair_runs
from semraft.results.analysis.conclusion import OUTCOMES, capitalize, judged, quoted
from semraft.results.analysis.controls import changes_labels, find_control
from semraft.results.analysis.outcome import Outcome, answer_metrics, find_outcomes
from semraft.results.analysis.paired_effects import compare_variant
from semraft.results.analysis.records import Claim, ControlResult, Effect
from semraft.results.analysis.variants import Counted
from semraft.results.analysis.wording import describe_control, describe_difference, terms_of


class Pairing(NamedTuple):
    """How a variant differs from its reference, and which variant repeats it without labels."""

    differs: str
    changes_labels: bool
    control: str | None
    needs_test: bool
    """Whether there is a control, and the variant's own result is not already the comparison with it."""
    control_does: str


@dataclass(frozen=True, slots=True)
class ControlTest:
    """A variant's outcomes against its reference and against its control, on one validation set."""

    against_reference: Outcome
    against_control: Outcome
    control_does: str

    @property
    def gains(self) -> list[str]:
        """The metrics in which the variant beats both. A control that does harm is easy to beat."""
        over_reference = self.against_reference.metrics("better")
        return [metric for metric in self.against_control.metrics("better") if metric in over_reference]

    @property
    def claim(self) -> Claim:
        """What the test shows. The labels help without reservation only if every metric gains."""
        test = self.against_control
        if test.state == "trade":
            return "trade"
        if not test.metrics("better"):
            return "worse" if test.metrics("worse") else "undecided"
        if not self.gains:
            return "no gain"
        if self.against_reference.state == "trade":
            return "trade"
        return "better" if len(self.gains) == len(test.changes) else "partly better"

    def describe_claim(self) -> str:
        """State the claim as a clause."""
        test = self.against_control
        match self.claim:
            case "better":
                return "the labels help"
            case "partly better":
                return f"the labels help {test.places(self.gains)}"
            case "trade":
                return "the labels trade one error for another"
            case "no gain":
                return "the labels improve on the control, but no overall gain is shown"
            case "worse":
                where = "" if test.is_uniform else f" {test.places(test.metrics('worse'))}"
                return f"the labels do harm{where}"
            case "undecided":
                return "no effect of the labels is shown"

    def to_json(self) -> ControlResult:
        """Return the test's entry in the summary: the comparison in the deciding metric, and the outcome."""
        test = self.against_control
        return {**test.deciding, **test.to_json(), "claim": self.claim, "control_does": self.control_does}


def pair_with_controls(outcomes: Sequence[Outcome], counted: Counted, base: str) -> dict[str, Pairing]:
    """Return the pairing of each variant, judged by the runs of one seed."""
    pairings = {}
    for name, reference in dict.fromkeys((outcome.variant, outcome.against) for outcome in outcomes):
        seed = min(counted[name].keys() & counted[reference].keys())
        runs = {other: group[seed] for other, group in counted.items() if seed in group}
        run, other = runs[name], runs[reference]
        has_labels = changes_labels(run, other)
        control = find_control(run, other, {reference: other} | runs) if has_labels else None
        is_plain_base = control == reference and terms_of(other) == terms_of(runs.get(base, other))
        needs_test = control is not None and not is_plain_base
        pairings[name] = Pairing(
            differs=f"It {describe_difference(run, other)}.",
            changes_labels=has_labels,
            control=control,
            needs_test=needs_test,
            control_does=describe_control(runs[control], run) if control else "",
        )
    return pairings


def compare_with_controls(
    outcomes: Sequence[Outcome], pairings: Mapping[str, Pairing], counted: Counted, weighted: Sequence[str]
) -> Iterator[ControlTest]:
    """Yield the tests against the controls. Those of one validation set are corrected together."""
    groups: dict[tuple[str, str], dict[str, Outcome]] = {}
    for outcome in outcomes:
        if pairings[outcome.variant].needs_test:
            groups.setdefault((outcome.split, outcome.deciding["metric"]), {})[outcome.variant] = outcome
    for (split, metric), own in groups.items():
        metrics = list(dict.fromkeys([*answer_metrics(metric), *weighted]))
        found = (_compare(name, str(pairings[name].control), split, metrics, counted) for name in own)
        for test in find_outcomes(judged(list(chain(*found)), metric), metric, weighted):
            yield ControlTest(own[test.variant], test, pairings[test.variant].control_does)


def _compare(
    name: str, control: str, split: str, metrics: Sequence[str], counted: Counted
) -> Iterator[Effect]:
    return compare_variant(name, control, split, pair_runs(counted, name, control), metrics)


def describe_labels(
    outcome: Outcome, pairing: Pairing, tests: Sequence[ControlTest], outcomes: Sequence[Outcome]
) -> str:
    """State what a variant's outcome shows about labels. Return "" if there is nothing to add to it."""
    no_credit = f"A gain of {quoted(outcome.variant)} cannot be credited to the labels"
    if pairing.changes_labels and pairing.control is None:
        return f"{no_credit}: no variant repeats it without them."
    test = next((test for test in tests if test.against_reference is outcome), None)
    if test is None:
        return ""
    own = test.against_control
    if not own.has_interval:
        lack = OUTCOMES[str(own.deciding["reason"])]
        return f"{no_credit}: the test against {quoted(own.against)} has {lack}."
    claim = test.describe_claim()
    if any(_explains_gain(other, own) for other in outcomes):
        claim = f"the control {quoted(own.against)} explains the gain, not the labels"
    return f"{capitalize(claim)}: {own.statement}. The control {test.control_does}."


def _explains_gain(other: Outcome, test: Outcome) -> bool:
    """Return whether `other` is the gain of the test's control, and the labels add less than that."""
    is_gain_of_control = (other.variant, other.split, other.state) == (test.against, test.split, "better")
    if not is_gain_of_control or test.metrics("better"):
        return False
    return test.state == "worse" or abs(test.deciding["difference"]) < abs(other.deciding["difference"])
