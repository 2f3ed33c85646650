"""The diagnosis of a run of other code, of which only the curves are known."""

from collections.abc import Sequence
from typing import Any

from semraft.results.analysis.caveats import describe_foreign
from semraft.results.analysis.foreign_runs import smooth_training
from semraft.results.analysis.run_outcomes import describe_outcome, judge_run
from semraft.results.analysis.runs import Run, broken_losses
from semraft.results.report.diagnosis_section import format_block, list_courses, list_reasons
from semraft.results.report.text_layout import wrap
from semraft.runs.outcome import explain
from semraft.storage.atomic import json_ready

LIMIT = (
    "Curves show no cause, and no comparison with zero flow. `semraft diagnose` on the checkpoints measures "
    "their upsampling, and `semraft evaluate` scores them."
)


def describe_curves(runs: Sequence[Run]) -> str:
    """Format the outcome of each run, with the errors and the losses that it follows from."""
    blocks = []
    for run in runs:
        outcome = judge_run(run)
        state: str = outcome.kind if outcome.courses or outcome.first_step else "not judged without a score"
        if outcome.first_step is not None:
            state += f" {'at' if outcome.kind == 'recovered' else 'since'} step {outcome.first_step}"
        if outcome.first_step and outcome.healthy_step is not None:
            state += f", last healthy at step {outcome.healthy_step}"
        title = f"{run.name}: {state} (logged up to step {run.last_step})"
        lines = [*list_reasons(outcome), *list_courses(outcome)]
        blocks.append(format_block(title, [*lines, *_describe_losses(run), *run.notes]))
    limits = [*describe_foreign(runs), LIMIT]
    return "\n\n".join([*blocks, "\n".join(wrap(text, "! ") for text in limits)])


def curves_to_json(run: Run) -> dict[str, Any]:
    """Return the entry of a run in the output of `--json`, with the keys that curves can fill."""
    outcome = judge_run(run)
    record = describe_outcome(run, run.recipe, outcome)
    fields = {
        "run": str(run.path),
        "step": run.last_step,
        "outcome": outcome.kind if outcome.courses or outcome.first_step else None,
        "outcome_reason": explain(outcome),
        "first_step": outcome.first_step,
        "healthy_step": outcome.healthy_step,
        "cause": None,
        "curves": record["curves"],
        "worse_scores": record["worse_scores"],
        "notes": [*_describe_losses(run), *run.notes, *describe_foreign([run]), LIMIT],
    }
    return {name: json_ready(value) for name, value in fields.items()}


def _describe_losses(run: Run) -> list[str]:
    lines = []
    for name in dict.fromkeys(name for row in run.logged.get("train", {}).values() for name in row):
        if name.endswith("loss") and (losses := smooth_training(run, name)):
            steps = {"first": min(losses), "lowest": min(losses, key=losses.__getitem__), "last": max(losses)}
            lines.append(
                f"{name}: {', '.join(f'{word} {losses[at]:.3g} at step {at}' for word, at in steps.items())}"
            )
    return lines + [f"{name} was first not finite at step {step}" for name, step, _ in broken_losses(run)]
