"""Find the control that isolates the effect of labels.

A variant's control keeps everything that the variant does without labels. V1 still smooths the flow if all
pixels have one class, so its control is V1 with `labels=none`. A term that warps the labels then does
nothing, so its control is the run without that term. A study may also name the control.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from semraft.config.run import DECODERS, OCCLUSION_HEADS
from semraft.config.term import LABEL_TERMS, ONLY_LABEL_TERMS, WITHOUT_CLASSES
from semraft.results.analysis.conclusion import MAX_LISTED, list_words
from semraft.results.analysis.runs import Run
from semraft.results.analysis.study_file import read_study
from semraft.results.analysis.variants import differences, method_differences, short_setting
from semraft.runs.study_layout import study_of, variant_of

type Terms = dict[str, dict[str, Any]]
"""Settings of loss terms, by the name of the term and of the setting."""

_MAY_DIFFER = {
    "recipe",
    "loss.terms",
    "model.heads",
    "model.backbone",
    "model.decoder_layer",
    "model.conditioning",
    "optim.head_lr",
    "optim.head_optimizer",
}
"""The fields in which a control may differ from its variant. The two records below describe them."""


class WithLabels(NamedTuple):
    """The parts of a run that use labels."""

    terms: Terms
    decoders: Sequence[str]
    conditioning: str


NO_LABELS = WithLabels({}, [], "none")


class WithoutLabels(NamedTuple):
    """What remains of a run's terms and heads if all pixels have one class."""

    terms: Terms
    heads: Sequence[str]


def find_control(run: Run, reference: Run | None, candidates: Mapping[str, Run]) -> str | None:
    """Return the candidate that uses labels as `reference` does, and equals `run` in everything else.

    Without a reference, the candidate must use no labels at all. Only such a control supports a claim.
    """
    labels = _with_labels(reference) if reference else NO_LABELS
    for name, candidate in candidates.items():
        has_same_settings = differences([run, candidate]).keys() <= _MAY_DIFFER
        has_same_rest = _without_labels(candidate) == _without_labels(run)
        if has_same_settings and has_same_rest and _with_labels(candidate) == labels:
            return name
    return None


def find_named_control(run: Run, candidates: Mapping[str, Run]) -> str | None:
    """Return the control that a run's study names for it, even if that is not among the candidates."""
    study = study_of(run.path)
    named = read_study(study).get("controls", {}).get(variant_of(run.path)) if study else None
    if named is None:
        return None
    places = {(study_of(other.path), variant_of(other.path)): name for name, other in candidates.items()}
    # A variant of another study may have the same name.
    return places.get((study, named), None if named in candidates else str(named))


def describe_difference(run: Run, reference: Run) -> str:
    """State the settings that set a run apart, as in "has loss.terms census:0.4 instead of none"."""
    if run.is_foreign or reference.is_foreign:
        return "differs in ways that the files do not record"
    changed = {field: values for field, values in differences([run, reference]).items() if field != "recipe"}
    clauses = [
        f"{field} {short_setting(new) or 'none'} instead of {short_setting(old) or 'none'}"
        for field, (new, old) in (changed or method_differences([run, reference])).items()
    ]
    if len(clauses) > MAX_LISTED + 1:
        clauses[MAX_LISTED:] = [f"{len(clauses) - MAX_LISTED} more differences"]
    return f"has {list_words(clauses) or 'the same settings'}"


def terms_of(run: Run) -> Terms:
    """Return the settings of a run's loss terms, by name."""
    return {term["name"]: term for term in run.config.get("loss.terms", ())}


def changes_labels(run: Run, reference: Run) -> bool:
    """Return whether a run uses labels, and does so differently from its reference."""
    return _with_labels(run) not in (NO_LABELS, _with_labels(reference))


def _reads_labels(run: Run, name: str) -> bool:
    """Return whether a term is computed from labels. A run records this for the terms of its plugins."""
    return name in LABEL_TERMS or name in run.environment.get("label_terms", ())


def _with_labels(run: Run) -> WithLabels:
    terms = {}
    for name, term in terms_of(run).items():
        if _reads_labels(run, name) and term.get("labels") != "none":
            terms[name] = term
        elif options := _label_options(term):
            terms[name] = options
    decoders = [head for head in run.config.get("model.heads", ()) if head in DECODERS]
    return WithLabels(terms, decoders, run.config.get("model.conditioning", "none"))


def _label_options(term: Mapping[str, Any]) -> dict[str, str]:
    """Return the options by which a term selects its pixels with labels."""
    options = {}
    if term.get("where", "all") not in WITHOUT_CLASSES:
        options["where"] = term["where"]
    if term.get("mask") == "same-label" and term.get("labels") != "none":
        options["mask"] = term["mask"]
    return options


def _without_labels(run: Run) -> WithoutLabels:
    terms = {
        name: _term_without_labels(run, term)
        for name, term in terms_of(run).items()
        if name not in ONLY_LABEL_TERMS
    }
    heads = [head for head in run.config.get("model.heads", ()) if head in OCCLUSION_HEADS]
    return WithoutLabels(terms, heads)


def _term_without_labels(run: Run, term: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of a term as they act if all pixels have one class. The weight is one of them.

    A selection by class then covers all pixels. `where=unsupervised` is another selection, even if the moving
    objects lack ground truth, because it omits parked vehicles and includes the sky. It equals `where=all`
    only in a run without any ground truth.
    """
    selects_by_truth = term.get("where") == "unsupervised" and run.config.get("data.truth_frac", 1) > 0
    mask = term.get("mask", "auto")
    if mask == "same-label" or (mask == "auto" and _reads_labels(run, term["name"])):
        mask = "none"
    settings = {name: value for name, value in term.items() if name not in ("labels", "boundary")}
    return settings | {"where": "unsupervised" if selects_by_truth else "all", "mask": mask}
