"""Print the tables of benchmarks/results/labels.md, from the study `streets`.

    python -m benchmarks.results.streets studies/streets --json benchmarks/results/stored/streets-large.json
    python -m benchmarks.results.streets benchmarks/results/stored/streets-large.json

The file holds the rows of the tables, with each seed's difference from the base. `streets-large.json` has
the runs of RAFT large, and `streets.json` has the runs of RAFT small.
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
    "synthetic, class boundaries": ("world-val", "epe_boundary"),
}
UNITS = {"fl": "Fl, %", "epe": "EPE, px"}
VARIANTS = {
    "v1": "V1",
    "v1-no-labels": "V1's control",
    "objects": "`objects`",
    "objects-no-labels": "`objects`'s control",
}
COLUMNS = ("scored on", "network", "error", "against the base", "against its control")
RESULTS = Path(__file__).with_name("stored")
STORED = {"answer-large": RESULTS / "streets-large.json", "answer-small": RESULTS / "streets.json"}
Row = dict[str, Any]


def find(records: list[Any], **fields: str) -> Any:
    """Return the first record with these fields, or None."""
    return next((record for record in records if fields.items() <= record.items()), None)


def with_interval(change: Change | None) -> list[float]:
    """Return the difference and the ends of its interval, or nothing if it was not tested."""
    if change is None or change["interval"] is None:
        return []
    return [change["difference"], change["interval"]["low"], change["interval"]["high"]]


def read_rows(summary: Summary, split: str, metric: str) -> list[Row]:
    """Return the rows of one metric on one validation set."""
    initial = find(summary["initial"]["comparisons"], against="base", split=split, metric=metric)
    rows: list[Row] = [
        {"network": "initial weights", "error": initial["means"][1], "base": with_interval(initial)},
        {"network": "base", "error": initial["means"][0]},
    ]
    for variant, name in VARIANTS.items():
        comparison = find(summary["comparisons"], variant=variant, split=split, metric=metric)
        if comparison is None:  # The study ran without this variant.
            continue
        row = {
            "network": name,
            "error": comparison["means"][1],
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
    if not change:
        return "not tested"
    difference, low, high = change
    mark = "**" if low * high > 0 else ""
    return f"{mark}{difference:+.2f}{mark} ({low:+.2f} to {high:+.2f})"


def build_table(results: dict[str, list[Row]]) -> Table:
    """Tabulate the scores. A control has no row, because the last column compares with it."""
    lines = []
    for title, all_rows in results.items():
        metric = SCORES[title][1].partition("_")[0]
        rows = [row for row in all_rows if not row["network"].endswith("control")]
        for row in rows:
            cells = (
                f"{title}: {UNITS[metric]}" if row is rows[0] else "",
                row["network"],
                row["error"],
                format_change(row.get("base")),
                format_change(row.get("control")),
            )
            lines.append(cells)
    return Table(dict.fromkeys(COLUMNS, ".2f"), lines)


def build_tables() -> dict[str, Table]:
    """Return the tables of the stored runs, by name."""
    return {name: build_table(read_results(file)) for name, file in STORED.items()}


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
    print(build_table(results).to_markdown())


if __name__ == "__main__":
    main()
