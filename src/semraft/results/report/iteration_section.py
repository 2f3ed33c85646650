"""Plot and describe the validation error and the training losses at each flow update iteration."""

from collections.abc import Iterator, Sequence

from semraft.results.analysis.conclusion import MAX_LISTED, list_words, with_unit
from semraft.results.analysis.variants import quoted
from semraft.results.report.figures import (
    Plotted,
    iteration_charts,
    list_matched,
    losses_by_iteration,
    make_chart,
    refinement_curves,
)
from semraft.results.report.tables import Table
from semraft.storage.pages.charts import Chart


def errors_by_iteration(tables: Sequence[Table]) -> Iterator[tuple[str, Chart]]:
    """Yield a description and a chart of the EPE after each iteration, for each validation set."""
    for table in tables:
        curves = refinement_curves([(row.variant, row.color, row.metrics) for row in table.mean_rows], "epe")
        chart = make_chart(f"EPE on {table.title} by iteration", "iteration", "epe", curves)
        names = [row.variant for row in table.variant_rows if not row.is_initial]
        trained = [curve for curve in curves if curve.label in names]
        if not (chart and trained):
            continue
        first, last = (with_unit("epe", trained[0].y[end]) for end in (0, -1))
        text = (
            f"On {table.title}, the EPE of {quoted(trained[0].label)} goes from {first} after the first "
            f"iteration to {last} after iteration {trained[0].x[-1]}."
        )
        early = [f"{quoted(c.label)} (iteration {c.x[c.y.argmin()]})" for c in trained if c.y.min() < c.y[-1]]
        if early:
            who = list_words(early) if len(early) <= MAX_LISTED else f"{len(early)} variants"
            yield f"{text} An earlier iteration has the lowest error for {who}.", chart
        else:
            yield f"{text} The last iteration has the lowest error for every variant.", chart


def losses_at_iterations(groups: Plotted) -> Iterator[tuple[str, list[Chart]]]:
    """Yield each variant with the charts of its training losses at each iteration."""
    for color, variant, runs in list_matched(groups):
        losses = losses_by_iteration([run.logged.get("train", {}) for run in runs], color)
        if charts := list(iteration_charts(losses)):
            yield variant, charts
