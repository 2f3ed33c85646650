"""Find the control that isolates the effect of labels, and state what the comparison with it shows.

A variant's control keeps everything that the variant does without labels. V1 still smooths the flow if all
pixels have one class, so its control is V1 with `labels=none`. A term that warps the labels then does
nothing, so its control is the run without that term.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from semraft.analysis.conclusion import OUTCOMES, describe_change, judged
from semraft.analysis.paired_effects import compare_variant
from semraft.analysis.runs import Run
from semraft.analysis.variants import Counted, differences
from semraft.analysis.wording import HEAD_SETTINGS, describe_difference, heads_of, terms_of
from semraft.config.run import DECODERS, OCCLUSION_HEADS
from semraft.config.term import LABEL_TERMS, ONLY_LABEL_TERMS, WITHOUT_CLASSES

LABEL_CLAIMS = {
    "better": "The labels help",
    "no gain": "The labels improve on the control, but no overall gain is shown",
    "worse": "The labels do harm",
    "undecided": "No effect of the labels is shown",
}
"""What each outcome of the comparison with a control means."""


def explain_results(results: Sequence[dict[str, Any]], counted: Counted, base: str) -> list[dict[str, Any]]:
    """Add to each result what differs and what it shows about labels. Return the tests against controls."""
    tested: dict[str, list[tuple[dict[str, Any], dict[str, Any]]]] = {}
    for result in results:
        name, split, reference = result["variant"], result["split"], result["against"]
        seed = min(counted[name].keys() & counted[reference].keys())
        same_seed = {other: group[seed] for other, group in counted.items() if seed in group}
        run, other = same_seed[name], same_seed[reference]
        result |= {"differs": f"It {describe_difference(run, other)}.", "control": None, "labels": ""}
        if not changes_labels(run, other):
            continue
        result["control"] = control = find_control(run, other, {reference: other} | same_seed)
        if control is None:
            result["labels"] = (
                f"A gain of {name} cannot be credited to the labels: no variant repeats it without them."
            )
        elif control != reference or terms_of(other) != terms_of(same_seed.get(base, other)):
            pairs = [(own, counted[control][k]) for k, own in counted[name].items() if k in counted[control]]
            for entry in compare_variant(name, control, split, pairs, [result["metric"]]):
                tested.setdefault(split, []).append((result, entry))
    gains = {(r["variant"], r["split"]): r["difference"] for r in results if r["state"] == "better"}
    for split, found in tested.items():
        judged([entry for _, entry in found])
        for result, entry in found:
            # A control that does harm is easy to beat, even for a term that does nothing.
            lacks_gain = entry["state"] == "better" and result["state"] != "better"
            entry["claim"] = "no gain" if lacks_gain else entry["state"]
            result["labels"] = describe_control(entry, gains.get((entry["against"], split)))
    return [entry for found in tested.values() for _, entry in found]


def changes_labels(run: Run, reference: Run) -> bool:
    """Return whether two runs use labels differently."""
    return _with_labels(run) != _with_labels(reference)


def find_control(run: Run, reference: Run, candidates: Mapping[str, Run]) -> str | None:
    """Return the candidate that uses labels as `reference` does, and equals `run` in everything else."""
    ignored = {"recipe", "loss.terms", "model.heads", "model.backbone", "model.conditioning"}
    ignored |= HEAD_SETTINGS
    for name, other in candidates.items():
        fields = differences([run, other]).keys() - ignored
        if not (changes_labels(other, reference) or fields) and _equal_without_labels(run, other):
            return name
    return None


def describe_control(comparison: dict[str, Any], control_gain: float | None) -> str:
    """State what a variant's comparison with its control shows about labels.

    `control_gain` is the control's difference from its own reference, if it is significantly better.
    """
    variant, control, state = (comparison[name] for name in ("variant", "against", "state"))
    if not comparison["interval"]:
        why = OUTCOMES[comparison["reason"]]
        return f"A gain of {variant} cannot be credited to the labels: the test against {control} has {why}."
    relation = f"is {state} than" if state != "undecided" else "shows no significant difference from"
    claim = LABEL_CLAIMS[comparison["claim"]]
    is_minor = state == "worse" or abs(comparison["difference"]) < abs(control_gain or 0)
    if control_gain and state != "better" and is_minor:
        claim = f"The control {control} explains the gain, not the labels"
    change = describe_change(comparison)
    return f"{claim}: {variant} {relation} {control}, which differs only in the labels ({change})."


def _is_label_term(run: Run, name: str) -> bool:
    """Return whether a term is computed from labels. A run records this for the terms of its plugins."""
    reads_labels = name in LABEL_TERMS or name in run.environment.get("label_terms", ())
    return reads_labels and terms_of(run)[name].get("labels") != "none"


def _label_options(term: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options by which a term selects its pixels with labels."""
    by_labels = {
        "where": term.get("where", "all") not in WITHOUT_CLASSES,
        "mask": term.get("mask") == "same-label" and term.get("labels") != "none",
    }
    return {name: term[name] for name, is_used in by_labels.items() if is_used}


def _with_labels(run: Run) -> tuple[Any, ...]:
    """Return the settings of a run that use labels."""
    terms = {n: t if _is_label_term(run, n) else _label_options(t) for n, t in terms_of(run).items()}
    decoders = [head for head in heads_of(run) if head in DECODERS]
    used = {name: term for name, term in terms.items() if term}
    return used, decoders, run.config.get("model.conditioning")


def _equal_without_labels(one: Run, two: Run) -> bool:
    """Return whether two runs would have the same terms and heads if all pixels had one class."""
    first, second = (
        {name: term for name, term in terms_of(run).items() if name not in ONLY_LABEL_TERMS}
        for run in (one, two)
    )
    heads = [[head for head in heads_of(run) if head in OCCLUSION_HEADS] for run in (one, two)]
    if first.keys() != second.keys() or heads[0] != heads[1]:
        return False
    for name, term in first.items():
        other = second[name]
        ignored = dict.fromkeys(["labels", "boundary", *_label_options(term), *_label_options(other)])
        if not {term.get("mask"), other.get("mask")} <= {"auto", "none", "same-label"}:
            ignored.pop("mask", None)  # An occlusion mask removes pixels even without labels.
        if term | ignored != other | ignored:
            return False
    return True
