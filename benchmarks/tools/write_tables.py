"""Write the tables of the README and the manual from the scores in docs/results.

    python -m benchmarks.tools.write_tables [PAGE ...]

A page marks the place of a table with the lines `<!-- table: NAME -->` and `<!-- end -->`.
benchmarks/README.md lists the commands that measure the scores.
"""

import re
import sys
from pathlib import Path

from benchmarks.results import streets
from benchmarks.results.tables import Cell, Table, load_tables

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
MARKED = re.compile(r"^(<!-- table: (?P<name>\S+) -->)\n(?:\|.*\n|\n)*(<!-- end -->)$", re.MULTILINE)


def build_headline(stored: dict[str, Table]) -> Table:
    """Set the scores on the pairs that guided the design beside the scores on held-out pairs."""
    static = stored["static-streets"]
    traffic = stored["traffic"]
    held_out = stored["held-out"]
    in_traffic = {
        "DIS": traffic.get_cell("DIS (`--fast`)", "as given: Fl"),
        "`raft-small.pth`": traffic.get_cell("`raft-small.pth`", "as given: Fl"),
        "`--fast`": traffic.get_cell("DIS (`--fast`)", "refined: Fl"),
        "the default": traffic.get_cell("the included weights", "refined: Fl"),
    }
    methods = list(in_traffic)

    def of_static(title: str, column: str, number_format: str) -> list[Cell]:
        return [
            title,
            static.release,
            *(format(static.get_cell(name, column), number_format) for name in methods),
        ]

    def of_held_out(pairs: str) -> list[Cell]:
        return [f"**{pairs}**", held_out.release, *(held_out.get_cell(pairs, name) for name in methods)]

    rows = [
        of_static("KITTI 2012, 64 pairs that guided the design", "Fl", ".1f"),
        of_held_out("KITTI 2012, 130 held-out pairs"),
        ["KITTI 2015, 6 pairs that guided the design", traffic.release, *in_traffic.values()],
        of_held_out("KITTI 2015, 5 held-out pairs"),
        of_static("*CPU seconds per pair*", "CPU seconds per pair", ".2f"),
    ]
    return Table(dict.fromkeys(["outliers, %", "release", *methods], ".1f"), rows)


def build_tables() -> dict[str, Table]:
    """Return all tables of the pages, by name."""
    stored = load_tables()
    of_the_study = streets.build_tables(streets.read_results(ROOT / "docs/results/streets.json"))
    return stored | of_the_study | {"headline": build_headline(stored)}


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
