"""The file that `evaluate` writes for a paper: tables of the scores, or a figure of some pairs."""

from collections.abc import Mapping
from pathlib import Path

from semraft.data import MADE
from semraft.evaluation.compared_runs import ComparedRuns, method_rows
from semraft.evaluation.evaluate import Evaluation
from semraft.evaluation.score_files import ScoreFiles
from semraft.evaluation.score_table import list_warnings
from semraft.results.analysis.introduction import title_generated
from semraft.results.analysis.runs import SavedPair
from semraft.results.report.figures import plot_runs
from semraft.results.report.pair_figure import ScoredPair, write_pair_figure
from semraft.results.report.pair_pictures import shown_runs
from semraft.results.report.paper_figure import write_figure
from semraft.results.report.score_grids import paper_metrics, score_grids, variant_grid
from semraft.results.report.tables import KEY_METRICS, Table
from semraft.results.report.text_forms import format_document, format_tables
from semraft.runs.scores import EPE, IMAGE_MEAN
from semraft.storage.atomic import write_text
from semraft.storage.pages.places import hide_places, shorten_names
from semraft.storage.spreadsheet import Cell, format_csv
from semraft.system.notices import option, warn


def write_paper_file(
    files: ScoreFiles, evaluations: dict[str, Evaluation], compared: ComparedRuns | None
) -> None:
    """Write the tables or the figure of `files.out`, if it is set."""
    if not files.out:
        return
    with files.output_file("out").writing() as out:
        if files.has_figure and compared and compared.has_curves and not files.ids:
            plotted = plot_runs([*compared.runs, *compared.shorter], compared.numbers)
            write_figure(plotted, compared.numbers, (), files.figure, out)
        elif files.has_figure:
            if files.figure.curves or files.figure.steps:
                warn(f"{option('curves')} and {option('steps')} have no effect on a figure of pairs")
            _write_figure(out, evaluations, compared, files.figure.width)
        else:
            write_text(out, _format_tables(out, evaluations, compared, files.figure.width))


def _format_tables(
    out: Path, evaluations: dict[str, Evaluation], compared: ComparedRuns | None, width_in: float | None
) -> str:
    notes = list(dict.fromkeys(of.costs.conditions for of in evaluations.values() if of.costs))
    if compared:
        notes += hide_places([line.removeprefix("! ").strip() for line in compared.list_remarks()])
        listed = [compared.list_checkpoints()] if compared.has_curves else []
        if listed and out.suffix.lower() == ".csv":
            return format_csv([listed[0].heading, *listed[0].rows])
        return format_tables(compared.numbers, [compared.score_table()], out, notes, listed, width_in)
    evaluations = {short: evaluations[name] for name, short in shorten_names(evaluations).items()}
    table = _tabulate(evaluations)
    notes += [
        f"{name}: {of.num_updates} iterations in {of.precision}."
        for name, of in evaluations.items()
        if of.num_updates
    ]
    notes += hide_places(list_warnings(evaluations))
    if out.suffix.lower() == ".csv":
        return _format_csv(table, " ".join(notes))
    return format_document([variant_grid([table]), *score_grids(table)], notes, out, width_in)


def _tabulate(evaluations: Mapping[str, Evaluation]) -> Table:
    first = next(iter(evaluations.values()))
    split = f"{first.dataset} {first.split}"
    rows = method_rows(evaluations)
    metrics = [metric for metric in KEY_METRICS if any(metric in row.metrics for row in rows)]
    title = title_generated({split: first.is_generated}).get(split, split)
    return Table(split, len(first.per_sample), True, metrics, rows, title=title)


def _format_csv(table: Table, warnings: str) -> str:
    costs = list(dict.fromkeys(name for row in table.rows for name in row.costs))
    lines: list[list[Cell]] = [["split", "variant", *table.metrics, *costs, "remark", "warnings"]]
    for row in table.rows:
        scores = [row.text(metric) if metric in row.metrics else "" for metric in table.metrics]
        sizes = [row.costs.get(name, "") for name in costs]
        lines.append([table.title, row.variant + row.finish_mark, *scores, *sizes, row.remark, warnings])
    return format_csv(lines)


def _write_figure(
    out: Path, evaluations: Mapping[str, Evaluation], compared: ComparedRuns | None, width_in: float | None
) -> None:
    """Draw the kept pairs. A variant is shown by one seed and judged by its metric, as in its report."""
    shown = {}
    references = {}
    metric = EPE
    if compared:
        kinds = {entry["path"]: entry["kind"] for entry in compared.numbers["runs"]}
        titles = {}
        for run, _, variant in shown_runs(compared.runs):
            kind = kinds[str(run.path)]
            evaluation = evaluations[str(run.path)]
            titles[variant] = f"{variant}{evaluation.finish_mark}, seed {run.seed}" + f" ({kind})" * (
                kind not in ("sound", None)
            )
            shown[titles[variant]] = evaluation
        references = {
            titles[name]: titles[base] for name, base in compared.numbers["against"].items() if base in titles
        }
        metric = paper_metrics(compared.score_table())[0]
    others = compared.others if compared else evaluations
    shown |= {short + others[name].finish_mark: others[name] for name, short in shorten_names(others).items()}
    pairs: dict[str, dict[str, ScoredPair]] = {}
    for name, evaluation in shown.items():
        rows = {row["id"]: row for row in evaluation.per_sample}
        for sample, flow in evaluation.kept:
            pair = SavedPair(
                id=hide_places(sample.id)
                + " (generated)" * (evaluation.is_generated or evaluation.dataset in MADE),
                image1=sample.image1,
                image2=sample.image2,
                flow_gt=sample.flow,
                valid=sample.valid,
                flow=flow,
                labels1=sample.labels1,
            )
            pairs.setdefault(sample.id, {})[name] = ScoredPair(pair, rows[sample.id])
    if not pairs:
        raise ValueError(
            f"{out}: none of the pairs to draw could be read: choose others with {option('ids')}"
        )
    write_pair_figure(
        list(pairs.values()), out, EPE if metric == IMAGE_MEAN else metric, references, width_in
    )
