"""Describe what differs between two variants, and find the control that isolates the effect of labels.

A variant that adds a label loss together with a photometric loss says nothing about labels. Its control is
the variant with the same settings, apart from those that use labels.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from semraft.analysis.conclusion import MAX_LISTED, describe_change, judged, list_words
from semraft.analysis.paired_effects import compare_variant
from semraft.analysis.runs import Run
from semraft.analysis.variants import Counted, differences, short_setting
from semraft.config.run import DECODERS, OCCLUSION_HEADS
from semraft.config.term import LABEL_TERMS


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
                f"The result of {name} cannot be credited to the labels: no variant differs from it only "
                "in the labels."
            )
        elif control != reference or _terms(other) != _terms(same_seed.get(base, other)):
            pairs = [(own, counted[control][k]) for k, own in counted[name].items() if k in counted[control]]
            for entry in compare_variant(name, control, split, pairs, [result["metric"]]):
                tested.setdefault(split, []).append((result, entry))
    gains = {(r["variant"], r["split"]): r["difference"] for r in results if r["state"] == "better"}
    for split, found in tested.items():
        judged([entry for _, entry in found])
        for result, entry in found:
            result["labels"] = describe_control(entry, gains.get((entry["against"], split)))
    return [entry for found in tested.values() for _, entry in found]


def describe_difference(run: Run, reference: Run) -> str:
    """Describe the settings in which a run differs from its reference, as in "has optim.steps 600"."""
    own, other = _terms(run), _terms(reference)
    parts = []
    for verb, source, names in (
        ("adds", run, [name for name in own if name not in other]),
        ("drops", reference, [name for name in other if name not in own]),
    ):
        if names:
            terms = list_words([name + _use_of_labels(source, name) for name in names])
            parts.append(f"{verb} the loss {'terms' if len(names) > 1 else 'term'} {terms}")
    changed = [(own[name], other[name]) for name in own if own[name] != other.get(name, own[name])]
    parts += [f"has {short_setting(new)} instead of {short_setting(old)}" for new, old in changed]
    fields = differences([run, reference])
    others = [
        f"has {field} {short_setting(new)} instead of {short_setting(old)}"
        for field, (new, old) in fields.items()
        if field not in ("recipe", "loss.terms")
    ]
    if len(others) > MAX_LISTED + 1:
        others[MAX_LISTED:] = [f"differs in {len(others) - MAX_LISTED} more settings"]
    return list_words([*parts, *others]) or "has the same settings"


def changes_labels(run: Run, reference: Run) -> bool:
    """Return whether two runs use labels differently."""
    return _with_labels(run) != _with_labels(reference)


def find_control(run: Run, reference: Run, candidates: Mapping[str, Run]) -> str | None:
    """Return the candidate that uses labels as `reference` does, and equals `run` in everything else."""
    ignored = {"recipe", "loss.terms", "model.heads", "model.backbone", "model.conditioning"}
    ignored |= {"optim.head_lr", "optim.head_optimizer"}
    for name, other in candidates.items():
        fields = differences([run, other]).keys() - ignored
        if not (changes_labels(other, reference) or fields) and _equal_without_labels(run, other):
            return name
    return None


def describe_control(comparison: dict[str, Any], control_gain: float | None) -> str:
    """State what a variant's comparison with its control shows about labels, or "" if nothing was tested.

    `control_gain` is the control's difference from its own reference, if it is significantly better.
    """
    variant, control, state = (comparison[name] for name in ("variant", "against", "state"))
    if not comparison["interval"]:
        return ""
    relation = f"is {state} than" if state != "undecided" else "shows no significant difference from"
    claim = {"better": "The labels help", "worse": "The labels do harm"}.get(
        state, "No effect of the labels is shown"
    )
    is_minor = state == "worse" or abs(comparison["difference"]) < abs(control_gain or 0)
    if control_gain and state != "better" and is_minor:
        claim = f"The control {control} explains the gain, not the labels"
    change = describe_change(comparison)
    return f"{claim}: {variant} {relation} {control}, which differs only in the labels ({change})."


def _terms(run: Run) -> dict[str, dict[str, Any]]:
    return {term["name"]: term for term in run.config.get("loss.terms", ())}


def _is_label_term(run: Run, name: str) -> bool:
    """Return whether a term is computed from labels. A run records this for the terms of its plugins."""
    return name in LABEL_TERMS or name in run.environment.get("label_terms", ())


def _label_options(term: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options by which a term that needs no labels selects its pixels with labels."""
    by_labels = {
        "where": term.get("where", "all") not in ("all", "unsupervised"),
        "mask": term.get("mask") == "same-label",
    }
    return {name: term[name] for name, is_used in by_labels.items() if is_used}


def _use_of_labels(run: Run, name: str) -> str:
    if _is_label_term(run, name):
        return " (uses labels)"
    return " (labels only select its pixels)" if _label_options(_terms(run)[name]) else " (no labels)"


def _with_labels(run: Run) -> tuple[Any, ...]:
    """Return the settings of a run that use labels."""
    terms = {n: t if _is_label_term(run, n) else _label_options(t) for n, t in _terms(run).items()}
    decoders = [head for head in run.config.get("model.heads", ()) if head in DECODERS]
    used = {name: term for name, term in terms.items() if term}
    return used, decoders, run.config.get("model.conditioning")


def _equal_without_labels(one: Run, two: Run) -> bool:
    """Return whether two runs have the same terms and heads, apart from those that use labels."""
    first, second = (
        {n: t for n, t in _terms(run).items() if not _is_label_term(run, n)} for run in (one, two)
    )
    heads = [
        [head for head in run.config.get("model.heads", ()) if head in OCCLUSION_HEADS] for run in (one, two)
    ]
    if first.keys() != second.keys() or heads[0] != heads[1]:
        return False
    ignored = {
        name: dict.fromkeys([*_label_options(first[name]), *_label_options(second[name])]) for name in first
    }
    return all(first[name] | ignored[name] == second[name] | ignored[name] for name in first)
