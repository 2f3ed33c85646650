"""Write a self-contained HTML page that compares runs.

The numbers come from the summary. The other modules of this package provide caveats, curves and images.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from semraft.config.figures import FigureOptions
from semraft.metrics import CONSISTENCY, METRICS, MIOU, STRATA
from semraft.ops.color import color_wheel_legend
from semraft.results.analysis.answer import answer_lines, shared_reason
from semraft.results.analysis.comparability import FINGERPRINTS
from semraft.results.analysis.conclusion import OUTCOMES, with_unit
from semraft.results.analysis.initial import NAME
from semraft.results.analysis.metric_names import explain_metrics, main_metric, metric_label, usual_epe
from semraft.results.analysis.records import Summary
from semraft.results.analysis.runs import Run
from semraft.results.analysis.study_selection import select_folders, select_runs
from semraft.results.analysis.summary import summarize_folders, summarize_selection
from semraft.results.analysis.variants import (
    definition,
    differences,
    format_value,
    lower_is_better,
    short_setting,
    variants,
)
from semraft.results.report import forest
from semraft.results.report.changes import (
    change_tables,
    describe_controls,
    describe_evidence,
    describe_results,
)
from semraft.results.report.figures import INITIAL_COLOR, OTHERS, Plotted, make_chart, plot_runs, step_curves
from semraft.results.report.health import health_rows, outcome_marks
from semraft.results.report.highlight import choose_highlight
from semraft.results.report.iteration_section import errors_by_iteration, losses_at_iterations
from semraft.results.report.loss_floors import loss_floors
from semraft.results.report.pair_pictures import (
    MAX_PAIRS,
    change_colors,
    data_uri,
    error_colors,
    pair_pictures,
)
from semraft.results.report.paper_figure import require_matplotlib, write_figure
from semraft.results.report.score_grids import curve_grid
from semraft.results.report.tables import HEAD_METRICS, Table, tables
from semraft.results.report.text_forms import describe_runs, format_tables, full_text, short_summary
from semraft.results.report.text_layout import mark_commands, unbroken
from semraft.runs.course import PERCENTAGES
from semraft.runs.cut_files import describe_cut_files
from semraft.runs.directory import scalar_name
from semraft.runs.outcome import name_kind
from semraft.runs.study_layout import RUNS, STUDY, read_inputs
from semraft.storage.atomic import write_text
from semraft.storage.checksums import is_whole
from semraft.storage.pages.charts import Chart, Curve, Mark
from semraft.storage.pages.page import write_html
from semraft.storage.pages.places import hide_in_command, hide_places
from semraft.storage.suffixes import FIGURES, PAGES, TABLES, require_format
from semraft.system.notices import option, warn

TEMPLATE = Path(__file__).with_name("report.html.jinja")

MAX_COLUMNS = 5
"""A table with one column per variant is split after this many variants, so that it fits on the page."""

MAIN_CHARTS = 2
"""The number of plots that fit on the first screen."""

VALIDATION_CURVES = ("epe", "fl", "1px", "epe_objects", "epe_moving", "epe_occluded", "epe_boundary")
"""The metrics that get a chart for every validation set, with the same title as in TensorBoard."""

TRAINING_CURVES = ("total_loss", "flow_loss", "epe", "1px", "gradient_norm", "learning_rate")
"""The training metrics that get a chart, in addition to all logged losses."""


def write_report(
    paths: Sequence[Path],
    out: Path,
    without_pictures: Sequence[str] = (),
    metric: str | None = None,
    step: int | None = None,
    details: bool = True,
    served_from: Path | None = None,
    names: str = "",
    figure: FigureOptions = FigureOptions(),
) -> str:
    """Write the page, the tables or the figure that compares runs, and return the report as text.

    The report of a study covers its finished runs, and its page rewrites summary.json. Other runs are
    compared with the variant of the first run. In a folder, variants with `base` in their name come first.

    Args:
        paths: Run directories, folders of runs, or studies.
        out: The file to write. The suffixes .csv, .md and .tex give tables, .pdf, .svg and .png give the
            figure, and .html gives the page.
        without_pictures: Validation sets whose scores are shown, but not their frames, labels or flow.
        metric: The deciding metric of runs that are not a study. Default: `epe`, or the main score of the
            heads if the flow is frozen.
        step: Compare the validations at this step instead of the last ones. This includes a study's
            unfinished runs, and leaves its summary.json unchanged. Every run keeps its outcome.
        details: Return the setup, the scores and all statistics. Otherwise, the text fits on one screen.
        served_from: The folder of the viewer that will serve the page, and with it each run's diagnosis.
        names: The pattern that gives the variants and the seeds of other code's runs.
        figure: The choices for a figure, and the width of LaTeX's tables.

    Raises:
        ValueError: There are no runs, a study's runs are not comparable, `metric` is given for a study, no
            run has a validation set in `without_pictures`, there is no validation at `step`, or `out` has
            the suffix of another format.
    """
    if not paths:
        raise ValueError("a report needs at least one run directory")
    suffix = out.suffix.lower()
    require_format(out, {"a page": PAGES, "tables": TABLES, "a figure": FIGURES})
    figure.check(out)
    require_matplotlib(out)
    is_study = len(paths) == 1 and is_whole(paths[0] / STUDY)
    if is_study:
        if metric:
            raise ValueError(
                f"{option('metric')}: the study {paths[0]} sets its own deciding metric. To compare its runs "
                f"by another metric, pass the folder {paths[0] / RUNS}"
            )
        selection = select_runs(paths[0], step)
        runs, numbers = summarize_selection(paths[0], selection, suffix in PAGES and step is None)
    else:
        selection = select_folders(paths, step, metric, pattern=names)
        runs, numbers = selection.runs, summarize_folders(paths, selection)
    scored, unfinished = selection.scored, selection.unfinished
    shown = _without_pictures([*runs, *scored], without_pictures)
    out.parent.mkdir(parents=True, exist_ok=True)
    if suffix not in PAGES and numbers.get("outdated"):
        raise ValueError(f"{out} would show old scores: {numbers['outdated']}")
    if suffix in TABLES:
        if not numbers["splits"]:
            warn(f"{out} has no scores, because no run has been validated yet")
        write_text(out, format_tables(numbers, tables(numbers), out, width_in=figure.width))
    elif suffix in FIGURES:
        write_figure(plot_runs([*runs, *unfinished], numbers), numbers, scored, figure, out)
    else:
        command = read_inputs(paths[0]).get("command", "") if "missing" in numbers else ""
        write_page(shown[: len(runs)], numbers, out, shown[len(runs) :], unfinished, served_from, command)
    if details:
        return full_text(numbers)
    if is_study or suffix in FIGURES:
        return short_summary(numbers)
    return f"{short_summary(numbers)}\n{describe_runs(numbers)}"


def _without_pictures(runs: Sequence[Run], splits: Sequence[str]) -> list[Run]:
    known = {split for run in runs for split in (*run.splits, *run.pair_files)}
    if unknown := set(splits) - known:  # A typo must not cause the images to be published.
        choices = ", ".join(sorted(known)) or "none"
        raise ValueError(
            f"{option('without_pictures')}: no run has the split {min(unknown)!r}; the splits are {choices}"
        )
    return [
        replace(run, pair_files={name: files for name, files in run.pair_files.items() if name not in splits})
        for run in runs
    ]


def write_page(
    runs: Sequence[Run],
    numbers: Summary,
    out: Path,
    scored: Sequence[Run] = (),
    unfinished: Sequence[Run] = (),
    served_from: Path | None = None,
    command: str = "",
) -> None:
    """Write the HTML page for runs and their summary. Every number in its tables comes from the summary.

    `scored` holds the runs that have only scored the initial weights. The runs in `unfinished` appear only
    in the curves and in the table of health. `command` continues the study.
    """
    ramp = np.linspace(0, 1, 256, dtype=np.float32)[None].repeat(8, 0)
    numbers = hide_places(numbers)
    groups, score_tables = variants(runs), tables(numbers)
    plotted = plot_runs([*runs, *unfinished], numbers)
    health = health_rows(plotted, numbers)
    marks = list(outcome_marks(plotted, numbers))
    split_titles = {split: split for run in runs for split in run.pair_files}
    split_titles |= {split: split for split in numbers["splits"]} | numbers.get("split_titles", {})
    cut_notice = describe_cut_files(numbers.get("cut_files", ()))
    first_caveats = [
        caveat for caveat in numbers["warnings"] if caveat["level"] == "stop" or caveat["text"] == cut_notice
    ]
    pairs = list(pair_pictures(runs, numbers, scored))
    values: dict[str, Any] = {
        "title": runs[0].name if len(health) == 1 else ", ".join(groups),
        "setting": lambda value: hide_places(short_setting(value)),
        "mark_commands": mark_commands,
        "metric_label": metric_label,
        "unbroken": unbroken,
        "explain_metrics": explain_metrics,
        "initial": NAME,
        "colors": {NAME: INITIAL_COLOR} | {name: color for color, name in enumerate(plotted)},
        "results": list(describe_results(numbers)),
        "controls": describe_controls(numbers),
        "name_kind": name_kind,
        "with_unit": with_unit,
        "changes": list(change_tables(numbers)),
        "outcomes": OUTCOMES,
        "stated_reason": shared_reason(numbers),
        "max_columns": MAX_COLUMNS,
        "forest": forest,
        "fingerprints": FINGERPRINTS,
        "max_pairs": MAX_PAIRS,
        "short": _short,
        "metrics": METRICS,
        "strata": STRATA,
        "runs": runs,
        "groups": groups,
        "plotted": plotted,
        "numbers": numbers,
        "tables": score_tables,
        "has_regions": any(table.by_stratum() for table in score_tables),
        "split_titles": split_titles,
        "first_caveats": first_caveats,
        "caveats": [caveat for caveat in numbers["warnings"] if caveat not in first_caveats],
        "training": list(_training_charts(plotted, marks)),
        "validation": [
            (table.title, list(_validation_charts(plotted, table, marks, scored))) for table in score_tables
        ],
        "main_charts": list(_main_charts(plotted, score_tables, marks, scored))[:MAIN_CHARTS],
        "floors": list(loss_floors(plotted, numbers["step"])),
        "iteration_errors": list(errors_by_iteration(score_tables)),
        "iteration_losses": list(losses_at_iterations(plotted)),
        "command": command if served_from else hide_in_command(command),
        "health": health,
        "curves": curve_grid(numbers),
        "diagnoses": [row.link((served_from or out.parent).resolve(), bool(served_from)) for row in health],
        "answer": answer_lines(numbers),
        "evidence": describe_evidence(numbers),
        "highlight": choose_highlight(pairs),
        "pairs": pairs,
        "error_scale": data_uri(error_colors(ramp), "flat"),
        "change_scale": data_uri(change_colors(2 * ramp - 1), "flat"),
        "wheel": data_uri(color_wheel_legend(96), "flat"),
        "settings": differences([group[0] for group in groups.values()]),
    }
    values["questions"] = dict(_questions(values))
    formatters = {"definition": definition, "format_value": format_value}
    write_html(out, TEMPLATE, values | formatters, extra=("pairs.js", "pairs.css"))


def _questions(values: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the anchor and the heading of each question that the page can answer."""
    if any(floor.holds_v1_up for floor in values["floors"]):
        yield "floors", "Why does the semantic loss hardly fall?"
    elif values["floors"]:
        yield "floors", "How far can each loss term fall?"
    if values["iteration_errors"] or values["iteration_losses"]:
        yield "iterations", "What happens at each iteration?"
    if values["pairs"]:
        yield "pairs", f"How do the {'versions' if values['numbers']['against'] else 'predictions'} look?"


def _training_charts(groups: Plotted, marks: Sequence[Mark]) -> Iterator[Chart]:
    rows = [
        row for group in groups.values() for run, _ in group for row in run.logged.get("train", {}).values()
    ]
    losses = dict.fromkeys(metric for row in rows for metric in row if metric.endswith("_loss"))
    shown = [("train", metric) for metric in (*TRAINING_CURVES[:2], *losses, *TRAINING_CURVES[2:])]
    others = (row for group in groups.values() for run, _ in group for row in run.other_curves.values())
    for split, metric in dict.fromkeys([*shown, *((OTHERS, tag) for row in others for tag in row)]):
        if chart := make_chart(metric, "step", metric, step_curves(groups, split, metric), marks):
            yield chart


def _main_charts(
    groups: Plotted,
    score_tables: Sequence[Table],
    marks: Sequence[Mark],
    scored: Sequence[Run],
) -> Iterator[Chart]:
    """Yield the chart of each validation set's main metric, and of the percentages that got worse."""
    shown = []
    for table in score_tables:
        measured = {name: value for row in table.rows for name, value in row.metrics.items()}
        main = main_metric(measured, table.deciding) or table.deciding
        # The consistency accompanies the mIoU.
        for metric in (MIOU, CONSISTENCY) if main in (MIOU, CONSISTENCY) else (main,):
            shown.append((table.split, metric))
    worse = [score for group in groups.values() for _, outcome in group for score in outcome["worse_scores"]]
    shown += [(score["curve"], score["metric"]) for score in worse if score["metric"] in PERCENTAGES]
    by_split = {table.split: table for table in score_tables}
    for split, metric in dict.fromkeys(shown):
        found = by_split.get(split)
        measure = "Endpoint error" if metric == "epe" else metric_label(metric)
        curves = (
            _validation_curves(groups, found, metric, scored) if found else step_curves(groups, split, metric)
        )
        if chart := make_chart(
            f"{measure} on {found.title if found else split}", "step", metric, curves, marks
        ):
            better = f"{'lower' if lower_is_better(metric) else 'higher'} is better"
            yield chart._replace(unit=", ".join(filter(None, [chart.unit, better])))


def _validation_charts(
    groups: Plotted, table: Table, marks: Sequence[Mark], scored: Sequence[Run]
) -> Iterator[Chart]:
    for metric in dict.fromkeys((table.deciding, usual_epe(table.split), *VALIDATION_CURVES, *HEAD_METRICS)):
        curves = _validation_curves(groups, table, metric, scored)
        if chart := make_chart(scalar_name(table.split, metric), "step", metric, curves, marks):
            yield chart


def _validation_curves(groups: Plotted, table: Table, metric: str, scored: Sequence[Run]) -> list[Curve]:
    """Return a metric's curves from step 0 on, and a level line for the initial weights."""
    steps = [
        step for group in groups.values() for run, _ in group for step in run.logged.get(table.split, ())
    ]
    ends = np.array([0, max(steps)])
    starts = [row for row in table.rows if row.is_initial and metric in row.metrics]
    if len({row.text(metric) for row in starts}) == 1:  # Starts that differ only in their heads share a line.
        starts = [starts[0]._replace(variant=NAME)]
    levels = [Curve(row.variant, row.color, ends, np.full(2, row.metrics[metric])) for row in starts]
    return [*step_curves(groups, table.split, metric, scored), *levels]


def _short(value: Any) -> str:
    """Format an environment value for a table, abbreviating commit hashes and fingerprints."""
    text = "-" if value is None else str(value)
    return text if len(text) <= 30 else f"{text[:12]}…{text[-8:] if text.endswith('+changes') else ''}"
