"""Write the tables of the manual and of the benchmarks' pages from benchmarks/results/stored.

    python -m benchmarks.tools.write_tables [PAGE ...]

A page marks the place of a table with the lines `<!-- table: NAME -->` and `<!-- end -->`.
benchmarks/README.md lists the commands that measure the scores.
"""

import re
import sys
from pathlib import Path

from benchmarks.results import compression, streets
from benchmarks.results.tables import Cell, Table, load_tables, load_times

ROOT = Path(__file__).parents[2]
MANUAL = [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
PAGES = [*MANUAL, *sorted(ROOT.glob("benchmarks/**/*.md"))]
MARKED = re.compile(r"^(<!-- table: (?P<name>\S+) -->)\n(?:\|.*\n|\n)*(<!-- end -->)$", re.MULTILINE)
RECOMMENDED_DECODER = "decoder `camvid-half`"


def shorten_cars(table: Table) -> Table:
    """Give each dataset's scores without labels once, and keep only the recommended decoder."""
    by_dataset: dict[str, list[list[Cell]]] = {}
    for title, all_before, all_after, near_before, near_after, *counts in table.rows:
        dataset, _, labels = str(title).replace(RECOMMENDED_DECODER, "the decoder").partition(", ")
        baseline = [f"**{dataset}**, no labels", all_before, near_before, "", ""]
        if not labels.startswith("decoder"):
            by_dataset.setdefault(dataset, [baseline]).append([labels, all_after, near_after, *counts])
    columns = dict.fromkeys(["Fl, %", "all", "near cars", *list(table.columns)[-2:]], ".1f")
    return Table(columns, [row for rows in by_dataset.values() for row in rows])


def build_tables() -> dict[str, Table]:
    """Return all tables of the pages, by name."""
    stored = load_tables() | load_times()
    stored |= {name: shorten_cars(stored[name]) for name in ("cars-pairs", "cars-mirrored")}
    return stored | streets.build_tables() | compression.build_tables()


def fill_page(text: str, tables: dict[str, Table]) -> str:
    """Replace the marked tables in the text of a page."""
    return MARKED.sub(lambda mark: f"{mark[1]}\n\n{tables[mark['name']].to_markdown()}\n\n{mark[3]}", text)


def main() -> None:
    tables = build_tables()
    for page in map(Path, sys.argv[1:] or PAGES):
        text = page.read_text("utf-8")
        if (filled := fill_page(text, tables)) != text:
            page.write_text(filled, "utf-8")
            print(f"wrote {page}")


if __name__ == "__main__":
    main()
