"""Compare each variant with its control, and state what that shows about labels."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal, NamedTuple

import numpy as np

from semraft.results.analysis.conclusion import METRIC
from semraft.results.analysis.controls import changes_labels, find_control
from semraft.results.analysis.further_tests import compare_pairs
from semraft.results.analysis.initial import from_start
from semraft.results.analysis.joint_tests import JointTest
from semraft.results.analysis.records import Claim, ControlResult, Reason
from semraft.results.analysis.run_outcomes import find_worsened
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import Counted, definition, quoted
from semraft.results.analysis.wording import describe_control, describe_difference, terms_of
from semraft.runs.course import stays_high

Obstacle = Reason | Literal["no-base", "flawed-runs", "risen-error"]
"""What keeps the test against a control from showing anything about the labels."""

NO_CREDIT: dict[Obstacle | None, str] = {
    "flawed-runs": "because some runs are not sound or are missing",
    "risen-error": "because the error of some runs has risen and stayed high",
    "no-base": "without a comparison with its reference and the base",
}
"""The words for the obstacles that need not lie in the control."""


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


@dataclass(frozen=True, slots=True)
class ControlTest:
    """A variant's outcomes against its control, its reference and the base, on one validation set."""

    against_others: tuple[JointTest, ...]
    against_control: JointTest
    control_does: str
    lacks_base: bool
    """Whether `against_others` lacks the reference or the base."""
    has_risen_error: bool
    """Whether a run of any of these variants ends above a rise."""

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
        """The gate before every claim. A harmed run is easy to beat, and the seeds that survive look good."""
        test = self.against_control
        if test.idle_terms:
            return "idle-loss"
        if not test.has_interval:
            return test.deciding["reason"]
        if not all(each.has_all_runs for each in (test, *self.against_others)):
            return "flawed-runs"
        if self.has_risen_error:
            return "risen-error"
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


def pair_with_controls(
    references: Mapping[str, str], counted: Counted, base: str, planned: Mapping[str, Mapping[str, Any]]
) -> dict[str, Pairing]:
    """Return the pairing of each variant whose reference has a run, judged by the runs of one seed.

    Args:
        planned: The distinguishing settings of all variants of a study.
    """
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
        unfinished = {
            key: replace(run, config=run.config | dict(planned[key])) for key in planned if key not in runs
        }
        is_plain_base = control == reference and terms_of(other) == terms_of(runs.get(base, other))
        pairings[name] = Pairing(
            differs=f"It {describe_difference(run, other)}.",
            changes_labels=has_labels,
            control=control,
            untested_control=find_control(run, None, unfinished) if has_labels and not control else None,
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
    scored: Sequence[Run],
) -> Iterator[ControlTest]:
    """Yield the tests against the controls. A comparison that is among `outcomes` keeps its verdict.

    Args:
        scored: The runs that have only scored the initial weights.
    """
    pairs = [(name, str(pairing.control)) for name, pairing in pairings.items() if pairing.needs_test]
    known = {(outcome.variant, outcome.against): outcome for outcome in outcomes if outcome.split == split}
    new_outcomes = compare_pairs(
        [pair for pair in pairs if pair not in known], split, counted, metric, weighted
    )
    for test in (*(known[pair] for pair in pairs if pair in known), *new_outcomes):
        pairing = pairings[test.variant]
        others = tuple(outcome for outcome in known.values() if outcome.variant == test.variant)
        lacks_base = any((test.variant, name) not in known for name in (pairing.reference, base))
        names = {test.variant, test.against, *(other.against for other in others)}
        metrics = {METRIC, *(change["metric"] for change in test.changes)}
        has_risen_error = any(
            _ends_above_rise(run, split, metrics, scored) for name in names for run in counted[name].values()
        )
        yield ControlTest(others, test, pairing.control_does, lacks_base, has_risen_error)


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
        _, values = whole.curve(split, metric)
        values = values[np.isfinite(values)]
        if (known := definition(metric)) and known.better == "higher":
            values = 100 - (100 * values if known.unit == "fraction" else values)
        if stays_high(values.tolist()):
            return True
    return False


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
            control = pairing.control or pairing.untested_control
            untested = (
                f"a test against its control {quoted(control)}" if control else "a control without labels"
            )
            cause = NO_CREDIT.get(test.obstacle if test else None, f"without {untested}")
            endings[result.variant, result.against, result.split] = (
                f"but the gain cannot be credited to the labels {cause}"
            )
    for (variant, split), test in by_variant.items():
        if test.is_conclusive:
            endings[variant, test.against_control.against, split] = test.describe_claim()
    return endings
