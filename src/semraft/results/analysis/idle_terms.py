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
    """Return the terms that a variant adds to its reference or changes, but that have acted in no run."""
    run, reference = pairs[0]
    if not reference.final(split)[0]:  # A change from the initial weights does not test a term.
        return []
    shared = reference.config.get("loss.terms", ())
    tested = [term["name"] for term in run.config.get("loss.terms", ()) if term not in shared]
    return [name for name in tested if all(name in _idle_in(variant_run, split) for variant_run, _ in pairs)]


def _idle_in(run: Run, split: str) -> set[str]:
    """Return the terms that have had no weight or no gradient up to a run's result."""
    idle = {term.name for term in warmups_of(run) if is_idle(term, run.final(split)[0])}
    first_measurement = run.start_step + (run.config.get("health_every") or 1)
    for symptom in run.verdict.get("symptoms") or ():
        if symptom["name"] == "dead-term" and symptom.get("first_step", 1) <= first_measurement:
            idle.add(symptom.get("term", ""))
    return idle
