"""Arrange the means, the differences and the curves of a summary as grids of text."""

import re
from collections.abc import Iterator, Sequence

from semraft.metrics import MIOU
from semraft.results.analysis.answer import group_rows, shared_reason
from semraft.results.analysis.conclusion import (
    counted,
    format_change,
    format_interval,
    list_words,
    verdict_of,
)
from semraft.results.analysis.curve_answer import format_level
from semraft.results.analysis.metric_names import main_metric, metric_label, name_curve, usual_epe
from semraft.results.analysis.records import Change, JointComparison, Reason, Summary
from semraft.results.analysis.statistics import CONFIDENCE
from semraft.results.analysis.variants import definition, format_value
from semraft.results.report.changes import tested_changes
from semraft.results.report.grid import BEST, SIGNIFICANT, Grid
from semraft.results.report.tables import HEAD_METRICS, Row, Table
from semraft.runs.scores import EPE, IMAGE_MEAN, PHOTOMETRIC

UNITS = {"px": " (px)", "per cent": " (%)"}
"""What follows the name of a metric in a heading."""
MEANS = "mean ± standard deviation over {seeds}"
SAME_SEEDS = ", with the same seeds in every mean"
COSTS = {"parameters": ("parameters (M)", 1e6), "time_ms": ("time (ms)", 1)}
"""The heading and the divisor of each of a row's `costs`."""
CURVE_COLUMNS = (
    "run",
    "curve",
    "first",
    "best",
    "last",
    "best at",
    "last at",
    "worse from",
    "peak",
    "peak at",
)


def paper_metrics(table: Table) -> list[str]:
    """Return the metrics of the figure and the first table: the deciding one, and then the overall scores."""
    epe = usual_epe(table.split) if usual_epe(table.split) in table.metrics else EPE
    deciding = main_metric(dict.fromkeys(table.metrics, 0), table.deciding)
    if deciding == EPE and sum(bool(row.seeds) for row in table.variant_rows) < 2:  # Nothing is decided.
        deciding = epe
    of_flow = (epe, "fl") if {epe, "fl"} & set(table.metrics) else (PHOTOMETRIC,)
    return [name for name in dict.fromkeys((deciding, *of_flow, MIOU)) if name and name in table.metrics]


def paper_label(metric: str, split: str) -> str:
    """Return the name and the unit of a metric as in papers, whose EPE depends on the dataset."""
    if metric == usual_epe(split):
        return "EPE (px)"
    return "pooled EPE (px)" if metric == EPE else _heading(metric)


def variant_grid(tables: Sequence[Table]) -> Grid:
    """Return the table for a paper, with one row for each variant and the main metrics of every set."""
    columns = [(table, metric) for table in tables for metric in paper_metrics(table)]
    by_variant: dict[str, dict[str, Row]] = {}
    for table in tables:
        for row in table.mean_rows:
            by_variant.setdefault(row.variant, {})[table.split] = row
    every = [row for table in tables for row in table.mean_rows]
    steps = [str(step) for step in sorted({row.step for row in every if row.seeds and row.step is not None})]
    has_seeds = any(row.seeds for row in every)
    costs = [name for name in COSTS if any(name in row.costs for row in every)]
    cells = []
    for variant, rows in by_variant.items():
        seeds = [str(max(len(row.seeds) for row in rows.values()) or "-")] if has_seeds else []
        first = next(iter(rows.values()))
        known = first.costs
        sizes = [_format_cost(known[name] / COSTS[name][1]) if name in known else "-" for name in costs]
        means = [
            _mean(rows[table.split], metric) + SIGNIFICANT * (metric in rows[table.split].significant)
            if table.split in rows
            else "-"
            for table, metric in columns
        ]
        cells.append([variant + first.finish_mark, *seeds, *sizes, *means])
    keys = [*(["variant", "seeds"] if has_seeds else ["method"]), *(COSTS[name][0] for name in costs)]
    title = f"Scores on {list_words(list(map(describe_set, tables)))}"
    counts = {row[1] for row in cells} - {"-"} if has_seeds else set()
    spread = MEANS.format(seeds=counted(int(*counts), "seed") if len(counts) == 1 else "seeds")
    title += f" at step {list_words(steps, 'or')}" * bool(steps) + f": {spread}" * has_seeds
    title += SAME_SEEDS * any(table.omits_seeds for table in tables)
    title += "." + " The best mean is marked, whether or not the difference is significant." * any(
        row.best for row in every
    )
    if any(row.significant for row in every):
        title += f" {SIGNIFICANT} marks a significant difference from the reference."
    if any(usual_epe(table.split) == IMAGE_MEAN for table in tables):
        title += " KITTI's EPE is the mean over images."
        if any(metric == EPE != usual_epe(table.split) for table, metric in columns):
            title += " The pooled EPE is the mean over all pixels."
    return Grid(
        title=title,
        heading=[*keys, *(paper_label(metric, table.split) for table, metric in columns)],
        rows=cells,
        key_columns=len(keys),
        remarks=[_join_remarks(rows) for rows in by_variant.values()],
        groups=[*[""] * len(keys), *(table.title for table, _ in columns)],
        label="main",
        repeated=[1] * (len(counts) == 1),
    )


def _format_cost(value: float) -> str:
    return f"{value:.1f}" if value >= 1 else f"{value:.2g}"


def _join_remarks(rows: dict[str, Row]) -> str:
    """Return a variant's remark, which names the set if the sets have different ones."""
    if len(remarks := {row.remark for row in rows.values()}) == 1:
        return remarks.pop()
    return "; ".join(f"on {split}, {row.remark}" for split, row in rows.items() if row.remark)


def describe_set(table: Table) -> str:
    """Name a validation set with its number of pairs. Synthetic scenes are called generated."""
    kind = "generated pair" if re.match(r"(world|shapes)\b", table.split) else "pair"
    notes = [counted(table.pairs, kind)] if table.pairs else []
    notes += [] if table.comparable else ["the runs are not comparable"]
    return f"{table.title} ({', '.join(notes)})" if notes else table.title


def score_grids(table: Table) -> Iterator[Grid]:
    """Yield each variant's means and standard deviations over seeds, for the flow and for the heads."""
    keys = ["variant", "seeds", "step"] if any(row.seeds for row in table.rows) else ["method"]
    for metrics, every_row in table.parts():
        rows = [row for row in every_row if row.is_variant]
        part = "heads" if metrics[0] in HEAD_METRICS else "flow"
        spread = f", as {MEANS.format(seeds='seeds')}" * any(row.spread for row in rows)
        spread += SAME_SEEDS * table.omits_seeds
        yield Grid(
            title=f"All scores of the {part} on {describe_set(table)}{spread}.",
            heading=[*keys, *map(_heading, metrics)],
            rows=[[*_keys_of(row)[: len(keys)], *(_mean(row, metric) for metric in metrics)] for row in rows],
            key_columns=len(keys),
            remarks=[row.remark for row in rows],
            label=f"{table.split} {part}",
        )


def _heading(metric: str) -> str:
    known = definition(metric)
    return metric_label(metric) + UNITS.get(known.unit if known else "", "")


def _keys_of(row: Row) -> list[str]:
    step = str(row.step) if row.step is not None and (row.seeds or row.step or row.is_initial) else "-"
    return [row.variant + row.finish_mark, str(len(row.seeds) or "-"), step]


def _mean(row: Row, metric: str) -> str:
    spread = f" ± {format_value(metric, row.spread[metric])}" if metric in row.spread else ""
    return BEST * (metric in row.best) + row.text(metric) + spread


def curve_grid(numbers: Summary) -> Grid:
    """Return the levels of each curve of other code, without the columns that no run has."""
    rows = [
        {
            "run": outcome["run"],
            "curve": name_curve(facts["curve"], facts["metric"], {}),
            **{level: format_level(facts, level) for level in facts.get("levels", ())},
            # The last level of a noisy curve is a median, whose step would look like the end of the run.
            **{
                f"{name} at": str(step)
                for name, (step, _) in facts.get("levels", {}).items()
                if name != "last"
            },
            "worse from": str(facts.get("worse_step", facts.get("not_finite_step", "-"))),
            **({"last": "not finite"} if "not_finite_step" in facts else {}),
        }
        for outcome in numbers["run_outcomes"]
        for facts in outcome.get("facts", ())
    ]
    heading = [title for title in CURVE_COLUMNS if any(title in row for row in rows)]
    cells = [[row.get(title, "-") for title in heading] for row in rows]
    return Grid("The error on each curve", heading, cells, key_columns=2, name_columns=2)


def change_grid(
    title: str, entries: Sequence[JointComparison], with_intervals: bool, stated: Reason | None
) -> Grid:
    """Return the relative changes on one validation set, each with its verdict unless that is `stated`."""
    metrics = list(dict.fromkeys(change["metric"] for entry in entries for change in entry["changes"]))
    rows = []
    for entry in entries:
        texts = {change["metric"]: _relative(change, with_intervals, stated) for change in entry["changes"]}
        rows.append([entry["variant"], entry["against"], *(texts.get(name, "-") for name in metrics)])
    heading = [f"on {title}", "against", *map(metric_label, metrics)]
    return Grid("", heading, rows, 2, len(heading), [entry.get("remark", "") for entry in entries])


def _relative(change: Change, with_interval: bool, stated: Reason | None) -> str:
    words = [format_change(change, change["difference"]).rjust(len("+10.0 %"))]
    if with_interval and change["interval"]:
        level = change["interval"]["confidence"]
        remark = "" if level == CONFIDENCE else f" at {100 * level:.4g} %"
        words.append(f"({format_interval(change).replace(' %', '')}{remark})")
    if change["reason"] is None or change["reason"] not in ("not-significant", stated):
        words.append(verdict_of(change))
    return " ".join(words)


def difference_grids(numbers: Summary, split: str) -> Iterator[Grid]:
    """Yield for each metric of the answer the differences from the references, the base and the controls."""
    tabulated: dict[tuple[str, str], list[tuple[JointComparison, Change]]] = {}
    for title, entries in group_rows(numbers).items():
        for entry in (entry for entry in entries if entry["split"] == split):
            # Only the final rows have a sentence, and comparisons in further metrics.
            for change in tested_changes(numbers, entry) if entry["text"] else entry["changes"]:
                tabulated.setdefault((title, change["metric"]), []).append((entry, change))
    stated = shared_reason(numbers)
    heading = ["variant", "against", "seeds", "difference", "relative", "95 % interval", "verdict"]
    for (title, metric), changes in tabulated.items():
        yield Grid(
            title=f"Paired differences on {title} in {_heading(metric)}.",
            heading=heading,
            rows=[
                [entry["variant"], entry["against"], str(entry["seeds"]), *_describe(change, stated)]
                for entry, change in changes
            ],
            key_columns=len(heading),
            name_columns=2,
            remarks=[entry.get("remark", "") for entry, _ in changes],
            label=f"{split} {metric}" + " earlier" * (not changes[0][0]["text"]),
            sections=[
                f"against {entry['against']}, {counted(entry['seeds'], 'seed')}" for entry, _ in changes
            ],
            repeated=(1, 2),
        )


def _describe(change: Change, stated: Reason | None) -> list[str]:
    metric = change["metric"]
    span = "-"
    if interval := change["interval"]:
        span = " to ".join(format_value(metric, end, True) for end in (interval["low"], interval["high"]))
        remarks = {
            "corrected": f" ({100 * interval['confidence']:.4g} %)",
            "without-best-scene": " (without that scene)",
        }
        span += remarks.get(interval["basis"], "")
    relative = format_change(change, change["difference"]) if change["means"][0] else "-"
    return [format_value(metric, change["difference"], True), relative, span, verdict_of(change, stated)]
