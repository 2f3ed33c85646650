"""The chart of the upsampling's logits, which a report draws below the error if they are in question."""

from collections.abc import Sequence
from dataclasses import replace

from semraft.results.analysis.runs import Run
from semraft.results.diagnosis.record import read_record
from semraft.results.diagnosis.upsampling import COLLAPSE, RISING, TOP_LOGIT
from semraft.results.report.figures import Plotted, make_chart, step_curves
from semraft.storage.pages.charts import Chart, Mark
from semraft.storage.records import DamagedFile


def logit_chart(groups: Plotted, marks: Sequence[Mark]) -> Chart | None:
    """Chart the top logit of every run, if one of them ran away or has the alteration that tests this."""
    if not any(_is_in_question(run) for runs in groups.values() for run, _ in runs):
        return None
    with_logits = {
        name: [each._replace(run=_with_logits(each.run)) for each in runs] for name, runs in groups.items()
    }
    curves = step_curves(with_logits, "train", TOP_LOGIT)
    chart = make_chart("Top logit of the upsampling", "step", TOP_LOGIT, curves, marks)
    return chart and chart._replace(unit="mean over the pixels")


def _is_in_question(run: Run) -> bool:
    names = {finding["name"] for key in ("causes", "symptoms") for finding in run.verdict.get(key) or ()}
    return bool(names & {COLLAPSE, RISING}) or "half-softmax" in run.config.get("altered", ())


def _with_logits(run: Run) -> Run:
    """Return a run whose training log holds the logits of pulse.jsonl."""
    try:
        steps, logits = read_record(run.path).pulse.between(0, run.last_step).finite(TOP_LOGIT)
    except DamagedFile:  # A report needs no logits, and `semraft diagnose` names the file.
        return replace(run, logged={})
    rows = {step: {TOP_LOGIT: logit} for step, logit in zip(steps.tolist(), logits.tolist(), strict=True)}
    return replace(run, logged={"train": rows})
