"""Presentation of a diagnosis as terminal text and as an HTML page with curves."""

import math
import re
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np

from semraft.metrics import CONSISTENCY, COVERED_F1, MIOU
from semraft.results.analysis.conclusion import list_words
from semraft.results.analysis.metric_names import metric_label
from semraft.results.diagnosis.causes import CAUSES
from semraft.results.diagnosis.changes import describe_weight
from semraft.results.diagnosis.diagnose import Diagnosis
from semraft.results.diagnosis.experiments import RULE, Experiments
from semraft.results.diagnosis.head_symptoms import describe_head_scores
from semraft.results.diagnosis.record import Series, lines_with_truth, read_whole_lines
from semraft.results.diagnosis.run_diff import MIN_LINES, Comparison
from semraft.results.diagnosis.term_symptoms import find_loss_shares
from semraft.results.diagnosis.upsampling import TOP_LOGIT
from semraft.results.diagnosis.upsampling_checks import may_round
from semraft.results.diagnosis.validation_symptoms import main_metric
from semraft.results.report.figures import iteration_charts, losses_by_iteration, make_chart
from semraft.results.report.text_layout import align, mark_commands, wrap
from semraft.runs.course import PERCENTAGES, format_score
from semraft.runs.directory import METRICS
from semraft.runs.outcome import Outcome, explain, name_kind
from semraft.runs.schema import MetricsLine
from semraft.runs.scores import EPE, zero_flow_name
from semraft.storage.pages.charts import Chart, Curve, Mark
from semraft.storage.pages.page import write_html
from semraft.storage.pages.places import hide_in_command
from semraft.system.quoting import shell_command

TEMPLATE = Path(__file__).with_name("diagnosis.html.jinja")
OWN, THIRD = 0, 2
"""Color indices of this run and of the first additional curve. Index 1 is the run it is compared with."""
LENGTHS, ERRORS = ("length_px", "true_length_px"), ("epe_px", "first_epe_px")
"""Pairs of statistics from pulse.jsonl that are plotted as ratios."""
NOTHING = Series(steps=np.empty(0, np.int64), values={})


def as_text(diagnosis: Diagnosis, checks: bool = False) -> str:
    """Format a diagnosis for the terminal: the outcome, the causes, the symptoms and the experiments.

    Args:
        checks: Also list whether each invariant holds.
    """
    head = [
        f"{diagnosis.run.resolve().name}: {state_of(diagnosis)}",
        *map(wrap, list_reasons(diagnosis.verdict.outcome)),
    ]
    blocks = ["\n".join([*head, *(wrap(text, "! ") for text in diagnosis.notes)])]
    blocks += [format_block(title, lines) for title, lines in _findings(diagnosis).items()]
    if diagnosis.against:
        title, *lines = beside(diagnosis.against)
        blocks.append(format_block(title, lines))
    if checks:
        blocks.append(format_block("Checks", [f"{name}: {text}" for name, text in _checks(diagnosis)]))
    blocks += _experiment_blocks(diagnosis)
    return "\n\n".join(blocks)


def _findings(diagnosis: Diagnosis) -> dict[str, list[str]]:
    """Return the sentences under each heading that the terminal and the page have in common."""
    record, verdict = diagnosis.record, diagnosis.verdict
    findings = {
        "Errors": [*list_courses(verdict.outcome), *describe_head_scores(record)],
        "Settings": list(_describe_settings(diagnosis)),
        "Measured causes": [f"{cause}. {CAUSES[cause.name].means}" for cause in verdict.causes],
        "Symptoms": list(map(str, diagnosis.symptoms)) or ["none"],
        "Parts of the loss": list(map(str, find_loss_shares(record))),
    }
    return {title: lines for title, lines in findings.items() if lines}


def _describe_settings(diagnosis: Diagnosis) -> Iterator[str]:
    """Yield the learning rate and the weight of each term, with the last values that a schedule gave them."""
    record = diagnosis.record
    optim = diagnosis.optim
    step = max(record.last_step, record.first_step)
    peak = optim.cycle_at(step - 1).peak
    yield f"learning rate: peak {peak:g}, and {optim.rate_at(step - 1):.3g} at step {step}"
    if record.config.model.heads and optim.head_lr:
        yield f"learning rate of the heads: peak {optim.head_lr:g}"
    for term in record.config.loss.terms:
        steps, weights = record.pulse.finite(f"weight_{term.name}")
        has_changed = len(steps) and not math.isclose(weights[-1], term.weight, rel_tol=1e-3)
        last = f", and the weight {weights[-1]:.3g} at step {steps[-1]}" if has_changed else ""
        yield f"{term.name}: {describe_weight(term)}{last}"


def _checks(diagnosis: Diagnosis) -> list[tuple[str, str]]:
    """Return the name of each invariant, and its result followed by its values."""
    rows = []
    for name, cause in CAUSES.items():
        check = cause.check(diagnosis.record)
        if check is None:
            result = "not checked (the run has no such values)"
        elif check.first_step is not None:
            result = f"fails ({check.text})"
        elif check.is_skipped:
            result = f"not checked ({check.text})"
        else:
            result = f"passes ({check.text})" if check.is_conclusive else "not checked (too little data)"
        rows.append((name.replace("-", " "), result))
    return rows


def _experiment_blocks(diagnosis: Diagnosis) -> Iterator[str]:
    if diagnosis.experiments and diagnosis.experiments.results:
        title, rows = _experiment_table(diagnosis.experiments, diagnosis)
        yield f"{title}\n{textwrap.indent(align(rows, to_left=True), '  ')}"
        yield wrap(diagnosis.experiments.conclusion)
    if diagnosis.command:
        yield f"To find the cause by experiment:\n  {diagnosis.command}"


def _experiment_table(experiments: Experiments, diagnosis: Diagnosis) -> tuple[str, list[tuple[str, ...]]]:
    """Return a title, and the rows of the finished repetitions below a header."""
    stretch = experiments.stretch
    metric = main_metric(diagnosis.record.validation.get(stretch.split, NOTHING))
    title = f"Experiments on steps {stretch.start + 1} to {stretch.end}"
    if stretch.best < math.inf:
        title += f", before which the best score was {format_score(stretch.curve.metric, stretch.best)}"
    error = PERCENTAGES.get(stretch.curve.metric, "EPE" if metric == EPE else "photometric error")
    rows: list[tuple[str, ...]] = [
        ("change", "peak rate", f"{error} on {stretch.split}" if stretch.split else error, "cures")
    ]
    peak = diagnosis.optim.cycle_at(stretch.end - 1).peak
    for result in experiments.results:
        shown = format_score(stretch.curve.metric, result.error) if result.error < math.inf else "not finite"
        rate = f"{result.change.rate_frac * peak:g}"
        verdict = "yes" if result.cures else "only holds the error" if result.holds else "no"
        rows.append((result.change.text, rate, shown, verdict))
    return title, rows


def overview(folder: Path | None, diagnoses: Sequence[Diagnosis]) -> str:
    """Format the diagnoses of several runs, with one line per run. Their names omit a common `folder`."""
    names = [
        (diagnosis.run.relative_to(folder) if folder else diagnosis.run).as_posix() for diagnosis in diagnoses
    ]
    width, lines = max(map(len, names), default=0), []
    for name, diagnosis in zip(names, diagnoses, strict=True):
        remark = f", cause: {cause['name']}" if (cause := diagnosis.cause) else ""
        lines.append(f"  {name:{width}}  {state_of(diagnosis)}{remark}")
    healthy = sum(each.outcome in ("sound", "recovered") and not each.cut_logs for each in diagnoses)
    count = f"{healthy} of {len(diagnoses)} runs are healthy"
    title = f"{folder}: {count}" if folder else count
    faulty = [diagnosis.run for diagnosis in diagnoses if _has_fault(diagnosis) or diagnosis.cut_logs]
    details = [f"details: {shell_command('semraft', 'diagnose', run)}" for run in faulty[:1]]
    return "\n".join([title, *lines, *details])


def _has_fault(diagnosis: Diagnosis) -> bool:
    return diagnosis.verdict.state != "healthy" or diagnosis.verdict.outcome.kind != "sound"


def state_of(diagnosis: Diagnosis) -> str:
    """Describe the outcome and the progress of a run in one line."""
    record, verdict = diagnosis.record, diagnosis.verdict
    state = name_kind(diagnosis.outcome)
    if diagnosis.cut_logs and record.is_finished and not _has_fault(diagnosis):
        state = f"no failure in what is left of {list_words(diagnosis.cut_logs)}"
    elif state == "recovered":
        state += f" from a rise at step {verdict.outcome.first_step}"
    elif verdict.outcome.kind != "sound":
        state += f" since step {verdict.outcome.first_step}"
        if verdict.outcome.healthy_step is not None:
            state += f", last healthy at step {verdict.outcome.healthy_step}"
    elif _has_fault(diagnosis):
        state += f", with a finding since step {verdict.first_step}"
    return f"{state} (step {record.last_step} of {record.config.optim.steps})"


def list_courses(outcome: Outcome) -> list[str]:
    """Describe each score on each set of pairs."""
    return [f"{name}: {course}" for name, courses in outcome.scores.items() for course in courses]


def list_reasons(outcome: Outcome) -> list[str]:
    """Return the sentence that explains an outcome, if it needs one."""
    reason = re.sub(r" \(.*\)", "", explain(outcome))  # The list of errors has the values.
    return [f"{reason[0].upper()}{reason[1:]}."] if reason else []


def beside(against: Comparison) -> Iterator[str]:
    """Yield a title, followed by one sentence for each difference from the other run."""
    yield f"Compared with {against.name}"
    if not against.shared_lines:
        yield "the runs have no recorded step in common, so they cannot be compared"
    elif against.other_batches_from is None:
        yield f"both runs saw the same batches at all {against.shared_lines} common steps"
    else:
        yield f"the runs saw different batches from step {against.other_batches_from} on"
    for field, (setting, other_setting) in against.settings.items():
        yield f"{field}: {setting} here, {other_setting} there"
    if against.parted:
        yield (
            f"the errors diverge at step {against.parted.step} (p = {against.parted.p:.1g}), and this "
            f"run's error is {against.parted.rise_frac:.0%} higher afterward"
        )
    elif against.shared_lines < MIN_LINES:
        yield "there are too few common steps to test whether this run's error is higher"
    else:
        yield "this run's error is not significantly higher"


def format_block(title: str, lines: Sequence[str]) -> str:
    """Format a title and a list below it."""
    return "\n".join([title, *(wrap(line, "  - ") for line in lines)])


def write_page(diagnosis: Diagnosis, out: Path) -> None:
    """Write the diagnosis as an HTML page."""
    names = _names(diagnosis)
    experiments = diagnosis.experiments if diagnosis.experiments and diagnosis.experiments.results else None
    is_healthy = diagnosis.outcome == "sound" and not diagnosis.cut_logs
    values = {
        "title": f"diagnosis of {names[0]}",
        "state": state_of(diagnosis),
        "reasons": list_reasons(diagnosis.verdict.outcome),
        "tone": "ill" if _has_fault(diagnosis) else "better" if is_healthy else "",
        "diagnosis": diagnosis,
        "rule": RULE,
        "mark_commands": mark_commands,
        "command": hide_in_command(diagnosis.command),
        "names": names,
        "findings": _findings(diagnosis),
        "checks": _checks(diagnosis),
        "table": _experiment_table(experiments, diagnosis) if experiments else None,
        "repetitions": _experiment_chart(experiments) if experiments else None,
        "charts": list(charts(diagnosis)),
        "beside": list(beside(diagnosis.against)) if diagnosis.against else [],
    }
    write_html(out, TEMPLATE, values, extra=("diagnosis.css",))


def _experiment_chart(experiments: Experiments) -> Chart | None:
    curves = [
        Curve(result.change.text, color, np.array(result.curve.steps), np.array(result.curve.errors))
        for color, result in enumerate(experiments.results)
        if result.curve.steps
    ]
    chart = make_chart("error of each repetition", "step", "", curves)
    # The repetitions that decide end far below the failed ones, and close to each other.
    return chart and chart._replace(logarithmic=all((curve.y > 0).all() for curve in curves))


def _names(diagnosis: Diagnosis) -> list[str]:
    """Return the names of the run and of the run that it is compared with."""
    return [diagnosis.run.resolve().name, *([diagnosis.against.name] if diagnosis.against else [])]


def charts(diagnosis: Diagnosis) -> Iterator[Chart]:
    """Yield the charts that the diagnosis is based on, with the first finding marked in each."""
    record, names = diagnosis.record, _names(diagnosis)
    records = [record, *([diagnosis.other] if diagnosis.other else [])]
    pulses = [run_record.pulse for run_record in records]
    fixed_pairs = [run_record.fixed_pairs for run_record in records]
    verdict = diagnosis.verdict
    quantities = [CAUSES[cause.name].quantity.format(term=cause.term) for cause in verdict.causes[:1]]
    if may_round(record) and TOP_LOGIT not in quantities:
        quantities.append(TOP_LOGIT)
    supervised = [lines_with_truth(part) for part in pulses]
    wanted = [
        *((name.replace("_", " "), "", "", _by_run(names, pulses, name)) for name in quantities),
        ("error on the fixed training pairs", "epe", "", _by_run(names, fixed_pairs, EPE)),
        ("1 px accuracy on training pairs", "1px", "", _by_run(names, fixed_pairs, "1px")),
        ("training error", "epe", "", _by_run(names, supervised, "epe_px")),
        ("flow length / ground-truth length", "", "1 is ideal", _by_run(names, pulses, *LENGTHS)),
        ("error of the last / first iteration", "", "below 1 is better", _by_run(names, pulses, *ERRORS)),
        ("fraction of the gradient", "", "percent", _of_health(record.health, "share_pct_")),
        ("update norm / weight norm", "", "", _of_health(record.health, "moved_")),
    ]
    is_frozen = record.config.model.has_frozen_flow
    if is_frozen:
        wanted.append(("training loss", "loss", "", _by_run(names, pulses, "total_loss")))
    for split, validations in record.validation.items():
        scored = [run_record.validation.get(split, NOTHING) for run_record in records]
        for name in (MIOU, CONSISTENCY, COVERED_F1, *(() if is_frozen else PERCENTAGES)):
            wanted.append((f"{metric_label(name)} on {split}", name, "", _by_run(names, scored, name)))
        if is_frozen:
            continue
        name = main_metric(validations)
        steps, zero_flow_errors = validations.finite(zero_flow_name(name))
        floor = Curve("zero flow", THIRD, steps, zero_flow_errors)
        metric, unit = (name, "") if name == EPE else ("", "photometric error")
        wanted.append((f"validation on {split}", metric, unit, [*_by_run(names, scored, name), floor]))
    marks = [
        Mark(finding.first_step, finding.title, OWN) for finding in (*verdict.causes, *verdict.symptoms)[:1]
    ]
    for title, metric, unit, curves in wanted:
        if chart := make_chart(title, "step", metric, [curve for curve in curves if curve.x.size], marks):
            yield chart._replace(unit=unit or chart.unit)
    lines = read_whole_lines(diagnosis.run / METRICS, MetricsLine)
    training = {line["step"]: line for line in lines if line["split"] == "train"}
    yield from iteration_charts(losses_by_iteration([training], OWN), marks)


def _by_run(names: Sequence[str], series: Sequence[Series], over: str, under: str = "") -> list[Curve]:
    """Return one curve per run for a statistic, or for the ratio of two statistics."""
    curves = []
    for color, (name, part) in enumerate(zip(names, series, strict=True)):
        steps, values = part.known(over)
        if under:
            steps, above, below = part.finite(over, under)
            steps, values = steps[below > 0], above[below > 0] / below[below > 0]
        curves.append(Curve(name, color, steps, values))
    return curves


def _of_health(health: Series, prefix: str) -> list[Curve]:
    names = [name for name in health.values if name.startswith(prefix)]
    return [
        Curve(name.removeprefix(prefix), color, steps, values)
        for color, name in enumerate(names, THIRD)
        for steps, values in [health.known(name)]
    ]
