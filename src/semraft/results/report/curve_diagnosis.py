"""The facts of the curves that other training code has logged, as `semraft diagnose` shows them."""

from collections.abc import Sequence
from typing import Any

from semraft.results.analysis.conclusion import counted
from semraft.results.analysis.curve_answer import describe_attempts, format_level
from semraft.results.analysis.metric_names import name_curve
from semraft.results.analysis.records import CurveFacts
from semraft.results.analysis.run_outcomes import describe_facts
from semraft.results.analysis.runs import Run
from semraft.results.report.diagnosis_section import format_block
from semraft.results.report.text_layout import wrap

LIMIT = (
    "Curves show no outcome, no cause and no comparison with zero flow. `semraft diagnose` on the "
    "checkpoints measures their upsampling, and `semraft evaluate` scores them."
)


def describe_curves(runs: Sequence[Run]) -> str:
    """Format a line for each known curve of each run."""
    blocks = []
    for run in runs:
        outcome = describe_facts(run, run.recipe)
        lines = list(map(_describe_curve, outcome["facts"])) or ["no tag is a known score or loss"]
        lines += [*run.notes, *describe_attempts(outcome, {})]
        blocks.append(format_block(f"{run.name} (logged up to step {run.last_step})", lines))
    return "\n\n".join([*blocks, wrap(LIMIT, "! ")])


def curves_to_json(run: Run) -> dict[str, Any]:
    """Return the entry of a run in the output of `--json`, with the keys that curves can fill."""
    record = dict(describe_facts(run, run.recipe))
    keys = ("first_step", "healthy_step", "facts", "worse_scores", "earlier_attempts")
    measured = {key: record[key] for key in keys}
    return {"run": str(run.path), "step": run.last_step, "outcome": None, **measured, "notes": run.notes}


def _describe_curve(facts: CurveFacts) -> str:
    width = facts.get("width", 1)
    levels = (
        f"{name} {format_level(facts, name)}" + f" at step {step}" * (name in ("best", "peak") or width == 1)
        for name, (step, _) in facts.get("levels", {}).items()
    )
    clauses = [", ".join(levels) + f" (medians of {width} values)" * (width > 1)]
    if skipped := facts.get("skipped"):
        clauses.append(f"without {counted(skipped, 'NaN value')} before that")
    if "passed_step" in facts:
        clauses.append(
            f"a large rise from step {facts['passed_step']} had passed at step {facts['back_step']}"
        )
    if "worse_step" in facts:
        clauses.append(
            f"worse from step {facts['worse_step']} on, last healthy at step {facts['healthy_step']}"
        )
    if "not_finite_step" in facts:
        clauses.append(f"not finite from step {facts['not_finite_step']} on")
    return f"{name_curve(facts['curve'], facts['metric'], {})}: {'; '.join(filter(None, clauses))}"
