"""Compare each variant with its control, and state what that shows about labels."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

from semraft.results.analysis.controls import changes_labels, find_control
from semraft.results.analysis.further_tests import compare_pairs
from semraft.results.analysis.joint_tests import JointTest
from semraft.results.analysis.records import Claim, ControlResult, Reason
from semraft.results.analysis.variants import Counted
from semraft.results.analysis.wording import describe_control, describe_difference, terms_of

Obstacle = Reason | Literal["no-base"]
"""What keeps the test against a control from showing anything about the labels."""

NO_CREDIT: dict[Obstacle | None, str] = {
    "broken-runs": "because not all runs are sound",
    "no-base": "without a comparison with its reference and the base",
}
"""The words for the obstacles that need not lie in the control."""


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
    reference: str


@dataclass(frozen=True, slots=True)
class ControlTest:
    """A variant's outcomes against its control, its reference and the base, on one validation set."""

    against_others: tuple[JointTest, ...]
    against_control: JointTest
    control_does: str
    lacks_base: bool
    """Whether `against_others` lacks the reference or the base."""

    @property
    def gains(self) -> list[str]:
        """The metrics in which the variant beats all of them. A control that does harm is easy to beat."""
        return [
            metric
            for metric in self.against_control.metrics("better")
            if all(metric in other.metrics("better") for other in self.against_others)
        ]

    @property
    def obstacle(self) -> Obstacle | None:
        """The obstacle, if any. A run that broke is easy to beat, and the seeds that survive look good."""
        test = self.against_control
        if test.idle_terms:
            return "idle-loss"
        if not test.has_interval:
            return test.deciding["reason"]
        if test.state == "worse":
            return None
        if not all(outcome.is_sound for outcome in (test, *self.against_others)):
            return "broken-runs"
        return "no-base" if self.lacks_base else None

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
        """State the claim as the last clause of its row."""
        test = self.against_control
        match self.claim:
            case "better":
                return "so the labels help"
            case "partly better":
                return f"so the labels help {test.places(self.gains)}"
            case "trade" if self.gains:
                return f"so the gain {test.places(self.gains)} comes from the labels"
            case "trade":
                return "so the labels trade one error for another"
            case "no gain":
                return "but that alone earns the labels no credit"
            case "worse":
                return "so the labels do harm"
            case "undecided":
                return "so no effect of the labels is shown"

    def to_json(self) -> ControlResult:
        """Return the test's entry in the summary: the comparison in the deciding metric, and the outcome."""
        test = self.against_control
        return {**test.deciding, **test.to_json(), "claim": self.claim, "control_does": self.control_does}


def pair_with_controls(references: Mapping[str, str], counted: Counted, base: str) -> dict[str, Pairing]:
    """Return the pairing of each variant whose reference has a run, judged by the runs of one seed."""
    pairings = {}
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
        is_plain_base = control == reference and terms_of(other) == terms_of(runs.get(base, other))
        pairings[name] = Pairing(
            differs=f"It {describe_difference(run, other)}.",
            changes_labels=has_labels,
            control=control,
            needs_test=control not in (None, base) and not is_plain_base,
            partial_control=None if nearest in (control, reference) else nearest,
            control_does=describe_control(runs[control], run) if control else "",
            reference=reference,
        )
    return pairings


def compare_with_controls(
    outcomes: Sequence[JointTest],
    pairings: Mapping[str, Pairing],
    counted: Counted,
    split: str,
    base: str,
    metric: str,
    weighted: Sequence[str],
) -> Iterator[ControlTest]:
    """Yield the tests against the controls. A comparison that is among `outcomes` keeps its verdict."""
    pairs = [(name, str(pairing.control)) for name, pairing in pairings.items() if pairing.needs_test]
    known = {(outcome.variant, outcome.against): outcome for outcome in outcomes if outcome.split == split}
    new_outcomes = compare_pairs(
        [pair for pair in pairs if pair not in known], split, counted, metric, weighted
    )
    for test in (*(known[pair] for pair in pairs if pair in known), *new_outcomes):
        pairing = pairings[test.variant]
        others = tuple(outcome for outcome in known.values() if outcome.variant == test.variant)
        lacks_base = any((test.variant, name) not in known for name in (pairing.reference, base))
        yield ControlTest(others, test, pairing.control_does, lacks_base)


def describe_labels(
    results: Sequence[JointTest], pairings: Mapping[str, Pairing], tests: Sequence[ControlTest]
) -> dict[tuple[str, str, str], str]:
    """Return the clause on labels with which a row ends, by its variant, its reference and its set."""
    by_variant = {(test.against_control.variant, test.against_control.split): test for test in tests}
    endings = {}
    for result in results:
        pairing, test = pairings[result.variant], by_variant.get((result.variant, result.split))
        needs_control = pairing.needs_test or (pairing.changes_labels and pairing.control is None)
        if needs_control and result.metrics("better") and not (test and test.is_conclusive):
            cause = NO_CREDIT.get(test.obstacle if test else None, "without a tested control")
            endings[result.variant, result.against, result.split] = (
                f"but the gain cannot be credited to the labels {cause}"
            )
    for (variant, split), test in by_variant.items():
        if test.is_conclusive:
            endings[variant, test.against_control.against, split] = test.describe_claim()
    return endings
