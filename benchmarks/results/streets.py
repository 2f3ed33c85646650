"""Print the tables of docs/answer.md, from the study `streets`.

    python -m benchmarks.results.streets studies/streets --json docs/results/streets.json
    python -m benchmarks.results.streets docs/results/streets.json

The file holds the rows of the tables, with each seed's difference from the base.
"""

import argparse
import json
from pathlib import Path
from typing import Any

from benchmarks.results.tables import Table

from semraft.results.analysis.records import Change, Summary

SCORES = {
    "real streets": ("kitti-2012", "fl"),
    "synthetic, all pixels": ("world-val", "fl"),
    "synthetic, people and vehicles": ("world-val", "fl_objects"),
}
VARIANTS = {
    "v1": "V1",
    "v1-no-labels": "V1's control",
    "objects": "`class-weight`",
    "objects-no-labels": "`class-weight`'s control",
}
COLUMNS = ("scored on", "network", "Fl, %", "against the base", "against its control")
TABLES = {
    "answer-real": ("real streets",),
    "answer-synthetic": ("synthetic, all pixels", "synthetic, people and vehicles"),
}
Row = dict[str, Any]


def find(records: list[Any], **fields: str) -> Any:
    """Return the first record with these fields, or None."""
    return next((record for record in records if fields.items() <= record.items()), None)


def with_interval(change: Change) -> list[float]:
    return [change["difference"], change["interval"]["low"], change["interval"]["high"]]


def read_rows(summary: Summary, split: str, metric: str) -> list[Row]:
    """Return the rows of one metric on one validation set."""
    training = find(summary["initial"]["changes"], variant="base", split=split)
    gain = find(training["changes"], metric=metric)
    difference, low, high = with_interval(gain)
    rows: list[Row] = [
        {"network": "initial weights", "fl": gain["means"][0], "base": [-difference, -high, -low]},
        {"network": "base", "fl": gain["means"][1]},
    ]
    for variant, name in VARIANTS.items():
        comparison = find(summary["comparisons"], variant=variant, split=split, metric=metric)
        row = {
            "network": name,
            "fl": comparison["means"][1],
            "base": with_interval(comparison),
            "by_seed": comparison["by_seed"],
            "detectable": comparison["smallest_visible"],
        }
        if control := find(summary["controls"], variant=variant, split=split):
            row["control"] = with_interval(find(control["changes"], metric=metric))
        rows.append(row)
    return rows


def format_change(change: list[float] | None) -> str:
    """Format a difference with its interval, in bold if that excludes zero."""
    if change is None:
        return ""
    difference, low, high = change
    mark = "**" if low * high > 0 else ""
    return f"{mark}{difference:+.2f}{mark} ({low:+.2f} to {high:+.2f})"


def build_table(results: dict[str, list[Row]], titles: tuple[str, ...]) -> Table:
    """Tabulate some of the scores. A control has no row, because the last column compares with it."""
    lines = []
    for title in titles:
        rows = [row for row in results[title] if not row["network"].endswith("control")]
        for row in rows:
            cells = (
                title if row is rows[0] else "",
                row["network"],
                row["fl"],
                format_change(row.get("base")),
                format_change(row.get("control")),
            )
            lines.append(cells)
    first = 0 if len(titles) > 1 else 1
    return Table(dict.fromkeys(COLUMNS[first:], ".2f"), [cells[first:] for cells in lines])


def build_tables(results: dict[str, list[Row]]) -> dict[str, Table]:
    return {name: build_table(results, titles) for name, titles in TABLES.items()}


def read_results(source: Path) -> dict[str, list[Row]]:
    """Read the rows from the study's folder, or from a file that `--json` wrote."""
    if not source.is_dir():
        return json.loads(source.read_text("utf-8"))
    summary = json.loads((source / "summary.json").read_text("utf-8"))
    return {title: read_rows(summary, *score) for title, score in SCORES.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("source", type=Path, help="the study's folder, or a file that --json wrote")
    parser.add_argument("--json", type=Path)
    arguments = parser.parse_args()
    results = read_results(arguments.source)
    if arguments.json:
        arguments.json.write_text(json.dumps(results, indent=1) + "\n", "utf-8")
    print("\n\n".join(table.to_markdown() for table in build_tables(results).values()))


if __name__ == "__main__":
    main()
