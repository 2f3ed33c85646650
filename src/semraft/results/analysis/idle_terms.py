"""Find the loss terms that have not acted in a run, whose scores therefore show nothing about them."""

from collections.abc import Sequence

from semraft.config.loss_warmup import is_idle
from semraft.config.term import TermConfig
from semraft.results.analysis.runs import Run

_WARMUP_FIELDS = ("name", "share", "measure_after", "ramp")


def warmups_of(run: Run) -> list[TermConfig]:
    """Return a run's terms with only the fields of their warmup. The others may be from another release."""
    terms = run.config.get("loss.terms", ())
    return [TermConfig(**{name: term[name] for name in _WARMUP_FIELDS if name in term}) for term in terms]


def find_idle_terms(pairs: Sequence[tuple[Run, Run]], split: str) -> list[str]:
    """Return the terms that set a variant and its reference apart, but have acted for no seed."""
    idle = [
        {*list_idle_terms(run, other, split), *list_idle_terms(other, run, split)} for run, other in pairs
    ]
    return sorted(set.intersection(*idle))


def list_idle_terms(run: Run, other: Run, split: str) -> list[str]:
    """Return the terms that a run adds to another or changes, but that had no weight or no gradient."""
    step = run.final(split)[0]
    if not (step and other.final(split)[0]):  # A change from the initial weights does not test a term.
        return []
    idle = {term.name for term in warmups_of(run) if is_idle(term, step)}
    first_measurement = run.start_step + (run.config.get("health_every") or 1)
    for symptom in run.verdict.get("symptoms") or ():
        if symptom["name"] == "dead-term" and symptom.get("first_step", 1) <= first_measurement:
            idle.add(symptom.get("term", ""))
    added = [
        term for term in run.config.get("loss.terms", ()) if term not in other.config.get("loss.terms", ())
    ]
    return [
        term["name"] for term in added if term["name"] in idle or not (term["weight"] or term.get("share"))
    ]
