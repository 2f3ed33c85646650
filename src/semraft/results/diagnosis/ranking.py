"""Ranking of the possible causes of a failed run by the evidence for and against each of them.

Violated invariants come first. The other causes are sorted by the number of supporting facts minus the number
of contradicting facts. The result is an order, not a probability.
"""

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from semraft.results.diagnosis import evidence
from semraft.results.diagnosis.causes import CAUSES, experiment
from semraft.results.diagnosis.evidence import Fact
from semraft.results.diagnosis.record import Record
from semraft.results.diagnosis.run_diff import Comparison
from semraft.results.diagnosis.symptoms import LEARNT_FRAC, MIN_LINES, Finding, last_healthy_step
from semraft.results.diagnosis.upsampling import COLLAPSE, INITIAL_WEIGHTS, SATURATED
from semraft.results.diagnosis.upsampling_checks import is_harmless_runaway
from semraft.results.diagnosis.verdict import Verdict
from semraft.results.diagnosis.zero_flow import zero_flow_curves
from semraft.runs.evidence import DIVERGENCE
from semraft.runs.outcome import BROKEN
from semraft.runs.schema import TRAIN_SUFFIX


@dataclass(frozen=True, kw_only=True, slots=True)
class RankedCause:
    """A cause with its evidence.

    The cause is ruled out if all evidence is against it. It is unchecked if there is no evidence at all.
    """

    name: str
    means: str
    evidence_for: tuple[str, ...]
    evidence_against: tuple[str, ...]
    experiment: str
    """A shell command that tests the cause."""
    settles: str
    """A sentence that explains how to interpret the result of the command."""
    is_broken: bool = False
    """Whether the run violates the invariant that detects this cause."""
    term: str = ""
    """The loss term that the cause refers to."""

    @property
    def title(self) -> str:
        """The name of the cause for display, with its loss term."""
        return self.name.replace("-", " ") + (f" ({self.term})" if self.term else "")

    @property
    def weight(self) -> str:
        """The strength of the evidence, as text."""
        if self.is_broken:
            return "found by a check"
        return f"{len(self.evidence_for)} for, {len(self.evidence_against)} against"


def ranked_causes(
    record: Record, verdict: Verdict, run: Path, against: Comparison | None = None
) -> tuple[RankedCause, ...]:
    """Rank all causes, with the most likely cause first and the unchecked causes last.

    Args:
        run: The run directory, which the suggested commands refer to.
        against: The comparison with a healthy run.
    """
    is_explained = verdict.collapse is not None and _timing(record, verdict.collapse, verdict).supports

    def ranked(name: str, facts: Iterable[Fact], term: str = "", is_broken: bool = False) -> RankedCause:
        known = list(facts)
        if is_explained and not is_broken and name != "dead-term" and any(fact.supports for fact in known):
            known = [Fact("the collapse of the upsampling explains the symptoms", False)]
        if against and any(fact.supports for fact in known):
            known += _comparison_facts(name, against, term)
        command, settles = experiment(name, record, run, term)
        return RankedCause(
            name=name,
            means=CAUSES[name].means,
            evidence_for=tuple(fact.text for fact in known if fact.supports),
            evidence_against=tuple(fact.text for fact in known if not fact.supports),
            experiment=command,
            settles=settles,
            is_broken=is_broken,
            term=term,
        )

    def likelihood(cause: RankedCause) -> tuple[bool, bool, bool, float, bool]:
        # Oversized updates also violate invariants: for example, they make the correlations overflow.
        explains_all = cause.name == "rate-too-high" and bool(verdict.symptoms_named("oversized-updates"))
        pro, contra = len(cause.evidence_for), len(cause.evidence_against)
        if cause.name == COLLAPSE and cause.is_broken and verdict.causes[0].name != COLLAPSE:
            return False, verdict.collapse is not None, True, -math.inf, False  # It is the last of its kind.
        return explains_all, cause.is_broken, pro > 0, pro - contra if pro else 0, contra > 0

    causes = [ranked(*parts) for parts in (*_invariants(record, verdict), *_terms(record, verdict))]
    others = _of_heads if record.config.model.has_frozen_flow else _others
    causes += [ranked(name, facts) for name, facts in others(record, verdict).items()]
    return tuple(sorted(causes, key=likelihood, reverse=True))


def _invariants(record: Record, verdict: Verdict) -> Iterator[tuple[str, list[Fact], str, bool]]:
    violations = {finding.name: finding for finding in verdict.causes}
    for name, cause in CAUSES.items():
        if cause.check is None:
            continue
        if violation := violations.get(name):
            yield name, [Fact(violation.evidence, True), _timing(record, violation, verdict)], "", True
        else:
            holds = cause.check(record)
            is_clear = holds and holds.is_conclusive and holds.first_step is None
            yield name, [Fact(holds.text, False)] if holds and is_clear else [], "", False


def _timing(record: Record, cause: Finding, verdict: Verdict) -> Fact:
    """Check whether the first symptom appeared at the same time as a cause or much earlier."""
    if not verdict.symptoms:
        return Fact("the errors show no symptom so far", False)
    if is_harmless_runaway(record, cause.name):
        return Fact("the weights have not sharpened, so the rising logits explain no symptom", False)
    first = verdict.symptoms[0]
    absent_at = cause.first_step - 1
    if cause.term:  # Its gradient is measured rarely, and may have grown since the previous measurement.
        absent_at = int(record.health.between(0, absent_at).steps.max(initial=0))
    # Symptoms are detected over windows, so only a much earlier symptom is evidence against a cause.
    early = len(record.pulse.between(first.first_step, absent_at).steps) > MIN_LINES
    name, when = first.name.replace("-", " "), "long before" if early else "close enough to"
    text = f"the first symptom ({name}) appears at step {first.first_step}"
    return Fact(f"{text}, {when} the start of this cause at step {cause.first_step}", not early)


def _terms(record: Record, verdict: Verdict) -> Iterator[tuple[str, list[Fact], str, bool]]:
    """Collect the evidence that a loss term is weighted too heavily, is biased, or has no effect."""
    by_term: dict[str, dict[str, Finding]] = {term.name: {} for term in record.config.loss.terms}
    for finding in (*verdict.causes, *verdict.symptoms):
        if finding.term:
            by_term.setdefault(finding.term, {})[finding.name] = finding
    for term, findings in by_term.items():
        agreement = evidence.agreement(record, term)
        dead = findings.get("dead-term")
        cause = findings.get("term-too-heavy") or findings.get("term-biased")
        # A term that has flattened the flow has reached its minimum, where it has no gradient either.
        if dead and "term-too-heavy" not in findings:
            yield "dead-term", [Fact(dead.evidence, True)], term, False
        if cause:
            # The finding already states the term's gradient fraction and its value on the ground truth.
            facts = [Fact(cause.evidence, True), _timing(record, cause, verdict)]
            yield cause.name, [*facts, *agreement, *evidence.lengths(record, cause.first_step)], term, True
        elif dead:
            continue
        elif term == "temporal-consistency" and (collapsed := verdict.symptoms_named("head-collapse")):
            rewarded = Fact("a single class has the lowest temporal loss", True)
            yield "term-too-heavy", [*_facts_of(collapsed), rewarded], term, False
        elif record.lacks_ground_truth:  # There is no flow loss to compare the term with.
            yield "term-too-heavy", [], term, False
        else:
            heavy = list(evidence.share(record, term))
            if verdict.outcome.kind in BROKEN and any(fact.supports for fact in evidence.floor(record, term)):
                heavy += evidence.loss_share(record, term)
            facts = [Fact(finding.evidence, True) for finding in findings.values()]
            dominates = bool(verdict.symptoms) and any(fact.supports for fact in heavy)
            facts += [*heavy, *evidence.floor(record, term), *agreement]
            yield "term-too-heavy", _if(bool(findings) or dominates, facts), term, False


def _others(record: Record, verdict: Verdict) -> dict[str, list[Fact]]:
    """Collect the evidence on the causes that have no invariant. Only a symptom can support such a cause."""

    seen = verdict.symptoms_named
    unstable = seen("spike", "worsening", "refinement-collapse", "non-finite", "oversized-updates")
    unstable = unstable or seen(DIVERGENCE)
    undone, worse = seen("refinements-undone"), seen("validation-worsening", "worse-than-start")
    # A worse error on training pairs shows neither overfitting nor other data.
    worse = [symptom for symptom in worse if not _split_of(symptom).endswith(TRAIN_SUFFIX)]
    above_floor = seen("no-better-than-zero-flow")
    iterations = list(evidence.stable_iterations(record))
    if undone:
        trained, validated = record.config.num_updates, record.config.validation_updates
        text = f"training uses {trained} iterations and validation uses {validated}"
        iterations = [*_facts_of(undone), Fact(text, validated > trained)]
    stable = [] if above_floor else list(evidence.stable_validations(record))
    failed = worse or [
        symptom
        for symptom in above_floor
        if (split := _split_of(symptom)) in record.validation and not _is_in_domain(record, split)
    ]
    onset = next((symptom.first_step for symptom in unstable if symptom.name != "oversized-updates"), None)
    recovery = list(evidence.recovery(record, onset))
    if verdict.outcome.knows_training and (seen(DIVERGENCE) or verdict.outcome.kind == "collapsed"):
        worse = failed = []
        stable = recovery = [Fact("the run fails on its fixed training pairs too", False)]
    return {
        "rate-too-high": _rate_too_high(record, verdict, unstable, [*seen("worse-than-start"), *above_floor]),
        "too-little-training": _too_little_training(record, above_floor, unstable),
        "hasty-start": _facts_of(seen("inactive-context")) or list(evidence.active_context(record)),
        "hard-batches": recovery,
        "half-precision": _if(bool(unstable), evidence.numeric_precision(record)),
        "overfitting": list(_overfitting(record, worse)) if worse else stable,
        "validation-differs": list(_differs(record, failed)) if failed else stable,
        "too-few-refinements": iterations,
    }


def _of_heads(record: Record, verdict: Verdict) -> dict[str, list[Fact]]:
    """Collect the evidence on the causes without an invariant, for a run that trains only its heads."""
    seen = verdict.symptoms_named
    unstable = seen("non-finite", "head-collapse")
    return {
        "rate-too-high": _facts_of(unstable),
        "half-precision": _if(bool(seen("non-finite")), evidence.numeric_precision(record)),
        "overfitting": [] if unstable else _facts_of(seen("head-worsening")),
    }


def _rate_too_high(
    record: Record, verdict: Verdict, unstable: list[Finding], poor: list[Finding]
) -> list[Fact]:
    """Collect the evidence on the learning rate. A high rate is ruled out only if the run has learned.

    Args:
        unstable: The symptoms that point to a high rate directly.
        poor: The symptoms of a poor result, which point to the rate only if the updates are large.
    """
    if not any(cause.name in (COLLAPSE, INITIAL_WEIGHTS) for cause in verdict.causes):
        unstable = [*unstable, *verdict.symptoms_named(SATURATED)]
    if verdict.symptoms_named("oversized-updates"):  # It states the size, and applies from the first step on.
        return _facts_of([*unstable, *poor])
    size = list(evidence.update_size(record))
    steps = list(evidence.step_statistics(record, verdict.first_step))
    if unstable or (poor and any(fact.supports for fact in size)):
        return [*_facts_of([*unstable, *poor]), *size, *steps]
    learned = [] if poor else list(evidence.beats_zero_flow(record))
    return _if(False, [*learned, *size, *steps]) if learned else []


def _too_little_training(record: Record, above_floor: list[Finding], unstable: list[Finding]) -> list[Fact]:
    if not above_floor:
        return list(evidence.beats_zero_flow(record))
    if unstable:
        return []
    is_pretrained = bool(record.config.model.weights)
    start = Fact(
        f"the run started from {'pretrained' if is_pretrained else 'random'} weights", not is_pretrained
    )
    beaten = [Fact(curve.text(), False) for curve in zero_flow_curves(record) if curve.is_below(LEARNT_FRAC)]
    return beaten or [*_facts_of(above_floor), start]


OFTEN = 30.0
"""Number of epochs above which the network may memorize the training pairs."""


def _overfitting(record: Record, worse: list[Finding]) -> Iterator[Fact]:
    yield from _facts_of(worse)
    yield from evidence.training_since(record, last_healthy_step(worse[0]) + 1)
    data, optim = record.config.data, record.config.optim
    if pairs := data.train_pairs or (data.world.scenes if data.train == "world" else None):
        often = record.last_step * optim.batch / pairs
        yield Fact(f"{pairs} training pairs were seen {often:.3g} times each", often > OFTEN)


def _differs(record: Record, worse: list[Finding]) -> Iterator[Fact]:
    failing = set(map(_split_of, worse))
    in_domain = {split for split in failing if _is_in_domain(record, split)}
    for splits, text, supports in (
        (sorted(in_domain), "comes from a training dataset", False),
        (sorted(failing - in_domain), "does not come from a training dataset", True),
        ([split for split in record.validation if split not in failing], "does not show this symptom", True),
    ):
        yield from (Fact(f"{split} {text}", supports) for split in splits)
    yield from evidence.training_since(record, last_healthy_step(worse[0]) + 1)


def _is_in_domain(record: Record, split: str) -> bool:
    """Return whether a validation set comes from a training dataset."""
    return split.endswith(TRAIN_SUFFIX) or split.removesuffix("-val") in record.config.data.training_sets


def _split_of(symptom: Finding) -> str:
    """Return the name of the validation set that a validation symptom refers to."""
    return symptom.evidence.partition(":")[0]


def _if(suspected: bool, facts: Iterable[Fact]) -> list[Fact]:
    """Return the facts if a symptom points to the cause, or if they all contradict the cause.

    Mixed facts without a symptom neither make a cause likely nor rule it out.
    """
    facts = list(facts)
    return facts if suspected or not any(fact.supports for fact in facts) else []


def _facts_of(symptoms: Iterable[Finding]) -> list[Fact]:
    return [
        Fact(f"{symptom.name.replace('-', ' ')} since step {symptom.first_step}: {symptom.evidence}", True)
        for symptom in symptoms
    ]


def _comparison_facts(name: str, against: Comparison, term: str) -> Iterator[Fact]:
    """Yield the differences from a healthy run that are related to a cause."""
    related = CAUSES[name].quantities
    for field, (setting, healthy_setting) in against.settings.items():
        if field.startswith(related):
            yield Fact(f"{field} is {setting} here and {healthy_setting} in {against.name}", True)
    differences = [
        f"{earlier.quantity} (step {earlier.step})"
        for earlier in against.earlier
        if earlier.quantity.startswith(related)
        and (not term or not earlier.of_a_term or earlier.quantity.endswith(f"_{term}"))
    ]
    if differences:
        when = f" before the errors diverge at step {against.parted.step}" if against.parted else ""
        yield Fact(f"differences from {against.name}{when}: {', '.join(differences)}", True)
