"""Format the scores of a report as CSV, with the numbers and the rounding of its page."""

from collections.abc import Iterator, Sequence
from decimal import Decimal

from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.conclusion import verdict_of
from semraft.results.analysis.joint_tests import answer_metrics
from semraft.results.analysis.records import Change, JointComparison, Summary
from semraft.results.analysis.variants import format_value
from semraft.results.report.changes import tested_changes
from semraft.results.report.tables import Row, Table
from semraft.storage.spreadsheet import Cell, format_csv

TEST_COLUMNS = ("low", "high", "confidence_pct", "verdict")
"""The endings of the CSV columns that describe the test of a difference."""


def format_csv_table(numbers: Summary, score_tables: Sequence[Table], notes: Sequence[str]) -> str:
    """Return one row per validation set and variant. A cell is empty if its value is unknown.

    A variant's further comparisons follow in columns that are named after their `_roles`. Every row ends with
    the answer and the warnings, so that no selection of rows loses them.
    """
    metrics = list(dict.fromkeys(metric for table in score_tables for metric in table.key_metrics))
    tested = [metric for metric in answer_metrics(numbers["verdict"]["metric"]) if metric in metrics]
    rows = [(table.split, row) for table in score_tables for row in table.variant_rows]
    compared = [_comparison_cells(numbers, split, row.variant) for split, row in rows]
    closing = {
        "answer": numbers["verdict"]["headline"],
        "warnings": " ".join([*notes, *warning_texts(numbers)]),
    }
    columns = dict.fromkeys(
        [
            *("split", "variant", "seeds", "step"),
            *metrics,
            *(f"{metric}_std" for metric in metrics),
            "against",
            *(f"{metric}_difference" for metric in metrics),
            *(f"{metric}_{ending}" for metric in tested for ending in TEST_COLUMNS),
            *("remark", "against_remark", "against_seeds"),
            *(name for cells in compared for name in cells),
            *(name for _, row in rows for name in row.costs),
            *closing,
        ]
    )
    records = [
        _mean_cells(numbers, split, row) | dict(row.costs) | cells | closing
        for (split, row), cells in zip(rows, compared, strict=True)
    ]
    return format_csv([list(columns), *([record.get(name, "") for name in columns] for record in records)])


def _mean_cells(numbers: Summary, split: str, row: Row) -> dict[str, Cell]:
    cells: dict[str, Cell] = {"split": split, "variant": row.variant, "remark": row.remark}
    cells["step"] = row.step or 0
    cells["seeds"] = len(row.seeds) or ""
    for ending, values in (("", row.metrics), ("_std", row.spread)):
        cells |= {metric + ending: _rounded(metric, value) for metric, value in values.items()}
    for comparison in numbers["comparisons"]:
        if (comparison["variant"], comparison["split"]) == (row.variant, split):
            cells |= {"against": comparison["against"], "against_remark": comparison.get("remark", "")}
            cells["against_seeds"] = comparison["seeds"]
            cells |= _test_cells(comparison, comparison["metric"])
    return cells


def _comparison_cells(numbers: Summary, split: str, variant: str) -> dict[str, Cell]:
    cells: dict[str, Cell] = {}
    for role, entry in _roles(numbers):
        if (entry["variant"], entry["split"]) != (variant, split):
            continue
        if role:
            cells |= {role: entry["against"], f"{role}_seeds": entry["seeds"]}
            cells[f"{role}_remark"] = entry.get("remark", "")
        for change in tested_changes(numbers, entry):
            cells |= _test_cells(change, f"{change['metric']}_{role}" if role else change["metric"])
    for test in numbers["controls"]:
        if (test["variant"], test["split"]) == (variant, split):
            cells["control_claim"] = test["claim"]
    return cells


def _roles(numbers: Summary) -> Iterator[tuple[str, JointComparison]]:
    """Yield each comparison with the word for its columns. The comparison with the reference has none."""
    yield from (("", result) for result in numbers["verdict"]["results"])
    for entry in numbers.get("further", ()):
        yield "base" if entry["against"] == numbers["base"] else "partial_control", entry
    yield from (("control", test) for test in numbers["controls"])


def _test_cells(change: Change, prefix: str) -> dict[str, Cell]:
    cells: dict[str, Cell] = {"difference": _rounded(change["metric"], change["difference"])}
    cells |= dict.fromkeys(TEST_COLUMNS, "") | {"verdict": verdict_of(change)}
    if interval := change["interval"]:
        cells["low"] = _rounded(change["metric"], interval["low"])
        cells["high"] = _rounded(change["metric"], interval["high"])
        cells["confidence_pct"] = Decimal(f"{100 * interval['confidence']:.4g}")
    return {f"{prefix}_{ending}": cell for ending, cell in cells.items()}


def _rounded(metric: str, value: float) -> Decimal:
    """Keep the trailing zeros. As text, a negative value would be escaped like a formula."""
    return Decimal(format_value(metric, value))
