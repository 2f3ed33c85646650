"""Choose the panels of a figure for print: the curves that the user names, or those behind the answer."""

import re
from collections.abc import Iterator, Mapping, Sequence
from difflib import get_close_matches
from fnmatch import fnmatchcase
from itertools import chain
from typing import NamedTuple

from semraft.config.figures import FigureOptions
from semraft.results.analysis.answer import group_rows
from semraft.results.analysis.records import Summary
from semraft.results.analysis.run_outcomes import cited_curves
from semraft.results.analysis.runs import Run
from semraft.results.analysis.variants import definition
from semraft.results.report.figures import OTHERS, Plotted, list_matched, losses_by_iteration, step_curves
from semraft.results.report.score_grids import describe_set, paper_label, paper_metrics
from semraft.results.report.tables import tables
from semraft.runs.directory import scalar_name
from semraft.runs.foreign.tags import parse_tag
from semraft.runs.outcome import TRAINING
from semraft.runs.scores import EPE
from semraft.storage.pages.charts import Curve
from semraft.system.notices import join_some, option

type Source = tuple[str, str]
"""The split and the metric of a curve."""

ITERATIONS = "_iter"
"""Ends the name that stands for a loss's curves at all iterations."""
MAX_CHOSEN = 18
MAX_NAMED = 20


class Panel(NamedTuple):
    """The curves of one metric on one set, or of one variant's loss at each iteration."""

    title: str
    metric: str
    label: str
    curves: list[Curve]
    has_own_axis: bool = False
    """Whether its steps may count epochs."""

    @property
    def is_by_iteration(self) -> bool:
        """Whether each curve is one iteration."""
        return self.metric.endswith(f"_loss{ITERATIONS}")


def choose_panels(
    groups: Plotted, numbers: Summary, scored: Sequence[Run], options: FigureOptions
) -> list[Panel]:
    """Return the panels that have values.

    Raises:
        ValueError: No run has a chosen curve, or a value in the chosen range.
    """
    runs = [plotted.run for group in groups.values() for plotted in group]
    named = _name_curves(runs)
    sources = [source for name in options.curves for source in _find_curves(name, named)]
    if len(set(sources)) > MAX_CHOSEN:
        raise ValueError(f"{option('curves')} selects {len(set(sources))} curves: choose up to {MAX_CHOSEN}")
    titles = {"train": "training batches"} | numbers["split_titles"]
    first_titles = {table.split: describe_set(table) for table in tables(numbers)}
    panels: list[Panel] = []
    for split, metric in dict.fromkeys(sources or _list_defaults(numbers, list(named.values()))):
        title = metric if split == OTHERS else first_titles.pop(split, titles.get(split, split))
        has_own_axis = any(run.has_own_axis(split) for run in runs)
        panel = Panel(
            title, metric, _label(split, metric), step_curves(groups, split, metric, scored), has_own_axis
        )
        panels += _by_iteration(panel, groups) if panel.is_by_iteration else [panel]
    if options.steps:
        panels = [panel if panel.has_own_axis else _crop(panel, *options.steps) for panel in panels]
        if not all(panel.curves for panel in panels if sources) or not any(panel.curves for panel in panels):
            empty = next((f" of {panel.label} on {panel.title}" for panel in panels if not panel.curves), "")
            raise ValueError(f"{option('steps')}: no run has a value{empty} in this range: widen it")
    return [panel for panel in panels if panel.curves]


def _name_curves(runs: Sequence[Run]) -> dict[str, Source]:
    """Return every curve by its name in TensorBoard."""
    named = {}
    for run in runs:
        for split, rows in (run.logged | {TRAINING: run.fixed_pairs, OTHERS: run.other_curves}).items():
            for metric in dict.fromkeys(metric for row in rows.values() for metric in row):
                if split == "train":
                    metric = re.sub(rf"(?<=_loss{ITERATIONS})_\d+$", "", metric)
                name = (
                    metric
                    if split == OTHERS
                    else scalar_name("fixed" if split == TRAINING else split, metric)
                )
                named[name] = split, metric
    return named


def _find_curves(name: str, named: Mapping[str, Source]) -> list[Source]:
    """Return the curves of a name, of a pattern, of a metric, or of a tag that other code has logged."""
    if name in named:
        return [named[name]]
    meanings = {parse_tag(name, keeps_val=True)} & {*named.values()} or {parse_tag(name)}
    curves = [source for key, source in named.items() if source in meanings or fnmatchcase(key, name)]
    # The bare name of a metric stands for all sets that have it.
    if curves := curves or [(split, metric) for split, metric in named.values() if metric == name]:
        return curves
    known = dict.fromkeys([*get_close_matches(name, named), *named])
    raise ValueError(
        f"{option('curves')}: no run has the curve {name!r}. They have {join_some([*known], MAX_NAMED)}"
    )


def _list_defaults(numbers: Summary, logged: Sequence[Source]) -> Iterator[Source]:
    """Yield each set's deciding metric, its other main scores, what the answer cites, and the training."""
    main = [[(table.split, metric) for metric in paper_metrics(table)] for table in tables(numbers)]
    yield from (source for sources in main for source in sources[:1])
    yield from (source for sources in main for source in sources[1:])
    for entry in chain(*group_rows(numbers).values()):
        yield from ((entry["split"], metric) for metric in (*entry["better_in"], *entry["worse_in"]))
    outcomes = numbers["run_outcomes"]
    yield from cited_curves(outcomes)
    facts = (facts for outcome in outcomes for facts in outcome.get("facts", ()))
    yield from ((each["curve"], each["metric"]) for each in facts if "passed_step" in each)
    # Runs without ground truth have only their loss.
    errors = (("train", EPE), (TRAINING, EPE), ("train", "total_loss"))
    yield from [source for source in errors if source in logged][:1]
    yield "train", "1px"
    if numbers["verdict"]["checks_fit"]:  # Such a study asks whether each term falls.
        yield from (source for source in logged if source[1].endswith("_loss") and source[1] != "total_loss")


def _label(split: str, metric: str) -> str:
    if split == OTHERS:
        return "value"
    is_score = definition(metric) and "_loss" not in metric
    return paper_label(metric, split) if is_score else metric.removesuffix(ITERATIONS).replace("_", " ")


def _by_iteration(panel: Panel, groups: Plotted) -> Iterator[Panel]:
    """Yield a panel for each variant that has a mean over seeds."""
    for color, variant, runs in list_matched(groups):
        losses = losses_by_iteration([run.logged.get("train", {}) for run in runs], color)
        if curves := losses.get(panel.metric.removesuffix(ITERATIONS)):
            yield panel._replace(title=f"{variant} at each iteration", curves=curves)


def _crop(panel: Panel, first: int, last: int) -> Panel:
    curves = []
    for curve in panel.curves:
        if (kept := (first <= curve.x) & (curve.x <= last)).any():
            interval = tuple(end[kept] for end in curve.interval)
            curves.append(curve._replace(x=curve.x[kept], y=curve.y[kept], interval=interval))
    return panel._replace(curves=curves)
