"""Compare each variant with its control, and state what that shows about labels."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from semraft.results.analysis.conclusion import OUTCOMES, quoted
from semraft.results.analysis.controls import changes_labels, find_control
from semraft.results.analysis.further_outcomes import compare_pairs
from semraft.results.analysis.outcome import Outcome
from semraft.results.analysis.records import Claim, ControlResult, Reason
from semraft.results.analysis.variants import Counted
from semraft.results.analysis.wording import describe_control, describe_difference, terms_of


class Pairing(NamedTuple):
    """How a variant differs from its reference, and which variant repeats it without labels."""

    differs: str
    changes_labels: bool
    control: str | None
    needs_test: bool
    """Whether there is a control that is not simply the base."""
    partial_control: str | None
    """The variant that lacks only the labels that this one adds to its reference, but uses other labels."""
    control_does: str


@dataclass(frozen=True, slots=True)
class ControlTest:
    """A variant's outcomes against its control, its reference and the base, on one validation set."""

    against_others: tuple[Outcome, ...]
    against_control: Outcome
    control_does: str

    @property
    def gains(self) -> list[str]:
        """The metrics in which the variant beats all of them. A control that does harm is easy to beat."""
        return [
            metric
            for metric in self.against_control.metrics("better")
            if all(metric in other.metrics("better") for other in self.against_others)
        ]

    @property
    def obstacle(self) -> Reason | None:
        """What keeps the test from showing anything about the labels. A run that broke is easy to beat."""
        test = self.against_control
        if test.idle_terms:
            return "idle-loss"
        if not test.has_interval:
            return test.deciding["reason"]
        has_broken_runs = any(outcome.broken_runs for outcome in (test, *self.against_others))
        return "broken-runs" if has_broken_runs and test.state != "worse" else None

    @property
    def is_conclusive(self) -> bool:
        """Whether there is no `obstacle`."""
        return self.obstacle is None

    @property
    def claim(self) -> Claim:
        """What the test shows. The labels help without reservation only if every metric gains."""
        test = self.against_control
        if not self.is_conclusive:
            return "undecided"
        if test.state == "trade":
            return "trade"
        if not test.metrics("better"):
            return "worse" if test.metrics("worse") else "undecided"
        if not self.gains:
            return "no gain"
        if any(other.metrics("worse") for other in self.against_others):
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
            case "trade" if self.gains:
                return f"the gain {test.places(self.gains)} comes from the labels"
            case "trade":
                return "the labels trade one error for another"
            case "no gain":
                return "the labels get no credit, because beating the control is not enough"
            case "worse":
                return "the labels do harm"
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
        # A control may lack this seed.
        runs = {other: group.get(seed) or group[min(group)] for other, group in counted.items()}
        run, other = runs[name], runs[reference]
        has_labels = changes_labels(run, other)
        candidates = {reference: other} | runs
        control = find_control(run, None, candidates) if has_labels else None
        nearest = find_control(run, other, candidates) if has_labels else None
        is_plain_base = control == reference and terms_of(other) == terms_of(runs.get(base, other))
        pairings[name] = Pairing(
            differs=f"It {describe_difference(run, other)}.",
            changes_labels=has_labels,
            control=control,
            needs_test=control not in (None, base) and not is_plain_base,
            partial_control=None if nearest in (control, reference) else nearest,
            control_does=describe_control(runs[control], run) if control else "",
        )
    return pairings


def compare_with_controls(
    outcomes: Sequence[Outcome],
    pairings: Mapping[str, Pairing],
    counted: Counted,
    metric: str,
    weighted: Sequence[str],
) -> Iterator[ControlTest]:
    """Yield the tests against the controls. A comparison that is among `outcomes` keeps its verdict."""
    pairs = [(name, str(pairing.control)) for name, pairing in pairings.items() if pairing.needs_test]
    for split in dict.fromkeys(outcome.split for outcome in outcomes):
        known = {
            (outcome.variant, outcome.against): outcome for outcome in outcomes if outcome.split == split
        }
        compared = {name for name, _ in known}
        new_pairs = [pair for pair in pairs if pair not in known and pair[0] in compared]
        new_outcomes = compare_pairs(new_pairs, split, counted, metric, weighted)
        for test in (*(known[pair] for pair in pairs if pair in known), *new_outcomes):
            variant_outcomes = tuple(outcome for outcome in known.values() if outcome.variant == test.variant)
            yield ControlTest(variant_outcomes, test, pairings[test.variant].control_does)


def describe_labels(outcome: Outcome, pairing: Pairing, tests: Sequence[ControlTest]) -> str:
    """State what a variant's outcome shows about labels. Return "" if there is nothing to add to it."""
    subject = f"{quoted(outcome.variant)} on {outcome.split}"
    no_credit = f"A gain of {subject} cannot be credited to the labels"
    if pairing.changes_labels and pairing.control is None:
        return f"{no_credit}: no variant repeats it without any labels."
    if not pairing.needs_test:
        return ""
    test = next(
        (test for test in tests if any(candidate is outcome for candidate in test.against_others)), None
    )
    if test is None:
        return f"{no_credit}: it cannot be compared with its control {quoted(str(pairing.control))}."
    comparison = test.against_control
    if test.obstacle:
        lack = OUTCOMES[test.obstacle]
        return f"{no_credit}: its control {quoted(comparison.against)} does not test them ({lack})."
    return f"For {subject}, {test.describe_claim()}: {comparison.statement}. The control {test.control_does}."
