"""Describe in words how a variant differs from its reference. The report's setup has the exact settings."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from semraft.config.class_names import ALL_THINGS, parse_class_weights
from semraft.config.run import DECODERS
from semraft.results.analysis.conclusion import MAX_LISTED, list_words
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import differences, method_differences, short_setting
from semraft.runs.checkpoints import CHECKPOINTS

TERM_WORDS = {
    "semantic-v1": "the smoothness loss V1",
    "smoothness": "a smoothness loss",
    "gradient-matching": "a loss on the flow's spatial gradients",
    "motion-model": "a loss that favors simple motions",
    "boundary-weight": "a flow loss that emphasizes boundaries",
    "class-weight": "more weight",
    "label-warp": "a loss that warps the labels along the flow",
    "label-distance": "a loss that pulls each match toward its class",
    "signed-distance": "a loss that aligns the class boundaries of both frames",
    "census": "a photometric loss",
    "matching": "a loss on the matching features",
    "segmentation": "a loss on the predicted classes",
    "temporal-consistency": "a loss that keeps the predicted classes consistent between frames",
    "occlusion": "a loss on the predicted occlusion",
    "zero-forcing": "a loss on the flow between identical frames",
    "transform-consistency": "a loss that keeps the flow consistent under flips and scaling",
}
_INSIDE_SEGMENTS = ("semantic-v1", "smoothness", "gradient-matching", "motion-model")

HEAD_WORDS = {
    "segmentation": "a decoder that predicts the classes",
    "decoder": "a plain decoder that predicts the classes",
    "decoder-down": "a plain decoder with further downsampling",
    "warp-occlusion": "a head that predicts occlusion",
    "occlusion": "a plain head that predicts occlusion",
}
HEAD_SETTINGS = frozenset({"optim.head_lr", "optim.head_optimizer"})
"""The settings that have no effect on a network without heads."""

_PIXELS = {"things": "objects", "static": "the background", "unsupervised": "pixels without ground truth"}
_MASKS = {
    "flow": "the true flow",
    "forward-backward": "the backward flow",
    "predicted": "the occlusion head",
}
_SETTINGS = {
    "altered": "injected faults",
    "num_updates": "number of iterations in training",
    "validation_updates": "number of iterations in validation",
    "data.train": "training data",
    "data.validation": "validation data",
    "data.truth_frac": "fraction of pairs with ground truth",
    "loss.combine": "treatment of conflicting gradients",
    "loss.gamma": "decay of the iteration weights",
    "loss.normalize": "pixels that the flow loss is averaged over",
    "loss.share_cap": "limit on each term's gradient",
    "model.arch": "architecture",
    "model.conditioning": "labels that the network receives",
    "model.freeze": "frozen parts",
    "optim.batch": "batch size",
    "optim.ema": "decay of the weight average",
    "optim.head_lr": "learning rate of the heads",
    "optim.steps": "number of steps",
}
"""The words for the settings whose own names do not explain them."""


def describe_difference(run: Run, reference: Run) -> str:
    """Describe what a run adds, drops and changes, as in "adds a photometric loss on objects"."""
    if run.is_foreign or reference.is_foreign:
        return "differs in ways that the files do not record"
    clauses = []
    if added := list(_added_parts(run, reference)):
        clauses.append(f"adds {list_words(added)}")
    if dropped := list(_added_parts(reference, run)):
        clauses.append(f"drops {list_words(dropped)}")
    before = terms_of(reference)
    for name, term in terms_of(run).items():
        if term != before.get(name, term):
            clauses.append(_describe_changed_term(term, before[name]))
    settings = list(_changed_settings(run, reference))
    if len(settings) > MAX_LISTED + 1:
        settings[MAX_LISTED:] = [f"differs in {len(settings) - MAX_LISTED} more settings"]
    return ", and it ".join(filter(None, [*clauses, list_words(settings)])) or "has the same settings"


def describe_control(control: Run, variant: Run) -> str:
    """Describe what a control does in place of using the labels as its variant does."""
    terms = terms_of(control)
    changed = [name for name, term in terms_of(variant).items() if terms.get(name) != term]
    only_hides_labels = all(terms.get(name, {}).get("labels") == "none" for name in changed)
    if not only_hides_labels or differences([control, variant]).keys() - {"recipe"} != {"loss.terms"}:
        return describe_difference(control, variant)
    clauses = []
    for name in changed:
        if name == "class-weight":
            clauses.append("gives the extra weight to the pixels with the largest errors, of any class")
        else:
            clauses.append(f"applies {_describe_term(terms[name])}")
    return list_words(clauses)


def weighted_classes(term: Mapping[str, Any]) -> str:
    """Return the option `classes` of the term `class-weight`."""
    return str(term.get("options", {}).get("classes", ALL_THINGS))


def terms_of(run: Run) -> dict[str, dict[str, Any]]:
    """Return the settings of a run's loss terms, by name."""
    return {term["name"]: term for term in run.config.get("loss.terms", ())}


def heads_of(run: Run) -> list[str]:
    """Return the names of a run's heads."""
    return list(run.config.get("model.heads", ()))


def _added_parts(run: Run, reference: Run) -> Iterator[str]:
    """Yield the heads and the terms that only `run` has. A head stands for the term that supervises it."""
    implied = set()
    for head in heads_of(run):
        if head not in heads_of(reference):
            implied.add("segmentation" if head in DECODERS else "occlusion")
            yield HEAD_WORDS.get(head, f"the head {head}")
    for name, term in terms_of(run).items():
        if name not in terms_of(reference) and name not in implied:
            yield _describe_term(term)


def _describe_term(term: Mapping[str, Any]) -> str:
    words = [TERM_WORDS.get(term["name"], f"the custom loss {term['name']}")]
    if term["name"] == "class-weight":
        words.append(f"on {_weighted_pixels(term)}")
    elif term.get("labels") == "none":
        words.append("with all pixels treated as one class")
    elif term["name"] in _INSIDE_SEGMENTS:
        words.append(f"inside each {term.get('boundary', 'class')}")
    if (where := term.get("where", "all")) != "all":
        words.append(f"on {_PIXELS.get(where) or list_words(where.split('+'))}")
    if term.get("labels") == "decoder":
        words.append("with predicted labels")
    if term.get("mask") in _MASKS:
        words.append(f"(with occlusion from {_MASKS[term['mask']]})")
    return " ".join(words)


def _weighted_pixels(term: Mapping[str, Any]) -> str:
    weights = parse_class_weights(weighted_classes(term))
    words = {name: "people and vehicles" if name == ALL_THINGS else name for name in weights}
    chosen = [
        words[name] if weight == 1 else f"{words[name]} ({weight:g} times)"
        for name, weight in weights.items()
        if weight
    ]
    named = list_words(chosen) or "no class"
    if excluded := [words[name] for name, weight in weights.items() if not weight]:
        named += f" except {list_words(excluded)}"
    if term.get("labels") == "none":
        return f"the pixels with the largest errors instead of {named}"
    return named


def _describe_changed_term(new: Mapping[str, Any], old: Mapping[str, Any]) -> str:
    words = _describe_term(new)
    if words != _describe_term(old):
        return f"replaces {_describe_term(old)} by {words}"
    if {**old, "weight": new["weight"]} == new:
        return f"changes the weight of {words} from {old['weight']:g} to {new['weight']:g}"
    return f"changes the options of {words}"


def _describe_weights(weights: str | None) -> str:
    if not weights:
        return "random weights"
    path = Path(weights)
    return "the weights of an earlier run" if path.parent.name == CHECKPOINTS else f"the weights {path.name}"


def _changed_settings(run: Run, reference: Run) -> Iterator[str]:
    described = {"recipe", "loss.terms", "model.heads"}
    if not (heads_of(run) and heads_of(reference)):
        described |= HEAD_SETTINGS
    changed = differences([run, reference])
    if changed.keys() <= {"recipe"}:
        changed = method_differences([run, reference])
    for field, values in changed.items():
        if field == "model.weights":
            yield f"starts from {_describe_weights(values[0])}"
        elif field not in described:
            own_words = field.removeprefix("optim.").replace(".", " ").replace("_", " ")
            new, old = (short_setting(value) or "none" for value in values)
            yield f"changes the {_SETTINGS.get(field, own_words)} from {old} to {new}"
