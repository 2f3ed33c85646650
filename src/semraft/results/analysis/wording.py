"""Describe in words how a variant differs from its reference."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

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
    "class-weight": "more weight on some classes",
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
HEAD_SETTINGS = frozenset({"optim.head_lr", "optim.head_optimizer"})
"""The settings that have no effect on a network without heads."""


def describe_difference(run: Run, reference: Run) -> str:
    """Describe what a run adds, drops and changes, as in "adds a photometric loss (census:0.4)"."""
    if run.is_foreign or reference.is_foreign:
        return "differs in ways that the files do not record"
    clauses = []
    if added := _added_parts(run, reference):
        clauses.append(f"adds {list_words(added)}")
    if dropped := _added_parts(reference, run):
        clauses.append(f"drops {list_words(dropped)}")
    before = terms_of(reference)
    for name, term in terms_of(run).items():
        if term != before.get(name, term):
            clauses.append(f"applies {_describe_term(term)} instead of {short_setting(before[name])}")
    settings = list(_changed_settings(run, reference))
    if len(settings) > MAX_LISTED + 1:
        settings[MAX_LISTED:] = [f"differs in {len(settings) - MAX_LISTED} more settings"]
    return ", and it ".join(filter(None, [*clauses, list_words(settings)])) or "has the same settings"


def terms_of(run: Run) -> dict[str, dict[str, Any]]:
    """Return the settings of a run's loss terms, by name."""
    return {term["name"]: term for term in run.config.get("loss.terms", ())}


def heads_of(run: Run) -> list[str]:
    """Return the names of a run's heads."""
    return list(run.config.get("model.heads", ()))


def _added_parts(run: Run, reference: Run) -> list[str]:
    """Describe the heads and the terms that only `run` has."""
    heads = [f"the head {head}" for head in heads_of(run) if head not in heads_of(reference)]
    return heads + [
        _describe_term(term) for name, term in terms_of(run).items() if name not in terms_of(reference)
    ]


def _describe_term(term: dict[str, Any]) -> str:
    words = TERM_WORDS.get(term["name"], "a custom loss")
    if term.get("labels") == "none" and term["name"] == "class-weight":
        words = "more weight on the pixels with the largest errors"
    elif term.get("labels") == "none":
        words += " with all pixels treated as one class"
    return f"{words} ({short_setting(term)})"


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
            new, old = (short_setting(value) or "none" for value in values)
            yield f"changes {field} from {old} to {new}"
